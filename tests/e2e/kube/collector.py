"""Run a real API server with the garbage collector, which would disturb the tests that share a server."""

import contextlib
import subprocess

from opkit.testing import KubeServer
from tests.e2e.requirements import controller_manager
from tests.support.client import Api, eventually

from .conftest import CRDS, GROUP, definition


@contextlib.contextmanager
def server_with_collector(log_folder, *server_options):
    """Yield a server that serves Things and collects garbage, and a client for it."""
    with (
        KubeServer(options=["--enable-aggregator-routing", *server_options]) as server,
        contextlib.closing(Api(server.url, server.token, server.certificate)) as api,
    ):
        api.post(CRDS, definition("things", "Thing")).ok(201)
        # The garbage collector looks for new kinds only every 30 s.
        eventually(lambda: api.get(f"/apis/{GROUP}/v1").status == 200)
        command = controller_manager(server, "garbagecollector")
        with (log_folder / "log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as collector:
            try:
                yield server, api
            finally:
                collector.kill()
