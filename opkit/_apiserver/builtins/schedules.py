"""Validate the schedule and the time zone of a CronJob."""

import functools
import re
import zoneinfo
from collections.abc import Iterator
from pathlib import Path

from opkit._apiserver.builtins.formats import Problems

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
