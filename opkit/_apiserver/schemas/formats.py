"""
Validate string formats in CRD schemas.

The rules reproduce the quirks of kube-apiserver: for example, `a-b` is a valid hostname but `a-b-c` is not.
"""

import datetime
import ipaddress
import re
import unicodedata
from collections.abc import Callable

from opkit._core.api.names import DNS_LABEL, DOMAIN

_CLOCK = re.compile(r"(\d\d):(\d\d):(\d\d)(.\d+)?(z|[+-]\d\d:\d\d)", re.ASCII | re.DOTALL)
_AMOUNT = re.compile(r"\d+\s*([A-Za-zµ]+)")
_UNITS = frozenset({"ns", "us", "µs", "ms", "s", "m", "h", "hr", "d", "w", "wk"})
_LONG_UNITS = ("nano", "micro", "milli", "sec", "min", "hour", "day", "week")
_SCHEME = re.compile(r"[a-zA-Z][a-zA-Z0-9+.-]*:")
_AUTHORITY = re.compile(r"([^/?#@]*@)?(\[[^\]]*\]|[\w.~!$&'()*+,;=%\"<>-]*)(:\d*)?")
_BAD_ESCAPE = re.compile("%(?![0-9a-fA-F]{2})")
_ATOM = r"[\w!#$%&'*+/=?^`{|}~-]+"
_MAIL = re.compile(
    rf"""(?:[^<>@,;:\\"]*|\s*"[^"]*"\s*)<{_ATOM}(\.{_ATOM})*@{_ATOM}(\.{_ATOM})*>\s*|"""
    rf"""\s*({_ATOM}(\.{_ATOM})*|"[^"]+")@({_ATOM}(\.{_ATOM})*|\[[^\]]+\])\s*"""
)
_CARDS = re.compile(
    r"4\d{12}(\d{3})?|5[1-5]\d{14}|6(011|5\d\d)\d{12}|3[47]\d{13}|3(0[0-5]|[68]\d)\d{11}|(2131|1800|35\d{3})\d{11}",
    re.ASCII,
)
_MAC = re.compile(r"(?i)[0-9a-f]{2}([:-])([0-9a-f]{2}\1)*[0-9a-f]{2}|([0-9a-f]{4}\.)+[0-9a-f]{4}|[0-9a-f]+")
_BYTE = r"(0|[1-9]\d?|1\d\d?|2[0-4]\d|25[0-5])"


def has_format(name: str, text: str) -> bool:
    """Return whether a string has this format. Unknown formats accept everything."""
    known = _FORMATS.get(name.replace("-", ""))
    return known is None or known(text)


def is_known(name: str) -> bool:
    return name.replace("-", "") in _FORMATS


def _like(pattern: str) -> Callable[[str], bool]:
    compiled = re.compile(pattern, re.ASCII)
    return lambda text: compiled.fullmatch(text) is not None


def _is_date(text: str) -> bool:
    if not re.fullmatch(r"\d{4}-\d\d-\d\d", text, re.ASCII):
        return False
    try:
        # Go has a year 0, which is a leap year like the year 4.
        datetime.date(int(text[:4]) or 4, int(text[5:7]), int(text[8:]))
    except ValueError:
        return False
    return True


def _is_date_time(text: str) -> bool:
    date, *rest = text.lower().split("t")
    clock = _CLOCK.fullmatch(rest[0]) if rest else None
    return _is_date(date) and clock is not None and clock[1] <= "23" and clock[2] <= "59" and clock[3] <= "59"


def _is_duration(text: str) -> bool:
    """Accept a Go duration, or any string that contains a number with a unit, such as `PT1H30M`."""
    if text in ("0", "+0", "-0"):
        return True
    units = [unit.lower() for unit in _AMOUNT.findall(text)]
    return any(unit in _UNITS or unit.startswith(_LONG_UNITS) for unit in units)


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    # Accept leading zeros, as older versions of Go did.
    plain = re.sub(r"(?<![\da-fA-F:])0+(?=\d)", "", text) if "." in text else text
    try:
        return None if "%" in text else ipaddress.ip_address(plain)
    except ValueError:
        return None


def _is_cidr(text: str) -> bool:
    address, _, length = text.partition("/")
    found = _address(address)
    return found is not None and bool(re.fullmatch(r"\d{1,3}", length, re.ASCII)) and int(length) <= found.max_prefixlen


def _is_hostname(text: str) -> bool:
    shape = "".join(map(_shape, text))
    # Either one label, or several of which the last has only letters.
    if not re.fullmatch(r"[as](-?[as]{0,62})?|([as]([as-]{0,61}[as])?\.)+a{2,63}", shape):
        return False
    return len(text.encode()) <= 255 and all(len(word.encode()) <= 63 for word in text.split("."))


def _shape(letter: str) -> str:
    if letter in ".-":
        return letter
    category = unicodedata.category(letter)
    if category.startswith("L"):
        return "a"
    return "s" if category.startswith("S") or letter in "0123456789" else "x"


def _is_uri(text: str) -> bool:
    """Accept a request URI: an absolute URL or an absolute path."""
    if not text or any(letter < " " or letter == "\x7f" for letter in text):
        return False
    scheme = _SCHEME.match(text)
    rest = text[scheme.end() :] if scheme else text
    if not rest.startswith("/"):
        return scheme is not None or text == "*"
    path = rest.partition("?")[0]
    if _BAD_ESCAPE.search(path):
        return False
    if not rest.startswith("//") or rest.startswith("///"):
        return True
    authority = re.split("[/?]", rest[2:], maxsplit=1)[0]
    return _AUTHORITY.fullmatch(authority) is not None


def _is_mac(text: str) -> bool:
    """Return whether a string is a MAC address of 6, 8 or 20 bytes, with colons, hyphens, dots or no separators."""
    return _MAC.fullmatch(text) is not None and len(re.sub("[:.-]", "", text)) in (12, 16, 40)


def _is_credit_card(text: str) -> bool:
    digits = re.sub("[^0-9]+", "", text)
    if not _CARDS.fullmatch(digits):
        return False
    doubled = [int(digit) * (1 + position % 2) for position, digit in enumerate(reversed(digits))]
    return sum(number // 10 + number % 10 for number in doubled) % 10 == 0


def _is_isbn10(text: str) -> bool:
    digits = re.sub(r"[\s-]+", "", text)
    if not re.fullmatch("[0-9]{9}[0-9X]", digits):
        return False
    return sum(place * (10 if digit == "X" else int(digit)) for place, digit in enumerate(digits, 1)) % 11 == 0


def _is_isbn13(text: str) -> bool:
    digits = re.sub(r"[\s-]+", "", text)
    if not re.fullmatch("[0-9]{13}", digits):
        return False
    return sum(int(digit) * (1 + 2 * (place % 2)) for place, digit in enumerate(digits)) % 10 == 0


def _uuid(version: str = "[0-9a-f]", variant: str = "[0-9a-f]") -> Callable[[str], bool]:
    return _like(rf"(?i)[0-9a-f]{{8}}-?[0-9a-f]{{4}}-?{version}[0-9a-f]{{3}}-?{variant}[0-9a-f]{{3}}-?[0-9a-f]{{12}}")


_FORMATS: dict[str, Callable[[str], bool]] = {
    "bsonobjectid": _like("[0-9a-fA-F]{24}"),
    "uri": _is_uri,
    "email": lambda text: _MAIL.fullmatch(text) is not None,
    "hostname": _is_hostname,
    "ipv4": lambda text: "." in text and _address(text) is not None,
    "ipv6": lambda text: ":" in text and _address(text) is not None,
    "cidr": _is_cidr,
    "mac": _is_mac,
    "uuid": _uuid(),
    "uuid3": _uuid("3"),
    "uuid4": _uuid("4", "[89ab]"),
    "uuid5": _uuid("5", "[89ab]"),
    "isbn": lambda text: _is_isbn10(text) or _is_isbn13(text),
    "isbn10": _is_isbn10,
    "isbn13": _is_isbn13,
    "creditcard": _is_credit_card,
    "ssn": lambda text: len(text) == 11 and re.fullmatch(r"\d{3}[- ]?\d\d[- ]?\d{4}", text, re.ASCII) is not None,
    "hexcolor": _like("#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})"),
    "rgbcolor": _like(rf"rgb\(\s*{_BYTE}\s*,\s*{_BYTE}\s*,\s*{_BYTE}\s*\)"),
    "byte": _like(r"([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{4})"),
    "password": lambda text: True,
    "date": _is_date,
    "duration": _is_duration,
    "datetime": _is_date_time,
    "k8sshortname": lambda text: len(text) <= 63 and re.fullmatch(DNS_LABEL, text) is not None,
    "k8slongname": lambda text: len(text) <= 253 and re.fullmatch(DOMAIN, text) is not None,
}
