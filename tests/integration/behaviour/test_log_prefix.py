"""Test that a log line names the object's kind, although lists and metadata-only responses don't have it."""

import os
import subprocess
import sys

from tests.support.client import Api, eventually

HANDLERS = """
import kopf
import opkit

@opkit.reconcile("v1", "configmaps", label_selector="app=shop")
async def whole(logger):
    logger.info("Hello.")

@opkit.reconcile(opkit.watch("v1", "secrets", label_selector="app=shop", metadata_only=True))
async def partial(logger):
    logger.info("Hello.")

@kopf.on.create("v1", "serviceaccounts", labels={"app": "shop"})
async def hosted(logger, **_):
    logger.info("Hello.")
"""


def test_lines_name_the_kind_of_listed_and_watched_objects(server_class, tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    log = tmp_path / "log"

    def create(name):
        for plural in ("configmaps", "secrets", "serviceaccounts"):
            body = {"metadata": {"name": name, "labels": {"app": "shop"}}}
            api.post(f"/api/v1/namespaces/default/{plural}", body).ok(201)

    def greetings(name):
        lines = {line for line in log.read_text().splitlines() if line.endswith("Hello.") and name in line}
        return lines if len(lines) == 3 else None

    with server_class() as server, log.open("wb") as output:
        api = Api(server.url, server.token, getattr(server, "certificate", None))
        eventually(lambda: api.get("/api/v1/namespaces/default").status == 200)
        create("listed")
        command = [sys.executable, "-m", "opkit", "run", "handlers.py", "-A", "--log-format", "plain"]
        environment = {**os.environ, "KUBECONFIG": str(server.kubeconfig)}
        with subprocess.Popen(command, cwd=tmp_path, env=environment, stderr=output) as operator:
            try:
                eventually(lambda: greetings("listed"), 60)
                create("watched")
                eventually(lambda: greetings("watched"), 60)
            finally:
                operator.terminate()
                api.close()

    for name in ("listed", "watched"):
        assert greetings(name) == {
            f"ConfigMap [default/{name}] whole: Hello.",
            f"Secret [default/{name}] partial: Hello.",
            f"ServiceAccount [default/{name}] Hello.",
        }
