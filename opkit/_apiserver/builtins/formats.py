"""
Validate scalar formats such as names, ports, percentages and addresses.

Each validator takes a value and returns kube-apiserver's error messages for it.
"""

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


def above_zero(value: int) -> Problems:
    """Validate a positive number, for the fields whose message spells out the zero."""
    return () if value > 0 else ("must be greater than zero",)


def bounded(low: int, too_low: str, high: int, too_high: str = "") -> Format:
    """Return a validator for an inclusive range that has its own message for each end."""
    too_high = too_high or f"must be less than or equal to {high}"
    return lambda value: (too_low,) if value < low else (too_high,) if value > high else ()


port_number = between(1, 65535)
weight = bounded(1, "must be in the range 1-100", 100, "must be in the range 1-100")
_TIMEOUT_RANGE = "must be greater than 0 and less than 86400"
affinity_timeout = bounded(1, _TIMEOUT_RANGE, 86400, _TIMEOUT_RANGE)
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


def share(value: int | str) -> Problems:
    """Validate a number of Pods, or a percentage of them up to 100%."""
    problems = list(int_or_percent(value))
    if isinstance(value, str) and not problems and float(value[:-1]) > 100:
        problems.append("must not be greater than 100%")
    return problems


def _without_leading_zeros(text: str) -> str:
    return re.sub(r"(^|[./])0+(?=\d)", r"\1", text)


def parse_address(value: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """Parse an IP address, which may have leading zeros but no zone. Returns `None` for other text."""
    try:
        return None if "%" in value else ipaddress.ip_address(_without_leading_zeros(value))
    except ValueError:
        return None


def parse_network(value: str) -> ipaddress.IPv4Interface | ipaddress.IPv6Interface | None:
    """Parse an IP address with a prefix length. Returns `None` for other text."""
    try:
        is_cidr = re.fullmatch(r"[^%]+/\d+", value)
        return ipaddress.ip_interface(_without_leading_zeros(value)) if is_cidr else None
    except ValueError:
        return None


def address(value: str) -> Problems:
    parsed = parse_address(value)
    if parsed is None:
        yield "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
    elif parsed.version == 4 and value != str(parsed):
        yield "must not have leading 0s"
    elif isinstance(parsed, ipaddress.IPv6Address) and parsed.ipv4_mapped:
        yield "must not be an IPv4-mapped IPv6 address"


def external_address(value: str) -> Problems:
    """Validate an IP address that other hosts must be able to reach."""
    parsed = parse_address(value)
    if (problems := list(address(value))) or parsed is None:
        yield from problems
    elif parsed.is_unspecified:
        yield f"may not be unspecified ({value})"
    elif parsed.is_loopback:
        yield "may not be in the loopback range (127.0.0.0/8, ::1/128)"
    elif parsed.is_link_local:
        yield "may not be in the link-local range (169.254.0.0/16, fe80::/10)"
    elif str(parsed).startswith(("224.0.0.", "ff02:")):
        yield "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"


def network(value: str) -> Problems:
    parsed = parse_network(value)
    if parsed is None:
        yield "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
    elif parsed.version == 4 and value != str(parsed):
        yield "must not have leading 0s in IP or prefix length"
    elif isinstance(parsed, ipaddress.IPv6Address) and parsed.ipv4_mapped:
        yield "must not have an IPv4-mapped IPv6 address"
    elif parsed.ip != parsed.network.network_address:
        yield "must not have bits set beyond the prefix length"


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


def rule_host(value: str) -> Problems:
    """Validate the host of an Ingress rule."""
    if parse_address(value) is not None:
        yield "must be a DNS name, not an IP address"
    yield from host(value)


def as_prefix(name: str) -> str:
    """Return the name that kube-apiserver validates in place of a name prefix, which may end in a hyphen."""
    return f"{name[:-2]}a" if len(name) > 1 and name.endswith("-") else name


def name_prefix(value: str) -> Problems:
    return domain_problems(as_prefix(value))


def driver(value: str) -> Problems:
    return domain_problems(value.lower())


def provisioner(value: str) -> Problems:
    return key_problems(value.lower())


kernel_parameter = _pattern_validator(
    r"([a-z0-9]([-_a-z0-9]*[a-z0-9])?[./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?",
    "must have at most 253 characters and be a valid sysctl name",
    253,
)


_SEARCH_LABEL = "_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_search_domain = _pattern_validator(
    rf"{_SEARCH_LABEL}(\.{_SEARCH_LABEL})*",
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must"
    " start and end with an alphanumeric character",
    253,
    ("example.com",),
)


def search_domain(value: str) -> Problems:
    """Validate a DNS search domain, which may contain underscores."""
    return () if value == "." else _search_domain(value.removesuffix("."))


def domain_path(value: str) -> Problems:
    domain, slash, path = value.partition("/")
    is_good = slash and path and not list(domain_problems(domain))
    return () if is_good else ('must be a domain-prefixed path (such as "acme.io/foo")',)


def labels(value: Mapping[str, str]) -> Iterable[tuple[str, str]]:
    """Yield each invalid label key or value with its error message."""
    for key, text in value.items():
        if not (is_label_key(key) and is_label_value(text)):
            yield from ((key, problem) for problem in key_problems(key))
            yield from ((text, problem) for problem in value_problems(text))
