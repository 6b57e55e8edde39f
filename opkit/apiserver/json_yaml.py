"""Keep the old import path of `opkit.json_yaml` working."""

from __future__ import annotations

from typing import Any

from opkit import json_yaml
from opkit.json_yaml import load

__all__ = ["load", "load_all"]


def load_all(text: str | bytes) -> list[Any]:
    """Return all documents of a YAML or JSON text."""
    return json_yaml.load_all(text if isinstance(text, str) else text.decode("utf-8-sig"))
