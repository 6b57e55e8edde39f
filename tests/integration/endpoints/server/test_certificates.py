"""Test serving TLS from certificate files that are rotated."""

import asyncio
import ssl

import pytest

from opkit._endpoints.server.certificates import Certificates, reads
from opkit._endpoints.server.listeners import Unavailable, group_by_address, opened
from tests.support.internals import VirtualLoop


def shown(address):
    """Return the certificate served without SNI, as when Prometheus connects to a pod IP."""
    return ssl.get_server_certificate(address)


def test_listener_serves_the_certificate_from_its_folder(make_endpoint, write_pair, tmp_path):
    written = write_pair(tmp_path)

    async def main():
        async with opened(group_by_address([make_endpoint("/a", certificates=tmp_path)])) as (address,):
            assert await asyncio.to_thread(shown, address) == written

    asyncio.run(main())


def test_rotated_certificate_is_loaded_and_an_invalid_one_is_ignored(write_pair, tmp_path, caplog):
    first = write_pair(tmp_path)
    certificates = Certificates(tmp_path)
    total, errors = reads.total, reads.errors

    async def main():
        server = await asyncio.start_server(
            lambda reader, writer: writer.close(), "127.0.0.1", ssl=certificates.context
        )
        async with server:
            address = server.sockets[0].getsockname()
            assert await asyncio.to_thread(shown, address) == first
            second = write_pair(tmp_path)
            certificates.reload()
            assert await asyncio.to_thread(shown, address) == second
            (tmp_path / "tls.key").write_text("nothing")
            certificates.reload()
            certificates.reload()
            assert await asyncio.to_thread(shown, address) == second

    asyncio.run(main())
    assert (reads.total - total, reads.errors - errors) == (3, 2)
    assert caplog.text.count("keeping the previous one") == 1


def test_certificate_files_are_read_every_ten_seconds(write_pair, tmp_path):
    write_pair(tmp_path)
    loop, before = VirtualLoop(), reads.total
    certificates = Certificates(tmp_path)

    async def main():
        async with certificates.reloading():
            await asyncio.sleep(35)
        await asyncio.sleep(100)

    task = loop.create_task(main())
    loop.run_until(200)
    task.result()
    loop.close()
    assert reads.total - before == 1 + 3


def test_minimum_tls_version_is_1_2(write_pair, tmp_path):
    write_pair(tmp_path)
    assert Certificates(tmp_path).context.minimum_version == ssl.TLSVersion.TLSv1_2


@pytest.mark.parametrize("written, said", [(None, "No such file"), ("", ""), ("nothing", "")])
def test_missing_or_invalid_certificate_fails_at_startup(make_endpoint, tmp_path, written, said):
    """There is no previous certificate to fall back on. A Secret can have empty fields."""
    if written is not None:
        for name in ("tls.crt", "tls.key"):
            (tmp_path / name).write_text(written)

    async def main():
        async with opened(group_by_address([make_endpoint("/a", certificates=tmp_path)])):
            pass

    with pytest.raises(Unavailable, match=r"cannot load tls\.crt and tls\.key from .*: " + said):
        asyncio.run(main())


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_may_be_saved_on_windows(make_endpoint, write_pair, tmp_path, encoding):
    written = write_pair(tmp_path)
    for path in (tmp_path / "tls.crt", tmp_path / "tls.key"):
        path.write_text(path.read_text(), encoding, newline="\r\n")

    async def main():
        async with opened(group_by_address([make_endpoint("/a", certificates=tmp_path)])) as (address,):
            assert await asyncio.to_thread(shown, address) == written

    asyncio.run(main())
