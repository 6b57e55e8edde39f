"""Test authentication for the status API."""

import asyncio

import pytest

from opkit._endpoints.status.authentication import Authenticator, TokenFile
from tests.support.tokens import accept_secret


def headers_of(host="localhost:8080", token=None, cookie=None):
    given = {"Host": host, "Authorization": f"Bearer {token}" if token else None, "Cookie": cookie}
    return {name: value for name, value in given.items() if value is not None}


def check_request(guard, caller="10.0.0.1", now=0.0, **given):
    found = asyncio.run(guard.check_request(headers_of(**given), caller, now))
    return found and found[0]


def signed_in(guard, now=0.0, token="secret", host="localhost:8080"):
    """Sign in, and return the Cookie header that a browser would send."""
    return guard.cookie(headers_of(host, token), now).partition(";")[0]


HOSTS = [
    ("localhost", None),
    ("127.0.0.1:8080", None),
    ("127.9.9.9", None),
    ("[::1]:8080", None),
    ("Shop.example", None),
    ("evil.example:8080", 421),
    ("10.0.0.7", 421),
    ("localhost.evil.example", 421),
    ("", 421),
    ("[::1", None),
]


@pytest.mark.parametrize(("host", "status"), HOSTS)
def test_host_header_must_be_loopback_or_allowed(host, status):
    """This prevents DNS rebinding."""
    assert check_request(Authenticator(["shop.example"]), host=host) == status


def test_host_can_be_checked_without_a_token():
    """A browser must load the page before the user can enter a token."""
    guard = Authenticator(check_token=accept_secret)
    assert guard.check_host(headers_of()) is None
    assert guard.check_host(headers_of("evil.example"))[0] == 421


def test_configured_token_is_required_as_a_bearer_token(tmp_path):
    (tmp_path / "token").write_text("secret")
    guard = Authenticator(check_token=TokenFile(str(tmp_path / "token")))
    assert [check_request(guard, token=one) for one in (None, "wrong", "secret ", "sécret")] == [401, 401, None, 401]


def test_client_is_rate_limited_after_ten_wrong_tokens_a_minute():
    guard = Authenticator(check_token=accept_secret)
    assert [check_request(guard, token="wrong", now=float(now)) for now in range(11)] == [401] * 10 + [429]
    assert check_request(guard, token="secret", now=30.0) == 429
    assert check_request(guard, token="secret", now=30.0, caller="10.0.0.2") is None
    assert check_request(guard, token="secret", now=61.0) is None


def test_concurrent_wrong_tokens_are_rate_limited_before_review():
    asked = []

    async def judge(token, now):
        asked.append(token)
        await asyncio.sleep(0)
        return 401, "wrong"

    async def main():
        guard = Authenticator(check_token=judge)
        guesses = (guard.check_request(headers_of(token=str(number)), "10.0.0.1", 0.0) for number in range(50))
        return [status for status, _ in await asyncio.gather(*guesses)]

    assert asyncio.run(main()) == [401] * 10 + [429] * 40
    assert len(asked) == 10


@pytest.mark.parametrize(
    ("caller", "status"),
    [("2001:db8::2", 429), ("2001:db8::ffff:0:1%eth0", 429), ("2001:db8:0:1::1", None), ("::ffff:10.0.0.2", None)],
)
def test_ipv6_clients_are_rate_limited_by_network(caller, status):
    """A single host can use any address in its /64."""
    guard = Authenticator(check_token=accept_secret)
    for number in range(5):
        check_request(guard, token="wrong", caller=f"2001:db8::{number}")
        check_request(guard, token="wrong", caller=f"2001:db8::{number}:1")
        check_request(guard, token="wrong", caller="::ffff:10.0.0.1")
        check_request(guard, token="wrong", caller="::ffff:10.0.0.1")
    assert check_request(guard, token="secret", caller=caller) == status


def test_number_of_tracked_clients_is_bounded():
    guard = Authenticator(check_token=accept_secret)

    async def main():
        for number in range(3000):
            await guard.check_request(headers_of(token="wrong"), str(number), 0.0)

    asyncio.run(main())
    assert len(guard._wrong) == 1000


def test_session_cookie_hides_the_token_and_expires_after_12_hours():
    guard = Authenticator(check_token=accept_secret)
    cookie, *attributes = guard.cookie(headers_of(token="secret"), 0.0).split("; ")
    assert set(attributes) == {"Max-Age=43200", "Path=/", "HttpOnly", "SameSite=Strict"}
    assert "secret" not in cookie and len(cookie.partition("=")[2]) >= 32
    assert check_request(guard, cookie=f'theme="a b"; {cookie}; other=1', now=43199.0) is None
    assert check_request(guard, cookie=cookie, now=43200.0) == 401


def test_cookie_is_secure_with_tls():
    assert "; Secure" in Authenticator(check_token=accept_secret, has_tls=True).cookie(headers_of(token="secret"), 0.0)


def test_cookie_name_differs_by_port():
    """Browsers send a host's cookies to all of its ports."""
    guard = Authenticator(["shop.example"], check_token=accept_secret)
    names = [
        signed_in(guard, host=host).partition("=")[0]
        for host in ("localhost:1", "localhost:2", "[::1]:3", "shop.example")
    ]
    assert len(set(names)) == 4
    cookie = signed_in(guard, host="localhost:1")
    assert check_request(guard, host="localhost:1", cookie=cookie) is None
    assert check_request(guard, host="localhost:2", cookie=cookie) == 401


@pytest.mark.parametrize("host", ["localhost:8;x", "localhost:8=9", "localhost:8\u0661"])
def test_invalid_port_is_omitted_from_the_cookie_name(host):
    """The Host check covers the name but not the port."""
    assert signed_in(Authenticator(check_token=accept_secret), host=host).startswith("opkit-session=")


def test_rate_limit_ignores_stale_cookies_and_spares_valid_sessions():
    """An open tab keeps sending its stale cookie."""
    guard = Authenticator(check_token=accept_secret)
    cookie = signed_in(guard)
    assert {check_request(guard, cookie="opkit-session-8080=old") for _ in range(20)} == {401}
    assert check_request(guard, token="secret") is None
    assert {check_request(guard, token="wrong") for _ in range(11)} == {401, 429}
    assert check_request(guard, cookie=cookie) is None


def test_oldest_session_is_evicted_at_the_limit():
    guard = Authenticator(check_token=accept_secret)
    cookies = [signed_in(guard) for _ in range(1001)]
    assert [check_request(guard, cookie=cookies[number]) for number in (0, 1, 1000)] == [401, None, None]


def test_session_ends_when_its_token_is_revoked():
    refused = []

    async def judge(token, now):
        return (401, f"{token} is over") if refused else None

    guard = Authenticator(check_token=judge)
    cookie = signed_in(guard)
    assert check_request(guard, cookie=cookie) is None
    refused.append(True)
    assert check_request(guard, cookie=cookie) == 401


def test_no_cookie_is_issued_without_a_bearer_token():
    assert Authenticator().cookie(headers_of(), 0.0) is None
    guard = Authenticator(check_token=accept_secret)
    assert guard.cookie(headers_of(cookie=signed_in(guard)), 0.0) is None
