"""Where a door is: one grammar for all options."""

import pytest

from opkit._endpoints.server.address import Address, parse_address, parse_url


@pytest.mark.rule("16.1")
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
def test_an_address_is_a_port_and_perhaps_a_host(text, place, shown):
    """Loopback without a host; and it is shown as it can be typed."""
    address = parse_address(text, "--metrics")
    assert address == Address(*place)
    assert str(address) == shown


@pytest.mark.parametrize(
    "text", ["", ":", "host", "host:", ":65536", ":x", "::1:8080", "[]:8080", "http://x:80", "a/b:80", " :80", ":٨٠"]
)
def test_what_is_no_address_is_told_with_its_option(text):
    """And with one that is."""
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
def test_what_a_url_leaves_out_has_a_default(url, place):
    """Loopback, since the answer is not for everybody; and port 0 is any that is free."""
    assert parse_url(url, "--liveness", "/healthz") == place


@pytest.mark.parametrize(
    "url", ["http://:99999/x", "http://:x/", ":8080", "https://:8080/healthz", "", "http://:80/{x}", "http://[::1"]
)
def test_a_url_that_cannot_be_served_is_told_with_its_option(url):
    """And with one that can."""
    with pytest.raises(ValueError, match="--liveness needs a URL like http://") as raised:
        parse_url(url, "--liveness", "/healthz")
    assert repr(url) in str(raised.value)
