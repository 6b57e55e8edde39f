"""Define model field types for Kubernetes durations and quantities."""

import datetime
import decimal
import operator
import re
from collections.abc import Callable
from typing import Annotated, Any

lazy from pydantic_core import core_schema

from opkit._core.api import quantities
from opkit._crd.markers import INT_OR_STRING, JsonSchema

_MICROSECONDS = {
    "w": decimal.Decimal(604_800_000_000),
    "d": decimal.Decimal(86_400_000_000),
    "h": decimal.Decimal(3_600_000_000),
    "m": decimal.Decimal(60_000_000),
    "s": decimal.Decimal(1_000_000),
    "ms": decimal.Decimal(1000),
    "us": decimal.Decimal(1),
    "µs": decimal.Decimal(1),
    "μs": decimal.Decimal(1),
    "ns": decimal.Decimal("0.001"),
}
_PART = re.compile(r"(\d++\.?\d*+|\.\d++) ?(w|d|h|ms|m|s|us|µs|μs|ns)")
_SPAN = re.compile(rf"([-+]?)((?:{_PART.pattern.replace('(', '(?:')} ?)+|0)")

QUANTITY_PATTERN = (
    r"^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))"
    r"(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$"
)


class _GoDuration:
    """Parse and format a `timedelta` in Go's syntax. pydantic's own formats, such as seconds, are also accepted."""

    def __get_pydantic_core_schema__(self, source: Any, handler: Any) -> Any:
        written = core_schema.plain_serializer_function_ser_schema(
            format_duration, return_schema=core_schema.str_schema()
        )
        return core_schema.no_info_before_validator_function(_read_if_text, handler(source), serialization=written)

    def __get_pydantic_json_schema__(self, core_schema: Any, handler: Any) -> JsonSchema:
        return {"type": "string", "format": "duration"}


Duration = Annotated[datetime.timedelta, _GoDuration()]
"""
A `datetime.timedelta` that is written in Go's syntax in manifests, such as `1h30m`.

```python
import datetime

import pydantic


class Spec(pydantic.BaseModel):
    timeout: opkit.schema.Duration = datetime.timedelta(minutes=5)
```
"""


def _read_if_text(value: Any) -> Any:
    found = _SPAN.fullmatch(value) if isinstance(value, str) else None
    if found is None:
        return value
    parts = (decimal.Decimal(number) * _MICROSECONDS[unit] for number, unit in _PART.findall(found[2]))
    try:
        span = datetime.timedelta(microseconds=int(min(sum(parts), 10**21)))
        return -span if found[1] == "-" else span
    except ArithmeticError:
        raise ValueError(f"a duration may be at most {datetime.timedelta.max.days} days") from None


def format_duration(span: datetime.timedelta) -> str:
    """Format a duration in Go's syntax, omitting zero units: `1h30m`, `1.5s`, `0s`."""
    rest, text = abs(span) // datetime.timedelta(microseconds=1), ""
    for unit in ("h", "m"):
        count, rest = divmod(rest, int(_MICROSECONDS[unit]))
        text += f"{count}{unit}" if count else ""
    if rest or not text:
        text += f"{decimal.Decimal(rest) / 1_000_000:f}s"
    return f"-{text}" if span < datetime.timedelta() else text


class Quantity(str):
    """
    Represent a Kubernetes quantity, such as `500m`, `2Gi` or `1e3`, as a string with a numeric value.

    `value` is the exact number. `int()`, `float()` and ordering comparisons with quantities and numbers also work.
    Raises `ValueError` for an invalid quantity.

    Two quantities are equal if their values are. A quantity equals a plain string only if it has the same text. Sets
    and dict keys also go by the text, so use `value` as the key to treat `1Gi` and `1024Mi` as one.

    ```python
    memory = opkit.schema.Quantity("512Mi")
    assert memory < opkit.schema.Quantity("1Gi") and int(memory) == 512 * 1024**2
    assert memory == opkit.schema.Quantity("0.5Gi") and memory == "512Mi" and memory != "0.5Gi"
    ```
    """

    __slots__ = ()

    def __new__(cls, text: str | float) -> Quantity:
        made = super().__new__(cls, text)
        quantities.value(str(made))
        return made

    @property
    def value(self) -> decimal.Decimal:
        """Return the number, with at most nine decimals: 0.5 for `500m`."""
        nanos = decimal.Decimal(quantities.value(str(self)))
        return decimal.Context(prec=nanos.adjusted() + 1).divide(nanos, 10**9)

    def __int__(self) -> int:
        return int(self.value)

    def __eq__(self, other: object) -> bool:
        return self.value == other.value if isinstance(other, Quantity) else super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return self.value != other.value if isinstance(other, Quantity) else super().__ne__(other)

    # No hash fits both equalities. With a hash of the value, a quantity would not find its own text in a dict.
    __hash__ = str.__hash__

    # String comparison would rank 9Mi above 1Gi.

    def __lt__(self, other: object) -> bool:
        return self._compare(operator.lt, other)

    def __le__(self, other: object) -> bool:
        return self._compare(operator.le, other)

    def __gt__(self, other: object) -> bool:
        return self._compare(operator.gt, other)

    def __ge__(self, other: object) -> bool:
        return self._compare(operator.ge, other)

    def _compare(self, compare: Callable[[Any, Any], bool], other: object) -> bool:
        if isinstance(other, float):
            # 0.1 is not exactly a tenth, so the quantity is rounded in the same way.
            return compare(float(self), other)
        return compare(self.value, _number(other))

    def __float__(self) -> float:
        return float(self.value)

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        return core_schema.no_info_plain_validator_function(
            cls._read, serialization=core_schema.to_string_ser_schema(when_used="always")
        )

    @classmethod
    def __get_pydantic_json_schema__(cls, core_schema: Any, handler: Any) -> JsonSchema:
        return {INT_OR_STRING: True, "anyOf": [{"type": "integer"}, {"type": "string"}], "pattern": QUANTITY_PATTERN}

    @classmethod
    def _read(cls, value: Any) -> Quantity:
        if isinstance(value, bool) or not isinstance(value, (str, int, float)):
            raise ValueError("a quantity must be a string such as 500m or 2Gi, or a number")
        return cls(value)


def _number(other: object) -> decimal.Decimal:
    """Convert a comparison operand to a number. Raises `ValueError` or `TypeError`."""
    if isinstance(other, str):
        return Quantity(other).value
    if isinstance(other, (int, decimal.Decimal)):
        return decimal.Decimal(other)
    raise TypeError(f"a quantity can't be compared with {other!r}")
