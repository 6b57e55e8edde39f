"""Test that the default clients of hosted kopf handlers use the operator's credentials."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.client import eventually

HANDLERS = """
import json, pathlib, kopf
from {library} import client

{setup}

async def use_default_client():
    api = client.CoreV1Api()
    if "{library}" == "kubernetes":
        return api.list_namespace()
    async with api.api_client:
        return await api.list_namespace()

async def token(configuration):
    found = configuration.get_api_key_with_prefix("BearerToken")
    return found if isinstance(found, str) else await found

@kopf.on.event("v1", "namespaces", when=lambda name, **_: name == "default")
async def handle(**_):
    kept = client.Configuration.get_default_copy()
    result = [kept.host]
    if kept.api_key:
        result += [len((await use_default_client()).items) > 0, await token(kept)]
        pathlib.Path("token").write_text("rotated")
        result.append(await token(kept))
    pathlib.Path("partial").write_text(json.dumps(result))
    pathlib.Path("partial").rename("result")
"""

OWN_LOGIN = """
own = client.Configuration()
own.host = "http://127.0.0.1:2"
client.Configuration.set_default(own)

@kopf.on.login()
def login(**_):
    return kopf.ConnectionInfo(server={url!r}, token={token!r})
"""


@pytest.fixture
def library():
    """Return the library to test. The e2e tier, which has `kubernetes_asyncio`, overrides this."""
    return "kubernetes"


@pytest.fixture
def run(library, embedded_cluster, tmp_path):
    """Return a function that runs the handlers with a current context, and returns what they found."""

    def run(current, *options, setup=""):
        servers = {"good": embedded_cluster.url, "other": "http://127.0.0.1:1"}
        config = {
            "current-context": current,
            "clusters": [{"name": name, "cluster": {"server": url}} for name, url in servers.items()],
            "users": [{"name": "u", "user": {"tokenFile": "token"}}],
            "contexts": [{"name": name, "context": {"cluster": name, "user": "u"}} for name in servers],
        }
        (tmp_path / "config").write_text(json.dumps(config))
        (tmp_path / "token").write_text(embedded_cluster.token)
        (tmp_path / "handlers.py").write_text(HANDLERS.format(library=library, setup=setup))
        command = [sys.executable, "-m", "opkit", "run", "-A", *options]
        environment = {**os.environ, "KUBECONFIG": str(tmp_path / "config")}
        with subprocess.Popen(command, cwd=tmp_path, env=environment) as process:
            try:
                eventually(lambda: (tmp_path / "result").exists() or process.poll() is not None, 60)
            finally:
                process.terminate()
        return json.loads((tmp_path / "result").read_text())

    return run


@pytest.mark.parametrize("arguments", [["good"], ["other", "--context", "good"]], ids=["current", "--context"])
@pytest.mark.full(keep=1)
def test_the_default_client_follows_the_context_and_a_rotated_token(run, embedded_cluster, arguments):
    assert run(*arguments) == [embedded_cluster.url, True, f"Bearer {embedded_cluster.token}", "Bearer rotated"]


def test_with_a_login_handler_a_configured_default_is_kept(run, embedded_cluster):
    setup = OWN_LOGIN.format(url=embedded_cluster.url, token=embedded_cluster.token)
    assert run("other", setup=setup) == ["http://127.0.0.1:2"]


AT_IMPORT = """
import kubernetes
kubernetes.config.load_kube_config()
pathlib.Path("at-import").write_text(kubernetes.client.CoreV1Api().api_client.configuration.host)
"""


@pytest.mark.full
def test_a_client_made_at_import_follows_the_kubeconfig_option(run, embedded_cluster, tmp_path, capfd):
    run("other", "--kubeconfig", str(embedded_cluster.kubeconfig), setup=AT_IMPORT)
    assert (tmp_path / "at-import").read_text().startswith(embedded_cluster.url)
    assert "other cluster" not in capfd.readouterr().err


@pytest.mark.full
def test_a_client_made_at_import_for_another_context_is_reported(run, capfd):
    run("other", "--context", "good", setup=AT_IMPORT)
    assert "library for 127.0.0.1:1, but the operator connects to 127.0.0.1:" in capfd.readouterr().err
