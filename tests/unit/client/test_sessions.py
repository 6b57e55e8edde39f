"""Test that sessions do not expose a password in the server's URL."""

import asyncio

import pytest

from opkit._client.auth.connection_info import ConnectionInfo
from opkit._client.transport.sessions import HttpSessions
from opkit.errors import CredentialsError


async def host_of(server):
    sessions = HttpSessions()
    sessions.open((ConnectionInfo(server=server),))
    await sessions.close()
    return sessions.current[0].host


@pytest.mark.rule("21.1")
def test_the_host_label_has_no_password():
    assert asyncio.run(host_of("http://me:hunter2@fish@127.0.0.1:6443")) == "127.0.0.1:6443"


def test_an_invalid_url_is_rejected_without_its_password():
    with pytest.raises(CredentialsError, match="percent-encoded") as caught:
        asyncio.run(host_of("http://me:hunter2/fish@127.0.0.1:6443"))
    assert "hunter2" not in str(caught.value) and caught.value.__context__ is None
