"""Define the limits on files and request bodies. docs/reference/limitations.md explains them."""

from typing import Any

MIB = 1024 * 1024

FILE_BYTES = 64 * MIB
# The limit of kube-apiserver.
BODY_BYTES = 3 * MIB
# The limit of etcd.
OBJECT_BYTES = 3 * MIB // 2
# Copying, merging and validating recurse, with several stack frames for each level.
DEPTH = 200
# The limits on the total expansion of YAML aliases and merge keys in one file.
ALIAS_VALUES = 100_000
ALIAS_BYTES = 16 * MIB


class LimitError(ValueError):
    """Report input above a limit. The message states the limit and the fix."""


def too_deep() -> LimitError:
    """Return the error for input that is nested too deeply."""
    return LimitError(f"nested deeper than the limit of {DEPTH} levels; flatten the data or store it as a string")


def check_depth(value: Any, below: int = 0) -> None:
    """Raise `LimitError` for a value that is nested too deeply. `below` counts the levels around it."""
    level = [value] if isinstance(value, (dict, list)) else []
    while level and below <= DEPTH:
        below += 1
        level = [
            item
            for parent in level
            for item in (parent.values() if isinstance(parent, dict) else parent)
            if isinstance(item, (dict, list))
        ]
    if below > DEPTH:
        raise too_deep()
