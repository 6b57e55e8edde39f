"""Test how queue URLs are parsed. The e2e tier connects with them."""

import os

import pytest

from opkit._sharedqueue.backends.postgres import url as postgres_url
from opkit._sharedqueue.backends.redis.connections import url_interpretations
from opkit.shared_queue import QueueBackendError, from_url


@pytest.fixture(autouse=True)
def _no_libpq_variables(monkeypatch):
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)


@pytest.mark.parametrize(
    ("url", "addresses"),
    [
        ("postgresql://", [(None, 5432)]),
        ("postgresql://[::1]:1,b/db", [("::1", 1), ("b", 5432)]),
        ("postgresql://a,b?port=1", [("a", 1), ("b", 1)]),
        ("postgresql://a?user=me@example.com", [("a", 5432)]),
        ("postgresql://a:1/db?host=/run/pg\n", [("/run/pg", 1)]),
    ],
)
def test_postgres_addresses(url, addresses):
    assert postgres_url.parse(url).addresses == addresses


@pytest.mark.parametrize(
    ("query", "words"),
    [
        ("channel_binding=require", "can't enforce this channel_binding"),
        ("gssencmode=require", "can't enforce this gssencmode"),
        ("require_auth=scram-sha-256", "can't enforce this require_auth"),
        ("requirepeer=postgres", "can't enforce this requirepeer"),
        ("sslcrldir=/crl", "can't enforce this sslcrldir"),
        ("sslcertmode=require", "can't enforce this sslcertmode"),
        ("sslmod=verify-full", "unknown or unsupported ssl"),
        ("sslmode=hunter2", "sslmode in the queue's URL must be one of"),
        ("sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
        ("sslmode=verify-full&hostaddr=127.0.0.1", "remove hostaddr"),
        ("connect_timeout=hunter2", "must be an integer"),
        ("port=1,2", "different numbers of hosts and ports"),
        ("hunter2", "can't be read"),
    ],
)
def test_postgres_parameters_that_cannot_be_honored(query, words):
    with pytest.raises(QueueBackendError, match=words) as caught:
        from_url(f"postgresql://me:hunter2@db/shop?{query}")
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("password", ["a@hunter2", "hunter2/a", "1/hunter2", "a@b/hunter2", "a@hunter2/b"])
def test_an_unescaped_postgres_password_is_never_shown(password):
    try:
        shown = postgres_url.parse(f"postgresql://me:{password}@db/shop").name
    except QueueBackendError as error:
        shown = str(error)
    assert "hunter2" not in shown


def test_the_url_overrides_the_service_which_overrides_the_environment(tmp_path, monkeypatch):
    (tmp_path / "services").write_text("[shop]\nhost=service\nport=2\n")
    variables = {"PGSERVICEFILE": str(tmp_path / "services"), "PGHOST": "env", "PGPORT": "1", "PGAPPNAME": "env"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    target = postgres_url.parse("postgresql://url?service=shop")
    assert (target.addresses, target.startup) == ([("url", 2)], {"application_name": "env"})
    with pytest.raises(QueueBackendError, match="service can't be read"):
        postgres_url.parse("postgresql://?service=other")
    monkeypatch.setenv("PGCHANNELBINDING", "require")
    with pytest.raises(QueueBackendError, match="channel_binding"):
        postgres_url.parse("postgresql://url")


@pytest.mark.parametrize(
    ("url", "readings"),
    [
        ("valkeys://host/2\n", ["rediss://host/2"]),
        ("rediss://word@[::1]:1", ["rediss://:word@[::1]:1", "rediss://word@[::1]:1"]),
        ("redis://me@host?password=a@b", ["redis://me@host?password=a@b"]),
        ("redis://me:a/[b]@host/1", ["redis://me:a%2F%5Bb%5D@host/1"]),
        ("redis://p/w?#=@host", ["redis://:p%2Fw%3F%23%3D@host", "redis://p%2Fw%3F%23%3D@host"]),
        ("unix:///run/redis@1.sock", ["unix:///run/redis@1.sock"]),
    ],
)
def test_redis_urls(url, readings):
    assert url_interpretations(url) == readings
