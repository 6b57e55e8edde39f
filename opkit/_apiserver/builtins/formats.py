"""
Validate scalar formats such as names, ports, percentages and addresses.

Each validator takes a value and returns kube-apiserver's error messages for it.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from opkit._core.api import quantities
from opkit._core.api.names import (
    DOMAIN,
    dns_label_problems,
    domain_problems,
    key_problems,
    pattern_problem,
    value_problems,
)
from opkit._core.api.selector import is_label_key, is_label_value

Problems = Iterable[str]
Format = Callable[[Any], Problems]


def _pattern_validator(pattern: str, message: str, limit: int = 0, examples: tuple[str, ...] = ()) -> Format:
    """
    Return a validator for a regular expression and a maximum length.

    Its error message is `message`, followed by the `examples` and the pattern if examples are given.
    """
    matches = re.compile(pattern, re.ASCII).fullmatch
    complaint = pattern_problem(pattern, message, examples) if examples else message

    def problems(value: Any) -> Problems:
        found = []
        if limit and len(value) > limit:
            found.append(f"must be no more than {limit} characters")
        if matches(value) is None:
            found.append(complaint)
        return found

    return problems


wildcard_name = _pattern_validator(
    rf"\*\.{DOMAIN}",
    "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of"
    " lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character",
    253,
    ("*.example.com",),
)
percentage = _pattern_validator(
    "[0-9]+%", "a valid percent string must be a numeric string followed by an ending '%'", examples=("1%", "93%")
)
header_name = _pattern_validator(
    "[-A-Za-z0-9]+",
    "a valid HTTP header must consist of alphanumeric characters or '-'",
    examples=("X-Header-Name",),
)
variable_name = _pattern_validator(
    "[ -<>-~]+", "a valid environment variable name must consist only of printable ASCII characters other than '='"
)
_config_key = _pattern_validator(
    r"[-._a-zA-Z0-9]+",
    "a valid config key must consist of alphanumeric characters, '-', '_' or '.'",
    253,
    ("key.name", "KEY_NAME", "key-name"),
)


def config_key(value: str) -> Problems:
    yield from _config_key(value)
    if value in (".", ".."):
        yield f"must not be '{value}'"
    elif value.startswith(".."):
        yield "must not start with '..'"


def port_name(value: str) -> Problems:
    if len(value) > 15:
        yield "must be no more than 15 characters"
    if not re.fullmatch("[-a-z0-9]+", value):
        yield "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)"
    if not re.search("[a-z]", value):
        yield "must contain at least one letter (a-z)"
    if "--" in value:
        yield "must not contain consecutive hyphens"
    if value.startswith("-") or value.endswith("-"):
        yield "must not begin or end with a hyphen"


def between(low: int, high: int) -> Format:
    """Return a validator for the inclusive range from `low` to `high`."""
    message = (f"must be between {low} and {high}, inclusive",)
    return lambda value: () if low <= value <= high else message


def not_negative(value: int) -> Problems:
    return () if value >= 0 else ("must be greater than or equal to 0",)


def not_negative_quantity(value: str) -> Problems:
    return () if quantities.value(value) >= 0 else ("must be greater than or equal to 0",)


def positive(value: int) -> Problems:
    return () if value > 0 else ("must be greater than 0",)


port_number = between(1, 65535)
user = between(0, (1 << 31) - 1)
_MODE_ERRORS = ("must be a number between 0 and 0777 (octal), both inclusive",)


def mode(value: int) -> Problems:
    return () if 0 <= value <= 0o777 else _MODE_ERRORS


def port(value: int | str) -> Problems:
    """Validate a port number or name."""
    return port_number(value) if isinstance(value, int) else port_name(value)


def int_or_percent(value: int | str) -> Problems:
    """Validate a non-negative number or a percentage."""
    return not_negative(value) if isinstance(value, int) else percentage(value)


def address(value: str) -> Problems:
    try:
        ipaddress.ip_address(value)
    except ValueError:
        return ("must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)",)
    return ()


def network(value: str) -> Problems:
    try:
        ipaddress.ip_network(value, strict=False)
    except ValueError:
        return ("must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)",)
    return () if "/" in value else ("must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)",)


def absolute_path(value: str) -> Problems:
    return () if value.startswith("/") else ("must be an absolute path",)


def local_relative_path(value: str) -> Problems:
    """Validate a relative path that stays inside its directory."""
    if value.startswith("/"):
        yield "must be a relative path"
    if ".." in value.split("/"):
        yield "must not contain '..'"


def file_path(value: str) -> Problems:
    """Validate a path in a volume, where names that start with two dots are reserved for the kubelet."""
    yield from local_relative_path(value)
    if value.startswith("..") and not value.startswith("../"):
        yield "must not start with '..'"


def path_without_backsteps(value: str) -> Problems:
    return ("must not contain '..'",) if ".." in value.split("/") else ()


def optional_label(value: str) -> Problems:
    """Validate a DNS label that may be empty."""
    return dns_label_problems(value) if value else ()


def class_name(value: str) -> Problems:
    """Validate a StorageClass or VolumeAttributesClass name. An empty string is valid and means no class."""
    return domain_problems(value) if value else ()


def host(value: str) -> Problems:
    """Validate a host name or wildcard."""
    return wildcard_name(value) if "*" in value else domain_problems(value)


def provisioner(value: str) -> Problems:
    return key_problems(value.lower())


kernel_parameter = _pattern_validator(
    r"([a-z0-9]([-_a-z0-9]*[a-z0-9])?[./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?",
    "must have at most 253 characters and be a valid sysctl name",
    253,
)
indexes = _pattern_validator(
    r"\d+(-\d+)?(,\d+(-\d+)?)*",
    "error parsing succeededIndexes: must be comma-separated numbers or ranges, such as 1,3-5",
)


def search_domain(value: str) -> Problems:
    """Validate a DNS search domain, which may contain underscores."""
    return () if value == "." else domain_problems(value.removesuffix(".").replace("_", "-"))


def domain_path(value: str) -> Problems:
    domain, slash, path = value.partition("/")
    is_good = slash and path and not list(domain_problems(domain))
    return () if is_good else ('must be a domain-prefixed path (such as "acme.io/foo")',)


_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_CRON = ((0, 59, ()), (0, 23, ()), (1, 31, ()), (1, 12, _MONTHS), (0, 6, _DAYS))
_NAMED = ("@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly")


def schedule(value: str) -> Problems:
    """Validate a cron schedule: five fields, or a descriptor such as `@daily`."""
    if "TZ" in value:
        return ("cannot use TZ or CRON_TZ in schedule, use timeZone field instead",)
    if value.startswith("@"):
        return () if value in _NAMED or value.startswith("@every ") else (f"unrecognized descriptor: {value}",)
    parts = value.split()
    if len(parts) != 5:
        return (f"expected exactly 5 fields, found {len(parts)}: [{' '.join(parts)}]",)
    for part, (low, high, names) in zip(parts, _CRON, strict=True):
        if not all(_is_valid_cron_item(item, low, high, names) for item in part.split(",")):
            return (f"failed to parse the field {part}",)
    return ()


def _is_valid_cron_item(item: str, low: int, high: int, names: tuple[str, ...]) -> bool:
    """
    Return whether one comma-separated item of a cron field is valid: `*`, a number or a range, with an optional step.
    """
    span, slash, step = item.partition("/")
    if slash and not (step.isdigit() and int(step)):
        return False
    if span in ("*", "?"):
        return True
    ends = [str(names.index(end.lower()) + low) if end.lower() in names else end for end in span.split("-")]
    return (
        len(ends) <= 2
        and all(end.isdigit() and low <= int(end) <= high for end in ends)
        and int(ends[0]) <= int(ends[-1])
    )


def time_zone(value: str) -> Problems:
    """Validate only the syntax of a time zone, because the available zones depend on the machine."""
    is_name = re.fullmatch(r"[A-Z][\w+-]*(/[A-Z][\w+-]*)*", value, re.ASCII) and value != "Local"
    return () if is_name else (f"unknown time zone {value}",)


def labels(value: Mapping[str, str]) -> Iterable[tuple[str, str]]:
    """Yield each invalid label key or value with its error message."""
    for key, text in value.items():
        if not (is_label_key(key) and is_label_value(text)):
            yield from ((key, problem) for problem in key_problems(key))
            yield from ((text, problem) for problem in value_problems(text))
