"""Test durations and quantities as they are written in manifests."""

import datetime
from typing import Annotated

import pytest
from pydantic import Field, TypeAdapter, ValidationError

from opkit.schema import Duration, Quantity

SPAN = TypeAdapter(Duration)


@pytest.mark.parametrize(
    ("text", "span"),
    [
        ("1h30m", {"minutes": 90}),
        ("1.5s", {"milliseconds": 1500}),
        ("250ms", {"milliseconds": 250}),
        ("0s", {}),
        ("-2m", {"minutes": -2}),
        ("48h", {"days": 2}),
    ],
)
def test_durations_round_trip(text, span):
    """The format is Go's, without trailing zero units."""
    read = SPAN.validate_python(text)
    assert read == datetime.timedelta(**span)
    written = SPAN.dump_python(read, mode="json")
    assert SPAN.validate_python(written) == read
    assert written == {"250ms": "0.25s"}.get(text, text)


@pytest.mark.parametrize(
    ("text", "minutes"),
    [("PT1H30M", 90), (60, 1), ("1h30m0s", 90), ("0", 0), ("1 h 30 m", 90), ("1d", 1440), ("2w", 20160)],
)
def test_other_duration_formats_are_parsed(text, minutes):
    assert SPAN.validate_python(text) == datetime.timedelta(minutes=minutes)


@pytest.mark.parametrize("text", ["", "1", "1x", "h", "1h, 30m", "1.2.3s"])
def test_invalid_durations_are_rejected(text):
    with pytest.raises(ValidationError):
        SPAN.validate_python(text)


@pytest.mark.parametrize(
    ("text", "number"), [("500m", 0.5), ("2Gi", 2 * 2**30), ("1e3", 1000), (2, 2), (0.5, 0.5), ("-1k", -1000)]
)
def test_quantity_keeps_its_string_and_has_a_numeric_value(text, number):
    read = TypeAdapter(Quantity).validate_python(text)
    assert isinstance(read, str) and read == str(text)
    assert float(read) == float(read.value) == number and int(read) == int(number)
    assert TypeAdapter(Quantity).dump_python(read, mode="json") == str(text)


def test_quantities_compare_numerically():
    amounts = [Quantity(text) for text in ("1Gi", "9Mi", "512Ki", "2")]
    assert sorted(amounts) == ["2", "512Ki", "9Mi", "1Gi"]
    assert Quantity("1Gi") >= "1024Mi" and Quantity("500m") < 1 and not Quantity("2Gi") <= Quantity("512Mi")
    with pytest.raises(TypeError):
        _ = Quantity("1") > None
    with pytest.raises(ValidationError):
        TypeAdapter(Annotated[Quantity, Field(ge=1)]).validate_python("500m")


@pytest.mark.parametrize("text", ["", "much", "1 Gi", True, [], "1Q"])
def test_invalid_quantities_are_rejected(text):
    with pytest.raises(ValidationError):
        TypeAdapter(Quantity).validate_python(text)


@pytest.mark.parametrize("text", ["9" * 30 + "w", "9" * 100_000 + "h", "9" * 100_000 + "x"], ids=len)
def test_huge_durations_are_validation_errors(text):
    with pytest.raises(ValidationError):
        SPAN.validate_python(text)


def test_quantities_compare_with_special_floats():
    assert Quantity("1Ei") <= 2.0**60 <= Quantity("1Ei") < float("inf")
    assert not Quantity("1") < float("nan") and not Quantity("1") >= float("nan")


@pytest.mark.parametrize(
    ("other", "is_equal"),
    [
        (Quantity("1536Mi"), True),
        (Quantity("1.5G"), False),
        ("1.5Gi", True),
        ("1536Mi", False),
        ("big", False),
        (None, False),
    ],
)
def test_quantities_are_equal_by_value_and_equal_strings_by_text(other, is_equal):
    size = Quantity("1.5Gi")
    assert (size == other, other == size) == (is_equal, is_equal)
    assert (size != other, other != size) == (not is_equal, not is_equal)


def test_a_quantity_and_its_text_are_the_same_key():
    assert Quantity("1.5Gi") in {"1.5Gi"} and {Quantity("1.5Gi"): 1}["1.5Gi"] == 1
