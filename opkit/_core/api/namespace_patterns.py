"""
Match namespaces against patterns in kopf's syntax.

    shop              one namespace
    shop,blog         two namespaces
    shop-*            a glob; `?` matches one character
    shop-*, !*-test   a glob with an exclusion
    !kube-*           all namespaces except these
"""

import fnmatch
import re
from collections.abc import Iterable, Iterator, Sequence


def split(values: Iterable[str]) -> tuple[str, ...]:
    """
    Expand comma-separated lists into names and kopf patterns: `a,b-*,!b-test` becomes `a` and `b-*,!b-test`.

    Raises `ValueError` if the values name nothing, because an empty result would select all namespaces.
    """
    values = tuple(values)
    expanded = (one for value in values for one in (_split(value) if "," in value else [value]))
    found = tuple(dict.fromkeys(filter(None, expanded)))
    if values and not found:
        raise ValueError(f"{values[0]!r} names no namespace; use a list such as 'shop,blog'")
    return found


def separate_exclusion(patterns: Sequence[str]) -> str | None:
    """
    Describe an exclusion that looks as if it narrowed the other patterns, but adds all remaining namespaces to them.

    A leading exclusion that is followed only by names, as in `!kube-*` and `kube-system`, means what it says.
    """
    exclusions = [pattern for pattern in patterns if pattern.startswith("!")]
    if not exclusions or exact(patterns[1:]) == set(patterns[1:]):
        return None
    joined = ",".join(sorted(patterns, key=exclusions.__contains__))
    return f"{exclusions[0]!r} selects all other namespaces; to exclude it from the rest, use one value, {joined!r}"


def _split(value: str) -> Iterator[str]:
    globs = [glob for part in value.split(",") if (glob := part.strip())]
    exclusions = [index for index, glob in enumerate(globs) if glob.startswith("!")]
    if exclusions[:1] == [0]:
        yield ",".join(globs)
        return
    included: list[str] = []
    for index, glob in enumerate(globs):
        if index in exclusions:
            continue
        # As in kopf, a glob after an exclusion only restores part of what was included before.
        if exclusions and index > exclusions[0] and any(_may_overlap(glob, one) for one in included):
            continue
        included.append(glob)
        rest = next((globs[one:] for one in exclusions if one > index), [])
        pattern = ",".join([glob, *rest])
        # A plain name needs no permission to watch namespaces.
        yield glob if exact([glob]) and matches(glob, pattern) else pattern


def _may_overlap(one: str, other: str) -> bool:
    """Return whether a name could match both globs, judging by their literal prefixes and suffixes."""
    if exact([one, other]):
        return fnmatch.fnmatchcase(one, other) or fnmatch.fnmatchcase(other, one)
    left, right = (re.split(r"[][*?]", glob) for glob in (one, other))
    same_start = left[0].startswith(right[0]) or right[0].startswith(left[0])
    return same_start and (left[-1].endswith(right[-1]) or right[-1].endswith(left[-1]))


def matches(name: str, pattern: str) -> bool:
    """
    Return whether a namespace matches a pattern.

    Globs apply in order. A later glob can restore a namespace that a `!` glob excluded, but only if the first glob
    matches it.
    """
    first, *others = [glob.strip() for glob in pattern.split(",")]
    if first.startswith("!"):
        first, others = "*", [first, *others]
    if not fnmatch.fnmatchcase(name, first):
        return False
    is_meant = True
    for glob in others:
        if fnmatch.fnmatchcase(name, glob.lstrip("!")):
            is_meant = not glob.startswith("!")
    return is_meant


def exact(patterns: Iterable[str]) -> frozenset[str]:
    return frozenset(pattern for pattern in patterns if not set(pattern) & set("!*?,["))
