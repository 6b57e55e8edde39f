"""Parse Kubernetes quantities such as `500m` and `2Gi`, and format them canonically."""

import functools
import re

_PATTERN = re.compile(r"([+-]?)([0-9]*)(?:\.([0-9]*))?([eEinumkKMGTP]*[-+]?[0-9]*)")
_EXPONENT = re.compile(r"[eE]([-+]?[0-9]+)")
_DECIMAL = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_DECIMAL_SUFFIXES = {exponent: suffix for suffix, exponent in _DECIMAL.items()}
_BINARY = {"Ki": 1, "Mi": 2, "Gi": 3, "Ti": 4, "Pi": 5, "Ei": 6}
_BINARY_SUFFIXES = {exponent: suffix for suffix, exponent in _BINARY.items()}

_MILLI, _UNIT = 10**6, 10**9
_LARGEST = (2**63 - 1) * _UNIT
# The limit on digits and exponent: `1e999999999` would take minutes to expand.
_MOST_DIGITS = 1000
_WRONG_FORM = "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"


@functools.lru_cache(maxsize=4096)
def value(text: str) -> int:
    """Return a quantity in nano-units, the smallest precision. Raises `ValueError`."""
    return _parse(text)[0]


@functools.lru_cache(maxsize=4096)
def canonical(text: str, *, is_resource: bool = False) -> str:
    """
    Return a quantity in canonical form: `1000m` becomes `1`, and `2048Mi` becomes `2Gi`. Raises `ValueError`.

    With `is_resource`, the value is rounded up to three decimals, as for container requests and limits.
    """
    nanos, form = _parse(text)
    if is_resource:
        nanos = _away_from_zero(nanos, _MILLI) * _MILLI
    if nanos == 0:
        return "0"
    # Small and fractional values would lose precision in binary form.
    if form == "binary" and abs(nanos) >= 1024 * _UNIT and nanos % _UNIT == 0:
        number, exponent = _reduced(nanos // _UNIT, 1024, 0, max(_BINARY_SUFFIXES))
        return f"{number}{_BINARY_SUFFIXES.get(exponent, '')}"
    number, exponent = _reduced(nanos, 1000, -3, _MOST_DIGITS // 3 if form == "exponent" else 6)
    if form == "exponent":
        return f"{number}e{exponent * 3}" if exponent else str(number)
    return f"{number}{_DECIMAL_SUFFIXES[exponent * 3]}"


def _parse(text: str) -> tuple[int, str]:
    if len(text) > _MOST_DIGITS:
        raise ValueError(f"a quantity may have at most {_MOST_DIGITS} characters")
    found = _PATTERN.fullmatch(text)
    if found is None or not (found[2] or found[3]):
        raise ValueError(_WRONG_FORM)
    sign, whole, fraction, suffix = found[1], found[2], found[3] or "", found[4]
    number, places = int(whole + fraction), len(fraction)
    if suffix in _BINARY:
        form, number = "binary", number * 1024 ** _BINARY[suffix]
    elif suffix in _DECIMAL:
        form, places = "decimal", places - _DECIMAL[suffix]
    elif exponent := _EXPONENT.fullmatch(suffix):
        form, places = "exponent", places - int(exponent[1])
    else:
        raise ValueError("unable to parse quantity's suffix")
    if number == 0:
        return 0, form
    if places < -_MOST_DIGITS:
        raise ValueError(f"the exponent of a quantity may be at most {_MOST_DIGITS}")
    # Anything below one billionth is rounded up to it.
    scale = 10 ** min(abs(9 - places), 2 * _MOST_DIGITS)
    nanos = number * scale if places <= 9 else _away_from_zero(number, scale)
    if form == "binary":
        nanos = min(nanos, _LARGEST)
    return (-nanos if sign == "-" else nanos), form


def _away_from_zero(number: int, divisor: int) -> int:
    return -(-number // divisor) if number > 0 else number // divisor


def _reduced(number: int, base: int, exponent: int, highest: int) -> tuple[int, int]:
    """Divide `number` by `base` as often as possible, up to the highest suffix, and return it with its exponent."""
    while number % base == 0 and exponent < highest:
        number, exponent = number // base, exponent + 1
    return number, exponent
