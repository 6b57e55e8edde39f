"""Validate Kubernetes names, labels and path segments, with the error messages of kube-apiserver."""

import re
from collections.abc import Iterable

# These patterns are strings because error messages quote them.
DNS_LABEL = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
DNS_1035_LABEL = "[a-z]([-a-z0-9]*[a-z0-9])?"
DOMAIN = rf"{DNS_LABEL}(\.{DNS_LABEL})*"
KEY = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
_ENDS = "and must start and end with an alphanumeric character"

Problems = list[str]


def bounded(pattern: str, length: int) -> re.Pattern[str]:
    """Compile a name pattern for `fullmatch`, with a maximum length."""
    return re.compile(rf"(?=.{{1,{length}}}\Z){pattern}")


def dns_label_problems(name: str) -> Problems:
    """Validate an RFC 1123 label, such as a container name."""
    start = f"a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', {_ENDS}"
    if re.fullmatch(DOMAIN, name) and "." in name:
        return [*_length_problems(name, 63), "must not contain dots"]
    return _problems(name, 63, DNS_LABEL, start, "my-name", "123-abc")


def dns1035_label_problems(name: str) -> Problems:
    """Validate an RFC 1035 label, such as a Service name."""
    start = (
        "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic"
        " character, and end with an alphanumeric character"
    )
    return _problems(name, 63, DNS_1035_LABEL, start, "my-name", "abc-123")


def kind_problem(kind: str) -> str:
    """Validate a kind, which may have capitals. Returns an empty string if it is valid."""
    problem = ",".join(dns1035_label_problems(kind.lower()))
    return f"may have mixed case, but should otherwise match: {problem}" if problem else ""


def domain_problems(name: str, unit: str = "characters") -> Problems:
    """Validate an RFC 1123 subdomain, the name format of most objects."""
    start = f"a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', {_ENDS}"
    return _problems(name, 253, DOMAIN, start, "example.com", unit=unit)


def segment_problems(name: str) -> Problems:
    """Validate a name that only needs to be a URL path segment, such as a Role name."""
    if name in (".", ".."):
        return [f"may not be '{name}'"]
    return [f"may not contain '{sign}'" for sign in "/%" if sign in name]


def key_problems(key: str) -> Problems:
    """Validate a label key, annotation key or finalizer: `name` or `domain/name`."""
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
    """Validate a label value, which may be empty."""
    start = f"a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', {_ENDS}"
    return _problems(value, 63, f"({KEY})?", start, "MyValue", "my_value", "12345", unit="bytes")


def _problems(text: str, most: int, pattern: str, start: str, *examples: str, unit: str = "characters") -> Problems:
    found = _length_problems(text, most, unit)
    if re.fullmatch(pattern, text) is None:
        found.append(pattern_problem(pattern, start, examples))
    return found


def _length_problems(text: str, most: int, unit: str = "characters") -> Problems:
    # kube-apiserver uses the unit characters for names, and bytes for labels.
    return [f"must be no more than {most} {unit}"] if len(text) > most else []


def pattern_problem(pattern: str, start: str, examples: Iterable[str]) -> str:
    """Return the message for a string that does not match a pattern."""
    shown = " or ".join(f"'{example}', " for example in examples)
    return f"{start} (e.g. {shown}regex used for validation is '{pattern}')"
