"""Test parsing listener addresses and URLs."""

import pytest

from opkit._endpoints.server.address import Address, parse_address, parse_url


@pytest.mark.parametrize(
    ("text", "place", "shown"),
    [
        ("8080", ("127.0.0.1", 8080), "127.0.0.1:8080"),
        (":8080", ("127.0.0.1", 8080), "127.0.0.1:8080"),
        ("0.0.0.0:8080", ("0.0.0.0", 8080), "0.0.0.0:8080"),
        ("*:8080", ("*", 8080), "*:8080"),
        ("shop.example.com:0", ("shop.example.com", 0), "shop.example.com:0"),
        ("[::1]:8080", ("::1", 8080), "[::1]:8080"),
        ("[fe80::1%eth0]:8080", ("fe80::1%eth0", 8080), "[fe80::1%eth0]:8080"),
    ],
)
def test_address_is_a_port_with_an_optional_host(text, place, shown):
    address = parse_address(text, "--metrics")
    assert address == Address(*place)
    assert str(address) == shown


@pytest.mark.parametrize(
    "text", ["", ":", "host", "host:", ":65536", ":x", "::1:8080", "[]:8080", "http://x:80", "a/b:80", " :80", ":٨٠"]
)
def test_invalid_address_error_names_the_option_and_the_value(text):
    with pytest.raises(ValueError, match="--metrics needs an address like ") as raised:
        parse_address(text, "--metrics")
    assert repr(text) in str(raised.value)


@pytest.mark.parametrize(
    ("url", "place"),
    [
        ("http://0.0.0.0:8080/live", (("0.0.0.0", 8080), "/live")),
        ("http://[::]:8080", (("::", 8080), "/healthz")),
        ("http://*:8080", (("*", 8080), "/healthz")),
        ("http://:8080", (("127.0.0.1", 8080), "/healthz")),
        ("http://:0/healthz", (("127.0.0.1", 0), "/healthz")),
        ("http://localhost/healthz", (("localhost", 80), "/healthz")),
    ],
)
def test_omitted_url_parts_get_defaults(url, place):
    assert parse_url(url, "--liveness", "/healthz") == place


@pytest.mark.parametrize(
    "url", ["http://:99999/x", "http://:x/", ":8080", "https://:8080/healthz", "", "http://:80/{x}", "http://[::1"]
)
def test_invalid_url_error_names_the_option_and_the_value(url):
    with pytest.raises(ValueError, match="--liveness needs a URL like http://") as raised:
        parse_url(url, "--liveness", "/healthz")
    assert repr(url) in str(raised.value)
