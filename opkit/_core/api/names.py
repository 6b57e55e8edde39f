"""
What may be a name, a label or a part of a path: rules that hold everywhere in Kubernetes.

Takes texts; gives all that is wrong with each, in the words of a real server. Never knows what is named.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

# Patterns as texts, which stand in messages, too.
WORD = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
DOMAIN = rf"{WORD}(\.{WORD})*"
KEY = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
_ENDS = "and must start and end with an alphanumeric character"

Problems = list[str]


def word_problems(name: str) -> Problems:
    """Of a name that is one word (RFC 1123), as a container's is."""
    start = f"a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', {_ENDS}"
    if re.fullmatch(DOMAIN, name) and "." in name:
        return [*_length_problems(name, 63), "must not contain dots"]
    return _problems(name, 63, WORD, start, "my-name", "123-abc")


def strict_word_problems(name: str) -> Problems:
    """Of a name that is one word and begins with a letter (RFC 1035), as a Service's or a kind's is."""
    start = (
        "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic"
        " character, and end with an alphanumeric character"
    )
    return _problems(name, 63, "[a-z]([-a-z0-9]*[a-z0-9])?", start, "my-name", "abc-123")


def kind_problem(kind: str) -> str:
    """Of the name of a kind, which may have capitals; empty for a good one."""
    problem = ",".join(strict_word_problems(kind.lower()))
    return f"may have mixed case, but should otherwise match: {problem}" if problem else ""


def domain_problems(name: str, unit: str = "characters") -> Problems:
    """Of a name that is words with dots between them, as those of most objects are."""
    start = f"a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', {_ENDS}"
    return _problems(name, 253, DOMAIN, start, "example.com", unit=unit)


def segment_problems(name: str) -> Problems:
    """Of a name that only has to fit into a path, as a Role's does."""
    if name in (".", ".."):
        return [f"may not be '{name}'"]
    return [f"may not contain '{sign}'" for sign in "/%" if sign in name]


def key_problems(key: str) -> Problems:
    """Of the key of a label, an annotation or a finalizer: `name` or `domain/name`."""
    domain, slash, name = key.rpartition("/")
    start = f"must consist of alphanumeric characters, '-', '_' or '.', {_ENDS}"
    examples = ("MyName", "my.name", "123-abc")
    if "/" in domain:
        whole = pattern_problem(KEY, f"a valid label key {start}", examples)
        return [f"{whole} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"]
    found: Problems = []
    if slash and not domain:
        found.append("prefix part must be non-empty")
    elif slash:
        found += [f"prefix part {problem}" for problem in domain_problems(domain, "bytes")]
    if not name:
        found.append("name part must be non-empty")
    return found + [f"name part {problem}" for problem in _problems(name, 63, KEY, start, *examples, unit="bytes")]


def value_problems(value: str) -> Problems:
    """Of the value of a label, which may be empty."""
    start = f"a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', {_ENDS}"
    return _problems(value, 63, f"({KEY})?", start, "MyValue", "my_value", "12345", unit="bytes")


def _problems(text: str, most: int, pattern: str, start: str, *examples: str, unit: str = "characters") -> Problems:
    found = _length_problems(text, most, unit)
    if re.fullmatch(pattern, text) is None:
        found.append(pattern_problem(pattern, start, examples))
    return found


def _length_problems(text: str, most: int, unit: str = "characters") -> Problems:
    # A real server says "characters" of names, and "bytes" of labels.
    return [f"must be no more than {most} {unit}"] if len(text) > most else []


def pattern_problem(pattern: str, start: str, examples: Iterable[str]) -> str:
    """What is said of a text that does not match a pattern."""
    shown = " or ".join(f"'{example}', " for example in examples)
    return f"{start} (e.g. {shown}regex used for validation is '{pattern}')"
