"""
Serialize manifests to YAML or JSON, identically on every platform.

PyYAML and kubectl disagree about some unquoted scalars (only one reads `1e3` as a number), so every ambiguous string is
quoted.
"""

import json
import re
from collections.abc import Callable, Iterable
from typing import Any

import yaml

from opkit._core.api.body import Raw

# Strings that start like a number, and the booleans and nulls of YAML 1.1.
_AMBIGUOUS = re.compile(r"[-+.0-9].*|(y|n|yes|no|on|off|true|false|null|~|)", re.IGNORECASE | re.DOTALL)

_LONG = 1_000_000  # never fold lines: the break points differ between PyYAML versions


class _Dumper(yaml.SafeDumper):
    """Dump block-style YAML without anchors."""

    def ignore_aliases(self, data: Any) -> bool:
        return True


def as_yaml(objects: Iterable[Any], *, quoted: Callable[[str], bool] = lambda _: False) -> str:
    """Return the objects as a multi-document YAML string. `quoted` selects further strings for double quotes."""

    def represent(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
        # PyYAML falls back to quotes where block style is impossible.
        style = '"' if _AMBIGUOUS.fullmatch(text) or quoted(text) else "|" if "\n" in text else None
        return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)

    class Dumper(_Dumper):
        """Keep this call's representer from other calls."""

    Dumper.add_representer(str, represent)
    return "---\n".join(
        yaml.dump(one, Dumper=Dumper, sort_keys=False, width=_LONG, allow_unicode=False) for one in objects
    )


def as_json(objects: Iterable[Raw]) -> str:
    """Return the objects as a JSON `List`, which `kubectl apply` accepts."""
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": list(objects)}, indent=2) + "\n"
