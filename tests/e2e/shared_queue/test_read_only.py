"""Test an operator whose queue responds but rejects writes."""

import contextlib
import subprocess
import sys
import time
import urllib.error
import urllib.request

import pytest

from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server
from tests.support.client import eventually
from tests.support.internals import free_port

pytestmark = pytest.mark.full

HANDLERS = """
import opkit

@opkit.reconcile("v1", "namespaces")
def reconcile(name):
    print("reconciled", name, flush=True)
"""


@contextlib.contextmanager
def postgres_setting(_):
    def reject(on):
        server.execute(f"ALTER SYSTEM SET default_transaction_read_only = {on}")
        server.execute("SELECT pg_reload_conf()")

    with postgres_server() as server:
        yield server.url(), reject, "is read-only"


@contextlib.contextmanager
def postgres_standby(_):
    def reject(on):
        if on:
            server.stop()
            (server.folder / "data/standby.signal").touch()
            server.start()
        else:
            server.execute("SELECT pg_promote()")

    with postgres_server() as server:
        yield server.url(), reject, "is read-only"


@contextlib.contextmanager
def redis_replica(folder):
    with redis_server(folder) as server:
        primary = {True: ("127.0.0.1", free_port()), False: ("NO", "ONE")}
        yield server.url, lambda on: server.execute("REPLICAOF", *primary[on]), "read only replica"


@contextlib.contextmanager
def redis_full(folder):
    with redis_server(folder) as server:
        yield server.url, lambda on: server.execute("CONFIG", "SET", "maxmemory", int(on)), "raise maxmemory"


@pytest.mark.parametrize("from_start", [False, True], ids=["later", "from-start"])
@pytest.mark.parametrize("engine", [postgres_setting, postgres_standby, redis_replica, redis_full])
def test_readiness_fails_until_writes_work(tmp_path, engine, from_start):
    port, log = free_port(), tmp_path / "operator.log"
    (tmp_path / "handlers.py").write_text(HANDLERS)

    def status(path):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/{path}", timeout=30) as response:
                return response.status
        except urllib.error.HTTPError as error:
            error.close()
            return error.code
        except OSError:
            return None

    with engine(tmp_path) as (url, reject, cause), log.open("w") as output:
        if from_start:
            reject(True)
        command = ["run", "handlers.py", "--embedded", "--queue", url, "-L", f"http://127.0.0.1:{port}/healthz"]
        process = subprocess.Popen(
            [sys.executable, "-m", "opkit", *command], cwd=tmp_path, stdout=output, stderr=output
        )
        try:
            if not from_start:
                eventually(lambda: status("readyz") == 200 and "reconciled default" in log.read_text())
                reject(True)
            eventually(lambda: cause in log.read_text())
            for _ in range(20):
                assert (status("readyz"), status("healthz")) == (503, 200)
                time.sleep(0.1)
            assert log.read_text().count(cause) == 1 and "has recovered" not in log.read_text()
            reject(False)
            eventually(lambda: status("readyz") == 200 and "reconciled default" in log.read_text())
            assert log.read_text().count("has recovered") == 1
        finally:
            process.kill()
            process.wait()
            print(log.read_text())
