"""
Text: objects as YAML or JSON, the same on every Python and platform, and read alike by every parser.

Takes plain data, gives text. PyYAML and the parser of kubectl disagree on what some unquoted words are: `1e3` is a
number to one of them only. So all that may look like something else is quoted.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import Any

import yaml

from opkit._core.api.body import Raw

# Whatever begins as a number may do, in some version of YAML; the words are those of YAML 1.1.
_DOUBTFUL = re.compile(r"[-+.0-9].*|(y|n|yes|no|on|off|true|false|null|~|)", re.IGNORECASE | re.DOTALL)

_LONG = 1_000_000  # lines are never folded: where they are differs between versions of PyYAML


class _Dumper(yaml.SafeDumper):
    """Block style, with list items below their key as in most manifests, and without anchors."""

    def ignore_aliases(self, data: Any) -> bool:
        return True


def _text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    # Where lines can't be written as they are, PyYAML quotes them by itself.
    style = '"' if _DOUBTFUL.fullmatch(text) else "|" if "\n" in text else None
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _text)


def as_yaml(objects: Iterable[Raw]) -> str:
    """Documents, one after the other."""
    return "---\n".join(
        yaml.dump(one, Dumper=_Dumper, sort_keys=False, width=_LONG, allow_unicode=False) for one in objects
    )


def as_json(objects: Iterable[Raw]) -> str:
    """One `List` of all objects, which `kubectl apply` takes as well."""
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": list(objects)}, indent=2) + "\n"
