"""
Validate scalar formats such as names, ports, percentages, addresses, and the schedules and time zones of CronJobs.

Each validator takes a value and returns kube-apiserver's error messages for it.
"""

import functools
import ipaddress
import re
import zoneinfo
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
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


_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_CRON = ((0, 59, ()), (0, 23, ()), (1, 31, ()), (1, 12, _MONTHS), (0, 6, _DAYS))
_NAMED = ("@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly")
_DURATION = re.compile(r"[-+]?(0|((\d+(\.\d*)?|\.\d+)(ns|us|\u00b5s|\u03bcs|ms|s|m|h))+)", re.ASCII)
_ZONE = re.compile(r"[A-Z][\w+-]*(/[A-Z][\w+-]*)*", re.ASCII)
# An outdated time zone database lacks these.
_RECENT_ZONES = frozenset(
    {"America/Ciudad_Juarez", "America/Coyhaique", "America/Nuuk", "Europe/Kyiv", "Pacific/Kanton"}
)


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
    return port_number(value) if isinstance(value, int) else port_name(value)


def int_or_percent(value: int | str) -> Problems:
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
    return dns_label_problems(value) if value else ()


def class_name(value: str) -> Problems:
    """Validate a StorageClass or VolumeAttributesClass name. An empty string is valid and means no class."""
    return domain_problems(value) if value else ()


def host(value: str) -> Problems:
    return wildcard_name(value) if "*" in value else domain_problems(value)


def rule_host(value: str) -> Problems:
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


def schedule(value: str) -> Problems:
    """Validate a cron schedule: five fields, or a descriptor such as `@daily`."""
    if "TZ" in value:
        return ("cannot use TZ or CRON_TZ in schedule, use timeZone field instead",)
    if value.startswith("@every "):
        return () if _DURATION.fullmatch(value.removeprefix("@every ")) else (f"failed to parse duration {value}",)
    if value.startswith("@"):
        return () if value in _NAMED else (f"unrecognized descriptor: {value}",)
    parts = value.split()
    if len(parts) != 5:
        return (f"expected exactly 5 fields, found {len(parts)}: [{' '.join(parts)}]",)
    try:
        for part, (low, high, names) in zip(parts, _CRON, strict=True):
            for item in filter(None, part.split(",")):
                _check_cron_item(item, low, high, names)
    except ValueError as error:
        return (str(error),)
    return ()


def _check_cron_item(item: str, low: int, high: int, names: tuple[str, ...]) -> None:
    """Raise `ValueError` unless an item of a cron field is `*`, a number or a range, with an optional step."""
    span, slash, step = item.partition("/")
    if slash and not _cron_number(step):
        raise ValueError(f"step of range should be a positive number: {item}")
    ends = span.split("-")
    if ends[0] in ("*", "?"):
        return
    if len(ends) > 2:
        raise ValueError(f"too many hyphens: {item}")
    numbers = [names.index(end.lower()) + low if end.lower() in names else _cron_number(end) for end in ends]
    if numbers[0] < low:
        raise ValueError(f"beginning of range ({numbers[0]}) below minimum ({low}): {item}")
    if numbers[-1] > high:
        raise ValueError(f"end of range ({numbers[-1]}) above maximum ({high}): {item}")
    if numbers[0] > numbers[-1]:
        raise ValueError(f"beginning of range ({numbers[0]}) beyond end of range ({numbers[-1]}): {item}")


def _cron_number(text: str) -> int:
    if not re.fullmatch(r"\+?[0-9]+", text):
        raise ValueError(f'failed to parse int from {text}: strconv.Atoi: parsing "{text}": invalid syntax')
    return int(text)


def time_zone(value: str) -> Problems:
    """Validate a time zone. Without a complete time zone database, only its syntax is checked."""
    if not value:
        return ("timeZone must be nil or non-empty string",)
    if value.lower() == "local":
        return ("timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones",)
    name = re.sub("^(posix|right)/", "", value)
    zones = known_zones()
    is_known = _ZONE.fullmatch(name) and (zones is None or name in zones)
    return () if is_known else (f"unknown time zone {value}",)


@functools.cache
def known_zones() -> frozenset[str] | None:
    """Return the names of all time zones, or `None` if this machine's database is missing or lacks the aliases."""
    zones = _RECENT_ZONES.union(zoneinfo.available_timezones(), _indexed_zones())
    return zones if "US/Eastern" in zones else None


def _indexed_zones() -> Iterator[str]:
    """Yield the names in the database's index, which also has the aliases that Debian and Ubuntu package apart."""
    for folder in zoneinfo.TZPATH:
        try:
            index = Path(folder, "tzdata.zi").read_text("utf-8", "replace")
        except OSError:
            continue
        yield from re.findall(r"^(?:Z|L \S+) (\S+)", index, re.MULTILINE)
