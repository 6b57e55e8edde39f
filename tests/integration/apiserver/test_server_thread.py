"""Test starting and stopping the embedded API server in its own thread."""

import asyncio
import shutil
import threading

import pytest

from opkit._apiserver.embedded.server import embedded_server
from opkit._apiserver.embedded.server_thread import in_own_thread
from opkit._apiserver.embedded.state import StateError


def test_the_store_is_used_in_the_servers_thread():
    async def main():
        async with in_own_thread(embedded_server()) as server:
            return await server.call(lambda store: threading.current_thread())

    thread = asyncio.run(main())
    thread.join(10)
    assert thread is not threading.current_thread() and not thread.is_alive()


def test_errors_of_loading_and_of_the_final_save_reach_the_caller(tmp_path):
    async def main():
        async with in_own_thread(embedded_server(data=tmp_path / "state")):
            shutil.rmtree(tmp_path)

    (tmp_path / "state").write_text("damaged")
    with pytest.raises(StateError, match="damaged"):
        asyncio.run(main())
    (tmp_path / "state").unlink()
    with pytest.raises(StateError, match="can't be written"):
        asyncio.run(main())


def test_a_start_that_is_cancelled_releases_the_state_file(tmp_path):
    async def serve():
        async with in_own_thread(embedded_server(data=tmp_path / "state")) as server:
            return server.kubeconfig.exists()

    async def main():
        task = asyncio.create_task(serve())
        await asyncio.sleep(0)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        return await serve()

    assert asyncio.run(main())
