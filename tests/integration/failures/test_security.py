"""Test secret redaction, listener defaults, file permissions and input validation."""

import asyncio
import inspect
import json
import logging
import os
import re
import stat
import sys
import tempfile
import traceback
import types
from pathlib import Path

import aiohttp.web
import kopf
import pytest

import opkit
from opkit import Resource
from opkit._apiserver.embedded.state import StateSaver
from opkit._apiserver.http.server import ApiServer
from opkit._client.auth import kubeconfig
from opkit._client.injected import clients
from opkit._endpoints import health
from opkit._endpoints.server.address import Address, parse_address, parse_url
from opkit._endpoints.server.listeners import group_by_address, opened
from opkit._endpoints.server.routes import HttpEndpoint
from opkit._registry.loader import load
from opkit.testing import FakeEventInjector, KubeServer
from tests.support.internals import ClusterStore, free_port

PACKAGE = Path(opkit.__file__).parent
TOKEN = "t0ken-that-nobody-may-see"
SECRET = "c2VjcmV0LXRoYXQtbm9ib2R5LW1heS1zZWU="
OTHER = "b3RoZXItc2VjcmV0LW5vLW9uZS1tYXktc2Vl"


class Everything(logging.Handler):
    """Record every log line with its traceback and extra fields."""

    def __init__(self):
        super().__init__(logging.NOTSET)
        self.lines = []

    def emit(self, record):
        trace = "".join(traceback.format_exception(*record.exc_info)) if record.exc_info else ""
        self.lines.append(f"{record.name} {record.getMessage()} {record.__dict__} {trace}")


@pytest.fixture
def everything():
    """Capture all loggers at debug level, including those that do not propagate."""
    handler = Everything()
    ours = ("opkit", "kopf", "aiohttp", "asyncio")
    names = [name for name in logging.root.manager.loggerDict if name.split(".")[0] in ours]
    loggers = [logging.getLogger(), *map(logging.getLogger, names)]
    before = [(one, one.level) for one in loggers]
    silent = [one for one in loggers if not one.propagate or one is logging.getLogger()]
    for one in loggers:
        one.setLevel(logging.DEBUG)
    for one in silent:
        one.addHandler(handler)
    yield handler.lines
    for one in silent:
        one.removeHandler(handler)
    for one, level in before:
        one.setLevel(level)


def assert_nowhere(lines, *secrets):
    leaks = [line for line in lines if any(secret in line for secret in secrets)]
    assert lines and leaks == []


def secrets_operator():
    """Return an operator for Secrets that succeeds, fails, writes, gets API errors and cleans up."""
    registry = opkit.Registry()

    @opkit.reconcile("v1", "secrets", registry=registry, label_selector="handled=yes", on_update=lambda new, old: 1 / 0)
    async def reconcile(body, patch, name, cluster, namespace, logger, attempt):
        patch["data"] = {"other": OTHER}
        logger.info("attempt %d", attempt)
        if name == "failing" and attempt < 3:
            raise ValueError("it does not work")
        if name == "copied" and attempt == 1:
            copy = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "copy"}, "data": body["data"]}
            await cluster.create(copy)
            await cluster.create(copy)  # raises AlreadyExists

    @opkit.finalizer("v1", "secrets", name="example.com/cleanup", registry=registry)
    def cleanup(body, attempt):
        if attempt == 1:
            raise opkit.TemporaryError("not yet", delay=1)

    @opkit.delete("v1", "secrets", registry=registry)
    async def delete(body):
        raise RuntimeError("nothing depends on this")

    return registry


def test_secret_data_is_never_logged(everything):
    with FakeEventInjector(secrets_operator()) as op:
        secrets = [
            op.add("secrets", name, labels={"handled": "yes"}, data={"key": SECRET})
            for name in ("plain", "failing", "copied", "odd")
        ]
        op.fail("patch", "secrets").times(3, status=422)
        op.fail("patch", "secrets").times(2, status=409)
        op.settle()
        op.watch("secrets").error(500)
        for secret in secrets:
            op.modify(secret, {"data": {"key": OTHER}})
        op.settle()
        explained = json.dumps([op.explain(secret) for secret in secrets], default=str)
        op.lose_leadership()
        op.gain_leadership()
        for secret in secrets:
            op.delete(secret)
        op.settle()
        assert not any(map(op.exists, secrets))
    for said in ("ZeroDivisionError", "it does not work", "AlreadyExists", "nothing depends on this", "not yet"):
        assert any(said in line for line in everything), said
    assert_nowhere([*everything, explained], SECRET, OTHER)


@pytest.mark.rule("1.12")
def test_invalid_secret_is_logged_without_its_data(everything):
    registry = secrets_operator()
    with FakeEventInjector(registry) as op:
        op.add("secrets", "plain", labels={"handled": "yes"}, data={"key": SECRET})
        op.settle()
        broken = {"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "default"}, "data": {"key": SECRET}}
        op.inject("MODIFIED", broken)
        op.settle()
    assert any("Skipping an invalid object" in line for line in everything)
    assert_nowhere(everything, SECRET)


@pytest.mark.rule("21.1")
def test_credentials_are_not_logged_on_connection_failures(everything, tmp_path, monkeypatch):

    async def main():
        asyncio.get_running_loop().set_debug(True)
        with FakeEventInjector(secrets_operator()) as op:
            op.add("secrets", "plain", labels={"handled": "yes"}, data={"key": SECRET})
            store = op.store
        server = ApiServer(store, token=TOKEN)
        await server.start()
        monkeypatch.setenv("KUBECONFIG", str(server.kubeconfig(tmp_path / "kubeconfig")))
        operator = opkit.Operator(registry=secrets_operator())
        running = asyncio.create_task(operator.run())
        async with asyncio.timeout(30):
            while not (operator.is_ready and not operator.statistics().running):  # noqa: ASYNC110  no event to await
                await asyncio.sleep(0.02)
        server.faults.fail("list").times(2, status=401)
        server.faults.watch().error(500)
        await asyncio.sleep(0.5)
        await server.stop()
        await asyncio.sleep(0.5)
        operator.stop()
        await asyncio.wait_for(running, 20)

    asyncio.run(main())
    assert_nowhere(everything, TOKEN, SECRET, OTHER)


@pytest.mark.rule("21.1")
def test_a_failure_of_the_embedded_server_does_not_log_its_token(everything):
    """kubectl sends the token as part of the path."""

    async def main():
        with FakeEventInjector(secrets_operator()) as op:
            store = op.store
        async with ApiServer(store, token=TOKEN) as server, aiohttp.ClientSession() as session:
            server._requests.respond = None  # simulate a bug
            async with session.get(f"{server.url}/{TOKEN}/api/v1/secrets") as answer:
                assert answer.status == 500

    asyncio.run(main())
    assert any("failed in the embedded API server" in line for line in everything)
    assert_nowhere(everything, TOKEN)


@pytest.mark.rule("21.1")
@pytest.mark.parametrize(
    "server",
    [f"http://127.0.0.1:1/{TOKEN}", f"https://user:{TOKEN}@api:6443", f"https://api/?token={TOKEN}"],
    ids=["path", "userinfo", "query"],
)
def test_credentials_repr_shows_only_the_server(server):
    """The embedded server's token is part of its URL."""
    found = kubeconfig.Credentials(
        server=server, token=TOKEN, password=TOKEN, key_data=TOKEN, proxy_url=f"http://u:{TOKEN}@p"
    )
    shown = f"{found!r} {found}"
    assert TOKEN not in shown and ("127.0.0.1:1" in shown or "api" in shown)


@pytest.mark.rule("21.1")
def test_rejected_login_does_not_expose_the_token(everything):

    async def main():
        with FakeEventInjector(secrets_operator()) as op:
            store = op.store
        async with ApiServer(store) as server:
            registry = secrets_operator()

            @opkit.login(registry=registry)
            def login(**_):
                return kopf.ConnectionInfo(server=server.url, token=TOKEN, password=None)

            with pytest.raises(opkit.ApiError) as failure:
                await asyncio.wait_for(opkit.Operator(registry=registry).run(), 20)
            return "".join(traceback.format_exception(failure.value))

    trace = asyncio.run(main())
    assert "401" in trace
    assert_nowhere([*everything, trace], TOKEN)


# Listeners.


def test_listeners_default_to_loopback():
    assert inspect.signature(ApiServer).parameters["host"].default == "127.0.0.1"
    assert parse_address(":8090", "--trigger").host == parse_address("8090", "--trigger").host == "127.0.0.1"
    assert parse_address("0.0.0.0:8090", "--trigger").host == "0.0.0.0"
    assert parse_url("http://:0/healthz", "--liveness", "")[0].host == "127.0.0.1"


@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0"])
def test_listener_binds_only_the_configured_host(monkeypatch, host):
    hosts = []

    class Site(aiohttp.web.TCPSite):
        def __init__(self, runner, host, port, **options):
            hosts.append(host)
            super().__init__(runner, "127.0.0.1", port, **options)

    monkeypatch.setattr(aiohttp.web, "TCPSite", Site)

    async def main():
        group = health.route_group(opkit.Operator(registry=secrets_operator()))
        async with opened(group_by_address([HttpEndpoint("--liveness", Address(host, 0), group)])):
            pass

    asyncio.run(main())
    assert hosts == [host]


def test_test_servers_and_free_ports_bind_only_loopback():
    source = "".join(inspect.getsource(sys.modules[one.__module__]) for one in (KubeServer, free_port))
    opening = re.compile(r"\.bind\(|create_server\(|bind-address|listen-")
    listening = [line for line in source.splitlines() if opening.search(line)]
    assert listening and all("127.0.0.1" in line or "url" in line.lower() for line in listening)


# Files.


def mode(path):
    return stat.S_IMODE(os.stat(path).st_mode)


@pytest.fixture
def open_umask():
    before = os.umask(0)
    yield
    os.umask(before)


@pytest.mark.rule("21.3")
def test_a_kubeconfig_is_readable_by_its_owner_only(tmp_path, open_umask):
    """This also applies if a world-readable file already exists."""
    path = tmp_path / "kubeconfig"
    path.write_text("")
    path.chmod(0o666)
    with FakeEventInjector(secrets_operator()) as op:
        ApiServer(op.store).kubeconfig(path)
    assert mode(path) == 0o600


@pytest.mark.rule("21.3")
def test_state_file_is_readable_by_its_owner_only(tmp_path, open_umask):
    """It contains the embedded server's Secrets."""
    path = tmp_path / "state"

    async def main(store):
        async with StateSaver(store, path):
            pass

    with FakeEventInjector(secrets_operator()) as op:
        op.add("secrets", "plain", data={"key": SECRET})
        assert isinstance(op.store, ClusterStore)
        asyncio.run(main(op.store))
    assert path.stat().st_size > 0
    assert mode(path) == 0o600


@pytest.mark.rule("21.3")
def test_key_files_for_other_clients_are_readable_by_their_owner_only(open_umask, monkeypatch, write_pair, tmp_path):
    """pykube and kubernetes need certificates and keys as files."""
    written = []
    real = tempfile.mkstemp

    def mkstemp(*args, **options):
        handle, name = real(*args, **options)
        written.append(name)
        return handle, name

    monkeypatch.setattr(tempfile, "mkstemp", mkstemp)
    certificate, key = write_pair(tmp_path), (tmp_path / "tls.key").read_text()
    info = kopf.ConnectionInfo(server="https://127.0.0.1:1", certificate_data=certificate, private_key_data=key)
    clients.make_client("kubernetes", types.SimpleNamespace(current=lambda: info))
    assert len(written) == 2
    assert all(mode(name) == 0o600 for name in written if os.path.exists(name))


def test_loading_adds_only_the_handlers_folder_to_sys_path(tmp_path):
    (tmp_path / "inner").mkdir()
    file = tmp_path / "inner" / "secure_handlers.py"
    file.write_text("import opkit\n@opkit.reconcile('v1', 'pods')\ndef reconcile(): ...\n")
    before = list(sys.path)
    try:
        load([file])
        assert [entry for entry in sys.path if entry not in before] == [str(file.parent)]
    finally:
        sys.path[:] = before


def test_yaml_is_loaded_safely_everywhere():
    """Only PyYAML's safe loaders and opkit's subclass of them are allowed."""
    safe = {"json_yaml.py": "Loader=_Loader", "kubeconfig_fields.py": "Loader=safe_loader"}
    found = []
    for path in PACKAGE.rglob("*.py"):
        for line in path.read_text().splitlines():
            if re.search(
                r"yaml\.(load|load_all|full_load|unsafe_load|full_load_all|unsafe_load_all|parse|compose|scan)\(", line
            ):
                found.append((path.name, line.strip()))
            assert not re.search(r"\b(FullLoader|UnsafeLoader|yaml\.Loader|CLoader)\b", line), line
    ours = [one for one in found if "json_yaml." not in one[1]]
    assert ours and all(name in safe and safe[name] in line for name, line in ours)


def test_package_has_no_unexpected_eval_exec_pickle_or_shell():
    """
    The exceptions are safe: string annotations are user code, the cache decodes only what it has encoded, and the
    injector's check of process pools never unpickles.
    """
    unsafe = r"(?<![\w.])(eval|exec)\(|\bpickle\b|\bmarshal\b|shell=True|os\.system\("
    found = {path.name for path in PACKAGE.rglob("*.py") if re.search(unsafe, path.read_text())}
    assert found == {"signature.py", "bodies.py", "process_pools.py"}
    assert not re.search(r"\bloads?\b|Unpickler", (PACKAGE / "testing/_real_io/process_pools.py").read_text())


# Names that come from objects.

ELSEWHERE = ["", None, ".", "..", "../../kube-system/secrets/admin", "a/b", "a%2Fb"]


@pytest.mark.parametrize("name", ELSEWHERE, ids=repr)
@pytest.mark.parametrize("verb", ["get", "delete", "patch", "patch_status"])
def test_empty_or_path_traversing_name_is_rejected(event_injector, verb, name):
    """`cluster.delete("secrets", spec["secretName"])` with an empty name must not delete all Secrets."""
    registry = opkit.Registry()
    raised = []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(cluster):
        calls = {
            "get": lambda: cluster.get("secrets", name),
            "delete": lambda: cluster.delete("secrets", name),
            "patch": lambda: cluster.patch("secrets", name, None, {"data": {}}),
            "patch_status": lambda: cluster.patch_status("secrets", name, None, {"x": 1}),
        }
        try:
            await calls[verb]()
        except ValueError as error:
            raised.append(str(error))

    op = event_injector(registry)
    op.add("secrets", "one", data={"key": SECRET})
    op.add("configmaps", "any")
    op.settle()
    assert raised == [f"{name!r} can't be the name of an object"]
    assert op.exists("secrets", "one")


@pytest.mark.parametrize("namespace", ["", "..", "kube-system/secrets"], ids=repr)
def test_empty_or_path_traversing_namespace_is_rejected(event_injector, namespace):
    registry = opkit.Registry()
    raised = []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(cluster):
        try:
            await cluster.get("secrets", "one", namespace)
        except ValueError as error:
            raised.append(str(error))

    op = event_injector(registry)
    op.add("configmaps", "any")
    op.settle()
    assert raised == [f"{namespace!r} can't be the namespace of an object"]


def test_special_characters_in_names_are_quoted_in_paths():
    """Role names contain colons, and a question mark would start a query."""
    roles = Resource("rbac.authorization.k8s.io", "v1", "clusterroles", kind="ClusterRole", namespaced=False)
    assert roles.path(None, "system:node").endswith("/clusterroles/system:node")
    assert roles.path(None, "a?b#c d").endswith("/clusterroles/a%3Fb%23c%20d")
    for name in [name for name in ELSEWHERE if name is not None]:
        with pytest.raises(ValueError, match="can't be the name of an object"):
            roles.path(None, name)
