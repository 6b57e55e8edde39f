"""Merge the variants of YAML documents into a Helm template that renders each one under its own conditions."""

import collections
import dataclasses
import re
from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Any

from opkit._generate.manifests.serialization import as_yaml

Case = tuple[tuple[str, str | bool], ...]
"""A combination of values: template expressions, each with its result."""

Variants = Mapping[Case, Any]

# A placeholder is a valid label value, as the names in selectors must be.
_VARIABLE = re.compile(r"helm_variable_([a-zA-Z]+)_0")
_BRACES = re.compile(rf"\{{{{2,}}|\{{(?={_VARIABLE.pattern})")
_ESCAPED = re.compile(r'\{\{ "(\{+)" \}\}')

# Helm deletes this text from whatever it has rendered.
_NO_VALUE = "<no value>"


@dataclasses.dataclass(frozen=True, slots=True)
class Code:
    """Store template code that replaces a list item, or a key and its value. `nindent @` gets its line's indent."""

    text: str


@dataclasses.dataclass(frozen=True, slots=True)
class Block:
    """Store list items, documents or a dict's entries that are rendered inside an action, such as `if` or `range`."""

    action: str
    content: list[Any] | dict[str, Any]

    def around(self, render: Callable[[Variants], list[str]]) -> list[str]:
        """Return the action's lines, with those that `render` returns for the content."""
        return [f"{{{{- {self.action} }}}}", *render({(): self.content}), "{{- end }}"]


def variable(name: str) -> str:
    """Return a placeholder that becomes the template variable `$name` in any string. Its value is not escaped."""
    return f"helm_variable_{name}_0"


def documents(variants: Variants) -> str:
    return _finished(_documents(variants))


def sequence(variants: Variants) -> str:
    return _finished(_sequence(variants))


def as_text(template: str) -> str:
    """Return the YAML in a template from `documents`, with all of its conditional parts, and unfilled variables."""
    return _ESCAPED.sub(r"\1", re.sub(r"^ *\{\{-.*\n", "", template, flags=re.MULTILINE))


def _finished(lines: Iterable[str]) -> str:
    def indented(line: str) -> str:
        code = line.lstrip()
        return line.replace("nindent @", f"nindent {len(line) - len(code)}") if code.startswith("{{-") else line

    return "".join(f"{indented(line)}\n" for line in lines)


def _documents(variants: Variants) -> list[str]:
    def document(_: object, found: Variants) -> list[str]:
        first = next(iter(found.values()))
        return first.around(_documents) if isinstance(first, Block) else ["---", *_mapping(found)]

    return _children(_by_identity(variants), document)


def _mapping(variants: Variants) -> list[str]:
    return _children(variants, _entry)


def _sequence(variants: Variants) -> list[str]:
    return _children(_by_identity(variants), lambda _, found: _item(found))


def _by_identity(variants: Variants) -> Variants:
    """Turn each list into a dict, in which the variants of one item have the same key."""
    keyed: dict[Case, dict[Hashable, Any]] = {case: {} for case in variants}
    for case, items in variants.items():
        seen: collections.Counter[str] = collections.Counter()
        for item in items:
            named = item.get("metadata", item) if isinstance(item, dict) else None
            identity = repr((item.get("kind"), named["name"]) if isinstance(named, dict) and "name" in named else item)
            seen[identity] += 1
            keyed[case][identity, seen[identity]] = item
    return keyed


def _children(variants: Variants, render: Callable[[Any, Variants], list[str]]) -> list[str]:
    """Render the keys of dicts, each under the conditions in which it has one of its values."""
    blocks: list[tuple[list[Case], list[str]]] = []
    for key, present in _merged_keys(variants):
        groups: dict[object, dict[Case, Any]] = {}
        for case, value in ((case, one[key]) for case, one in variants.items() if case in present):
            # All dicts can be merged, and so can all lists.
            groups.setdefault(type(value) if _has_children(value) else repr(value), {})[case] = value
        for same in groups.values():
            if not blocks or blocks[-1][0] != list(same):
                blocks.append((list(same), []))
            blocks[-1][1].extend(render(key, same))
    lines: list[str] = []
    otherwise: list[Case] = []
    for cases, block in blocks:
        if len(cases) == len(variants):
            lines += block
        elif cases == otherwise:
            lines[-1:] = ["{{- else }}", *block, "{{- end }}"]
        else:
            lines += [f"{{{{- if {_condition(cases, variants)} }}}}", *block, "{{- end }}"]
        covered = set(cases)
        otherwise = [] if cases == otherwise else [case for case in variants if case not in covered]
    return lines


def _merged_keys(variants: Variants) -> list[tuple[Hashable, set[Case]]]:
    """Return the keys of all dicts with their cases. A key is repeated where that keeps each dict's order."""
    merged: list[tuple[Hashable, set[Case]]] = []
    for case in sorted(variants, key=lambda case: -len(variants[case])):
        start = 0
        for key in variants[case]:
            position = next((index for index in range(start, len(merged)) if merged[index][0] == key), None)
            if position is None:
                merged.insert(position := start, (key, set()))
            merged[position][1].add(case)
            start = position + 1
    return merged


def _entry(key: str, variants: Variants) -> list[str]:
    first = next(iter(variants.values()))
    if isinstance(first, Code):
        return first.text.split("\n")
    if isinstance(first, Block):
        return first.around(_mapping)
    if _is_plain(variants) or not _has_children(first):
        return _dumped({key: first})
    head = _dumped({key: None})
    head[-1] = head[-1].removesuffix(" null")
    return [*head, *(_indented(_mapping(variants)) if isinstance(first, dict) else _sequence(variants))]


def _item(variants: Variants) -> list[str]:
    first = next(iter(variants.values()))
    if isinstance(first, Code):
        return first.text.split("\n")
    if isinstance(first, Block):
        return first.around(_sequence)
    if not _has_children(first):
        return _dumped([first])
    head, *rest = lines = _mapping(variants) if isinstance(first, dict) else _sequence(variants)
    return ["-", *_indented(lines)] if head.startswith("{{-") else [f"- {head}", *_indented(rest)]


def _has_children(value: Any) -> bool:
    return isinstance(value, dict | list) and bool(value)


def _is_plain(variants: Variants) -> bool:
    """Return whether the variants are equal and have no template code. This saves time on large schemas."""
    first = next(iter(variants.values()))
    return all(one is first for one in variants.values()) and not _has_code(first)


def _has_code(value: Any) -> bool:
    if isinstance(value, dict | list):
        return any(map(_has_code, value.values() if isinstance(value, dict) else value))
    return isinstance(value, Code | Block)


def _dumped(value: Any) -> list[str]:
    """Return the lines of a YAML value, with its placeholders filled in and all other text protected from Helm."""
    text = as_yaml([value], quoted=_needs_quotes).replace(_NO_VALUE, _NO_VALUE.replace("<", r"\x3C"))
    text = _BRACES.sub(lambda braces: f'{{{{ "{braces[0]}" }}}}', text)
    return _VARIABLE.sub(r"{{ $\1 }}", text).removesuffix("\n").split("\n")


def _needs_quotes(text: str) -> bool:
    # A variable's value may look like a number, and Helm trims the blank lines that would end a block.
    has_blank_end = "\n" in text and text.removesuffix("\n") != text.rstrip()
    return has_blank_end or text == "\n" or _NO_VALUE in text or ("\n" not in text and bool(_VARIABLE.search(text)))


def _indented(lines: Iterable[str]) -> list[str]:
    return [line and f"  {line}" for line in lines]


def _condition(chosen: Iterable[Case], possible: Iterable[Case]) -> str:
    """Return a template expression that is true in the `chosen` ones of the `possible` cases; empty if in all."""
    chosen, possible = list(chosen), list(possible)
    tests = []
    for index, (expression, _) in enumerate(possible[0]):
        wanted, options = (list(dict.fromkeys(case[index][1] for case in cases)) for cases in (chosen, possible))
        if len(wanted) < len(options):
            tests.append(_test(expression, wanted, options))
            possible = [case for case in possible if case[index][1] in wanted]
    if len(chosen) < len(possible):
        # No conjunction selects them, so split them by the first value in which they differ.
        index = next(index for index, value in enumerate(chosen[0]) if any(one[index] != value for one in chosen))
        parts = ([one for one in chosen if one[index] == value] for value in dict.fromkeys(it[index] for it in chosen))
        tests.append(_joined("or", [_condition(part, possible) for part in parts]))
    return _joined("and", tests)


def _test(expression: str, wanted: list[str | bool], options: list[str | bool]) -> str:
    if isinstance(wanted[0], bool):
        return expression if wanted[0] else f"not {expression}"
    others = [one for one in options if one not in wanted]
    operator, operands = ("ne", others) if len(others) == 1 < len(wanted) else ("eq", wanted)
    return " ".join((operator, expression, *(f'"{one}"' for one in operands)))


def _joined(operator: str, tests: list[str]) -> str:
    return (
        " ".join((operator, *(f"({one})" if " " in one else one for one in tests)))
        if len(tests) > 1
        else "".join(tests)
    )
