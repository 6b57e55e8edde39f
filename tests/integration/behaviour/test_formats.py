"""Test the string formats of CRD schemas."""

import pytest

from .verdicts import Bench

pytestmark = pytest.mark.kube_version("==1.37")

UUID = "a987fbc9-4bed-{}078-{}f07-9141ba07c9f3"

# Format: (valid values, invalid values). Dashes in a format name are ignored.
FORMATS = {
    "date-time": (
        ["2026-01-02T03:04:05Z", "2026-01-02T03:04:05.123456Z", "2026-01-02T03:04:05+02:00", "2026-01-02t03:04:05z"],
        ["2026-01-02T03:04:05", "2026-01-02 03:04:05Z", "2026-13-02T03:04:05Z", "2026-02-30T03:04:05Z", "2026-01-02"],
    ),
    "datetime": (
        ["2026-01-02T03:04:05.1+02:00"],
        ["2026-01-02T24:00:00Z", "2016-12-31T23:59:60Z", "2026-01-02T03:04:05+0200", "", "x"],
    ),
    "date": (["2026-01-02", "2024-02-29"], ["2026-02-29", "2026-1-2", "2026-01-02T00:00:00Z", "", "x"]),
    "duration": (
        ["1h30m", "PT1H30M", "22 ns", "1.5h", "5 days", "3 weeks", "-1h", "0", "10 Minutes", "1w", "in 5 minutes"],
        ["", "x", "1", "h", "5 x", "5 parsecs"],
    ),
    "uri": (
        ["http://example.com", "http://example.com/a?b=c#d", "/a/b", "mailto:a@b.c", "urn:isbn:1", "http://[::1]:80/"],
        ["example.com", "a b", "", "http://a b/", "http://%zz/", "?a=b", "#a", "http://a:b/"],
    ),
    "email": (["a@b.c", "Name <a@b.c>", "a@localhost", "ä@b.c"], ["a", "@b.c", "a@", "", "a b@c.d", "a@b.c, d@e.f"]),
    "hostname": (
        ["example.com", "a", "localhost", "1a.com", "a-b.de", "münchen.de", "x" * 63, "a-"],
        ["my_host", "-a.com", "a..b", "", "a b", "example.com.", "x" * 64, "a.b.1", "1.2.3.4"],
    ),
    "ipv4": (["1.2.3.4", "0.0.0.0", "01.02.03.04", "::ffff:1.2.3.4"], ["1.2.3", "256.1.1.1", "::1", "", "1.2.3.4/8"]),
    "ipv6": (["::1", "2001:db8::1", "::ffff:1.2.3.4"], ["1.2.3.4", "::g", "", "2001:db8::1/64", "fe80::1%eth0"]),
    "cidr": (["10.0.0.0/8", "10.0.0.1/8", "2001:db8::/32", "010.0.0.0/8"], ["10.0.0.0", "10.0.0.0/33", "", "a/8"]),
    "mac": (
        ["01:23:45:67:89:ab", "01-23-45-67-89-AB", "0123.4567.89ab", "01:23:45:67:89:ab:cd:ef", "0123456789ab"],
        ["01:23:45:67:89", "01:23:45:67:89:ag", "01:23-45:67:89:ab", "", "x"],
    ),
    "uuid": ([UUID.format(1, "c"), UUID.format(9, "0").replace("-", "").upper()], ["a987fbc9", "", "x"]),
    "uuid3": ([UUID.format(3, "c")], [UUID.format(4, "a")]),
    "uuid4": ([UUID.format(4, "8")], [UUID.format(4, "c"), UUID.format(5, "a")]),
    "uuid5": ([UUID.format(5, "a")], [UUID.format(5, "c"), UUID.format(4, "a")]),
    "isbn": (["0321751043", "978-0321751041", "978 0321751041"], ["0321751044", "x"]),
    "isbn10": (["0321751043", "080442957X"], ["978-0321751041", "1"]),
    "isbn13": (["978-0321751041"], ["0321751043", "978-0321751042"]),
    "creditcard": (["4111-1111-1111-1111", "4111111111111111"], ["4111111111111112", "1234", ""]),
    "ssn": (["111-11-1111", "111 11 1111"], ["111111111", "111-11-111", "x"]),
    "hexcolor": (["#FFFFFF", "fff", "#abc"], ["#ggg", "#ffff", ""]),
    "rgbcolor": (["rgb(100,100,100)", "rgb( 0 , 0 , 0 )"], ["rgb(256,0,0)", "rgb(1,1)", "red"]),
    "byte": (["aGVsbG8=", "TWFu", "YWI="], ["", "aGVsbG8", "hello!", "a", "aGVs bG8=", "-_-_"]),
    "password": (["x", ""], []),
    "bsonobjectid": (["507f1f77bcf86cd799439011"], ["507f", "zzzz1f77bcf86cd799439011"]),
    "k8s-short-name": (["a", "a-b1", "1a"], ["A", "-a", "a.b", "", "x" * 64]),
    "k8s-long-name": (["a.b-c", "a", "x" * 253], ["A.b", "a..b", "", "-a", "x" * 254]),
    "wibble": (["anything", ""], []),
    "int32": (["anything"], []),
}
SCHEMAS = {name: {"type": "string", "format": name} for name in FORMATS}


@pytest.fixture(scope="package")
def bench(api):
    return Bench(api, {"formats": SCHEMAS})


@pytest.mark.parametrize("name", list(FORMATS))
def test_known_string_formats_are_validated(bench, name):
    good, bad = FORMATS[name]
    expected = {value: {"stored": {"f": value}} for value in good} | {
        value: {"refused": [f'f: FieldValueTypeInvalid: Invalid value: "{value}": {format_error(name, value)}']}
        for value in bad
    }
    assert {value: bench.judge_object("formats", name, {"f": value}) for value in expected} == expected


def format_error(name, value):
    return f'f in body must be of type {name}: "{value}"'
