"""Test the errors, exit codes, endpoints and signal handling of `opkit run`."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import textwrap
import time

import pytest
import yaml

from opkit.testing import EmbeddedCluster
from tests.support.internals import free_port

HANDLERS = """
import logging
import opkit

@opkit.reconcile("example.com", "v1", "widgets")
async def reconcile(name, patch):
    logging.getLogger("authors.own").info("hello")
    patch.status["seen"] = True
"""

DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  names: {kind: Widget, plural: widgets, singular: widget, listKind: WidgetList}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: example.com/v1
kind: Widget
metadata: {name: w1, namespace: default}
spec: {n: 1}
"""


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    (tmp_path / "manifests.yaml").write_text(DEFINITION)
    return tmp_path


def command(folder, *arguments, kubeconfig=None):
    # Unbuffered output writes newlines separately, so another thread's log line could land in between.
    dropped = ("KUBECONFIG", "PYTHONUNBUFFERED")
    environment = {key: value for key, value in os.environ.items() if key not in dropped}
    environment["HOME"] = str(folder / "nobody")
    if kubeconfig is not None:
        environment["KUBECONFIG"] = str(kubeconfig)
    return {"args": [sys.executable, "-m", "opkit", *arguments], "env": environment, "cwd": folder}


def run(folder, *arguments, kubeconfig=None, timeout=60):
    return subprocess.run(
        **command(folder, *arguments, kubeconfig=kubeconfig), capture_output=True, text=True, timeout=timeout
    )


@contextlib.contextmanager
def started(folder, *arguments, kubeconfig=None):
    """Start opkit with its output in the file `output`, and kill it on exit if it is still running."""
    with open(folder / "output", "wb") as output:
        process = subprocess.Popen(
            **command(folder, *arguments, kubeconfig=kubeconfig), stdout=output, stderr=subprocess.STDOUT
        )
        try:
            yield process
        finally:
            if process.poll() is None:
                process.kill()
            process.wait(10)


def wait_for(folder, text, timeout=60):
    """Wait until the output contains `text`, and return all of it."""
    deadline = time.monotonic() + timeout
    while text not in (said := (folder / "output").read_text()):
        assert time.monotonic() < deadline, said
        time.sleep(0.05)
    return said


def kubeconfig_for(folder, server, token="wrong"):
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": server}}],
        "users": [{"name": "u", "user": {"token": token}}],
    }
    path = folder / "kubeconfig"
    path.write_text(yaml.safe_dump(config))
    return path


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        pytest.param(["nofile.py"], "no such file or folder: nofile.py", id="no-such-file"),
        pytest.param(
            ["handlers.py", "-A", "-n", "x"], "either --watch-namespace or --all-namespaces", id="both-scopes"
        ),
        pytest.param(["handlers.py", "-n", "team-*", "-n", "!*-test"], "'team-*,!*-test'", id="separate-exclusion"),
        pytest.param(["handlers.py", "--apply", "x"], "--apply only works with --embedded", id="apply-without"),
        pytest.param(["handlers.py", "--parallel", "0"], "0 is not in the range", id="no-parallel"),
        pytest.param(["handlers.py", "--trigger", ":0"], "--trigger needs --trigger-token FILE", id="no-token"),
        pytest.param(["handlers.py", "--liveness", ":0"], "--liveness needs a URL like http://", id="no-url"),
        pytest.param(["handlers.py", "--ui", "0.0.0.0:0"], "add --ui-token FILE", id="open-page"),
        pytest.param(["handlers.py", "--ui-name", "x"], "only work with --ui ADDRESS", id="no-page"),
        pytest.param(["handlers.py", "--ui-tls", "x"], "only work with --ui ADDRESS", id="tls-of-no-page"),
        pytest.param(
            ["handlers.py", "--queue", "mysql://x"],
            "mysql:// is not a supported queue: use postgresql://",
            id="no-queue",
        ),
        pytest.param(
            ["handlers.py", "--queue", "redis://x", "--until-idle"], "--queue cannot be combined", id="idle-queue"
        ),
        pytest.param(["handlers.py", "--no-such-flag"], "No such option", id="unknown-flag"),
    ],
)
@pytest.mark.full(keep=3)
def test_usage_errors_are_one_line_and_status_2(folder, arguments, expected):
    result = run(folder, "run", *arguments)
    assert result.returncode == 2
    assert expected in result.stderr
    assert len(result.stderr.strip().splitlines()) == 1
    assert "Traceback" not in result.stderr


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        pytest.param("import opkit\n\nimport nowhere_to_be_found\n", "handlers.py:3: ModuleNotFoundError", id="import"),
        pytest.param("def broken(:\n", "handlers.py:1: SyntaxError", id="syntax"),
        pytest.param("", "no handlers in handlers.py", id="no-handlers"),
    ],
)
@pytest.mark.full(keep=1)
def test_load_error_is_one_line_with_the_users_file_and_line(folder, source, expected):
    (folder / "handlers.py").write_text(source)
    result = run(folder, "run", "handlers.py")
    assert result.returncode == 1
    assert expected in result.stderr
    assert len(result.stderr.strip().splitlines()) == 1


def test_missing_credentials_suggest_setting_kubeconfig(folder):
    result = run(folder, "run", "handlers.py")
    assert result.returncode == 1
    assert "set KUBECONFIG to a kubeconfig file" in result.stderr
    assert len(result.stderr.strip().splitlines()) == 1


@pytest.mark.parametrize("content", [pytest.param(None, id="missing"), pytest.param("{not: [yaml", id="broken")])
@pytest.mark.full(keep=1)
def test_unreadable_kubeconfig_is_reported_with_its_path(folder, content):
    path = folder / "config"
    if content is not None:
        path.write_text(content)
    result = run(folder, "run", "handlers.py", kubeconfig=path)
    assert result.returncode == 1
    assert str(path) in result.stderr
    assert len(result.stderr.strip().splitlines()) == 1


def test_unreachable_server_is_logged_once_and_retried(folder):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
    config = kubeconfig_for(folder, f"http://127.0.0.1:{port}")
    with started(folder, "run", "handlers.py", kubeconfig=config) as process:
        wait_for(folder, "API discovery failed")
        time.sleep(3)
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0
    said = (folder / "output").read_text()
    assert said.count("API discovery failed") == 1
    assert "Traceback" not in said


def test_rejected_credentials_exit_with_status_1(folder, embedded_cluster):
    config = kubeconfig_for(folder, embedded_cluster.url)
    result = run(folder, "run", "handlers.py", "-q", kubeconfig=config)
    assert result.returncode == 1
    assert "rejected the credentials" in result.stderr
    assert str(config) in result.stderr
    assert len(result.stderr.strip().splitlines()) == 1


def test_embedded_until_idle_prints_a_summary(folder):
    result = run(folder, "run", "handlers.py", "--embedded", "--apply", "manifests.yaml", "--until-idle")
    assert result.returncode == 0, result.stderr
    lines = [line.split() for line in result.stdout.splitlines()]
    assert lines[0] == ["CONTROLLER", "OBJECT", "HANDLER", "RUNS", "LAST", "MESSAGE"]
    assert lines[1] == ["reconcile", "default/w1", "reconcile", "1", "success"]


TYPED = """
import opkit
from pydantic import BaseModel

class Spec(BaseModel):
    size: int

@opkit.resource("example.com", "v1", "widgets")
class Widget(opkit.Object):
    spec: Spec

@opkit.reconcile(Widget)
async def reconcile(widget: Widget):
    assert widget.spec.size == 1
"""


def test_embedded_server_installs_the_crd_of_a_typed_class(folder):
    (folder / "handlers.py").write_text(TYPED)
    (folder / "widget.yaml").write_text(DEFINITION.split("\n---\n")[1].replace("n: 1", "size: 1"))
    result = run(folder, "run", "handlers.py", "--embedded", "--apply", "widget.yaml", "--until-idle")
    assert result.returncode == 0, result.stderr
    assert "default/w1" in result.stdout


def test_until_idle_with_a_failure_has_status_1(folder):
    (folder / "handlers.py").write_text(
        HANDLERS.replace('patch.status["seen"] = True', 'raise opkit.PermanentError("never")')
    )
    result = run(folder, "run", "handlers.py", "--embedded", "--apply", "manifests.yaml", "--until-idle", "-q")
    assert result.returncode == 1
    assert "failure" in result.stdout
    assert "never" in result.stdout


def test_data_file_keeps_objects_between_runs(folder):
    arguments = ["run", "handlers.py", "--embedded", "--data", "state.json", "--until-idle"]
    first = run(folder, *arguments, "--apply", "manifests.yaml")
    second = run(folder, *arguments)
    assert (first.returncode, second.returncode) == (0, 0)
    assert "default/w1" in second.stdout


@pytest.mark.parametrize(
    ("log_format", "check"),
    [
        pytest.param("plain", lambda line: line == "Widget [default/w1] reconcile: hello", id="plain"),
        pytest.param("full", lambda line: line.endswith("] Widget [default/w1] reconcile: hello"), id="full"),
    ],
)
@pytest.mark.full(keep=1)
def test_log_formats_name_object_and_controller(folder, log_format, check):
    """This also applies to the user's own loggers."""
    result = run(
        folder,
        "run",
        "handlers.py",
        "--embedded",
        "--apply",
        "manifests.yaml",
        "--until-idle",
        "--log-format",
        log_format,
    )
    line = next(line for line in result.stderr.splitlines() if "hello" in line)
    assert check(line)


def test_json_logs_have_kopfs_keys(folder):
    result = run(
        folder,
        "run",
        "handlers.py",
        "--embedded",
        "--apply",
        "manifests.yaml",
        "--until-idle",
        "--log-format",
        "json",
        "--log-refkey",
        "k8s",
    )
    records = [json.loads(line) for line in result.stderr.splitlines() if line.startswith("{")]
    record = next(record for record in records if record["message"] == "hello")
    assert record["severity"] == "info"
    assert record["controller"] == "reconcile"
    assert record["k8s"]["name"] == "w1"
    assert record["k8s"]["kind"] == "Widget"
    assert "timestamp" in record


SLOW = textwrap.dedent(
    """
    import asyncio, time
    import opkit

    @opkit.startup()
    def start(settings):
        settings.shutdown.grace = {grace}

    @opkit.shutdown()
    def stop():
        print("shut down", flush=True)

    @opkit.reconcile("example.com", "v1", "widgets")
    {handler}
    """
)


@pytest.mark.parametrize(
    ("grace", "handler", "expected"),
    [
        pytest.param(
            10,
            "async def reconcile(name):\n    print('in', flush=True)\n    await asyncio.sleep(1)\n"
            "    print('finished', flush=True)",
            ["finished", "shut down"],
            id="finishes-within-the-grace",
        ),
        pytest.param(
            0.5,
            "async def reconcile(name):\n    print('in', flush=True)\n    await asyncio.sleep(60)",
            ["reconcile on default/w1 did not end within 0.5 s", "shut down"],
            id="is-cancelled",
        ),
        pytest.param(
            0.5,
            "def reconcile(name):\n    print('in', flush=True)\n    time.sleep(60)",
            ["did not end within 0.5 s", "is still running in a thread", "shut down"],
            id="a-stuck-thread-is-left-behind",
        ),
        pytest.param(
            10,
            "def reconcile(stopping):\n    print('in', flush=True)\n    stopping.wait(60)\n"
            "    print('saw it', flush=True)",
            ["saw it", "shut down"],
            id="a-thread-sees-stopping",
        ),
    ],
)
@pytest.mark.full(keep=2)
def test_first_signal_shuts_down_gracefully(folder, grace, handler, expected):
    """Handlers get the grace period, unfinished ones are logged, and the shutdown handler runs."""
    (folder / "handlers.py").write_text(SLOW.format(grace=grace, handler=handler))
    with started(folder, "run", "handlers.py", "--embedded", "--apply", "manifests.yaml") as process:
        wait_for(folder, "in\n")
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0
    said = (folder / "output").read_text()
    for text in expected:
        assert text in said


def test_second_signal_exits_without_running_shutdown_handlers(folder):
    handler = "async def reconcile(name):\n    print('in', flush=True)\n    await asyncio.sleep(60)"
    (folder / "handlers.py").write_text(SLOW.format(grace=60, handler=handler))
    with started(folder, "run", "handlers.py", "--embedded", "--apply", "manifests.yaml") as process:
        wait_for(folder, "in\n")
        process.send_signal(signal.SIGINT)
        wait_for(folder, "Stopping on SIGINT")
        process.send_signal(signal.SIGINT)
        assert process.wait(10) == 128 + signal.SIGINT
    assert "shut down" not in (folder / "output").read_text()


def test_failing_startup_handler_exits_with_status_1(folder):
    (folder / "handlers.py").write_text(HANDLERS + "\n@opkit.startup()\ndef start():\n    raise ValueError('no')\n")
    result = run(folder, "run", "handlers.py", "--embedded", "-q")
    assert result.returncode == 1
    assert "the startup handler start" in result.stderr
    assert "ValueError: no" in result.stderr
    assert "Traceback" not in result.stderr


# Run code while the API client is imported, which is slow with a cold disk cache.
LOADING = """
import os, signal, sys
from opkit._cli import main
from opkit._endpoints.server.lag import meter

class Loading:
    def find_spec(self, name, path=None, target=None):
        if name == "opkit._client.remote":
            {does}

sys.meta_path.insert(0, Loading())
main()
"""


def loading(folder, does):
    arguments = [
        "run",
        "handlers.py",
        "--embedded",
        "--apply",
        "manifests.yaml",
        "--until-idle",
        "-L",
        "http://:0/healthz",
    ]
    options = {**command(folder), "args": [sys.executable, "-c", LOADING.format(does=does), *arguments]}
    return subprocess.run(**options, capture_output=True, text=True, timeout=60)


@pytest.mark.full
def test_listeners_open_after_the_client_is_imported(folder):
    """A probe during the import would see event loop lag and report the operator as unhealthy."""
    result = loading(folder, 'print("listeners are open:", meter.is_running, file=sys.stderr)')
    assert result.returncode == 0
    assert "listeners are open: False" in result.stderr and "listeners are open: True" not in result.stderr


@pytest.mark.full
def test_signal_during_an_import_is_handled(folder):
    """PID 1 of a container ignores signals that it has no handler for."""
    result = loading(folder, "os.kill(os.getpid(), signal.SIGTERM)")
    assert "Stopping on SIGTERM" in result.stderr
    assert result.returncode == 0


def test_liveness_and_authenticated_triggers_are_served(folder):
    import urllib.error
    import urllib.request

    (folder / "token").write_text("secret\n")
    health, triggers = free_port(), free_port()
    arguments = [
        "run",
        "handlers.py",
        "--embedded",
        "--apply",
        "manifests.yaml",
        "--log-format",
        "plain",
        "--liveness",
        f"http://127.0.0.1:{health}/healthz",
        "--trigger",
        f":{triggers}",
        "--trigger-token",
        "token",
    ]

    def post(path, token):
        request = urllib.request.Request(
            f"http://127.0.0.1:{triggers}{path}", method="POST", headers={"Authorization": f"Bearer {token}"}
        )
        try:
            with urllib.request.urlopen(request) as answer:
                return answer.status
        except urllib.error.HTTPError as error:
            error.close()
            return error.code

    with started(folder, *arguments) as process:
        wait_for(folder, "hello")
        with urllib.request.urlopen(f"http://127.0.0.1:{health}/healthz") as answer:
            body = json.load(answer)
        assert body["ok"] is True
        assert "stream of widgets.v1.example.com" in body["checks"]
        assert post("/reconcile/widgets/default/w1", "wrong") == 401
        assert post("/reconcile/widgets/default/nobody", "secret") == 404
        assert post("/reconcile/widgets/default/w1", "secret") == 202
        wait_for(folder, "(MANUAL)")
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0


def test_endpoints_share_a_port_and_stay_open_during_shutdown(folder):
    import urllib.error
    import urllib.request

    (folder / "token").write_text("secret\n")
    slow = HANDLERS.replace("def reconcile(name, patch):", "def reconcile(name, patch):\n    import asyncio") + (
        "    await asyncio.sleep(1.5)\n"
    )
    (folder / "handlers.py").write_text(slow)
    port = free_port()
    arguments = [
        "run",
        "handlers.py",
        "--embedded",
        "--apply",
        "manifests.yaml",
        "--liveness",
        f"http://:{port}/live",
        "--trigger",
        f":{port}",
        "--trigger-token",
        "token",
    ]

    def fetch(path):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}") as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            with error:
                return error.code, json.load(error) if error.code == 503 else None

    with started(folder, *arguments) as process:
        assert f"Serving probes and triggers at 127.0.0.1:{port}." in wait_for(folder, "hello")
        assert fetch("/live")[0] == 200
        assert fetch("/readyz") == (200, {"ready": True, "phase": "ready", "reason": "caches synced"})
        assert fetch("/reconcile/widgets/default/w1")[0] == 405
        process.send_signal(signal.SIGTERM)
        wait_for(folder, "signal")
        assert fetch("/readyz") == (503, {"ready": False, "phase": "stopping", "reason": "shutting down"})
        assert process.wait(20) == 0


def test_status_and_explain_find_a_local_operator(folder, monkeypatch):
    """No option is needed unless several operators are running."""
    for name in ("XDG_RUNTIME_DIR", "TMPDIR"):
        monkeypatch.setenv(name, str(folder))
    arguments = ["run", "handlers.py", "--embedded", "--apply", "manifests.yaml"]
    with started(folder, *arguments) as process:
        wait_for(folder, "succeeded")
        status = run(folder, "status")
        assert status.returncode == 0 and "handlers.py, process" in status.stdout and " is ready" in status.stdout
        explained = run(folder, "explain", "widgets", "w1")
        assert explained.returncode == 0 and "Object first seen: reconcile queued" in explained.stdout
        assert run(folder, "explain", "widgets", "nobody").returncode == 3
        with started(folder, *arguments) as other:
            wait_for(folder, "succeeded")
            several = run(folder, "status")
            assert several.returncode == 2
            assert f"{process.pid} (handlers.py)" in several.stderr and f"{other.pid} (handlers.py)" in several.stderr
            assert f"process {other.pid}" in run(folder, "status", "--pid", str(other.pid)).stdout
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0
    assert run(folder, "status").returncode == 1
    assert not list(folder.glob("opkit-*/*.sock"))


@pytest.mark.full
def test_status_works_beside_files_with_the_names_of_standard_modules(folder, monkeypatch):
    for name in ("XDG_RUNTIME_DIR", "TMPDIR"):
        monkeypatch.setenv(name, str(folder))
    project = folder / "project"
    project.mkdir()
    (project / "handlers.py").write_text(f"from html import OWN\n{(folder / 'handlers.py').read_text()}")
    for name in ("html", "argparse"):
        (project / f"{name}.py").write_text("OWN = 1")
    with (
        EmbeddedCluster([folder / "manifests.yaml"]) as cluster,
        started(folder, "run", "project/handlers.py", "--kubeconfig", str(cluster.kubeconfig)),
    ):
        wait_for(folder, "succeeded")
        status = run(folder, "status")
        assert status.returncode == 0 and " is ready" in status.stdout, status.stderr


HANGING = {
    "asyncs-thread": "@opkit.reconcile('v1', 'namespaces')\nasync def go():\n    print('in', flush=True)\n"
    "    await asyncio.to_thread(time.sleep, 60)\n",
    "own-thread": "@opkit.reconcile('v1', 'namespaces')\nasync def go():\n    print('in', flush=True)\n"
    "    threading.Thread(target=time.sleep, args=(60,)).start()\n",
    "poll": "@opkit.poll(of=('v1', 'namespaces'), interval=60)\ndef observe():\n"
    "    print('in', flush=True)\n    time.sleep(60)\n",
    "startup": "@opkit.startup()\ndef begin():\n    print('in', flush=True)\n    time.sleep(60)\n",
    "retried-startup": "@opkit.startup()\ndef begin():\n    print('in', flush=True)\n"
    "    raise opkit.TemporaryError('not yet', delay=0.1)\n",
    "shutdown": "@opkit.reconcile('v1', 'namespaces')\nasync def go():\n    print('in', flush=True)\n"
    "@opkit.shutdown()\ndef end():\n    time.sleep(60)\n",
    "login": "@opkit.login()\ndef enter(**_):\n    print('in', flush=True)\n    time.sleep(60)\n",
}


@pytest.mark.parametrize("what", HANGING)
@pytest.mark.full(keep=1)
def test_hanging_user_code_does_not_prevent_exit(folder, what):
    head = "import asyncio, threading, time\nimport opkit\n@opkit.startup()\ndef configure(settings):\n"
    code = f"{head}    settings.shutdown.grace = 1\n{HANGING[what]}"
    if "opkit.reconcile" not in code:
        code += "@opkit.reconcile('v1', 'namespaces')\nasync def go(): ...\n"
    (folder / "handlers.py").write_text(code)
    options = [] if what == "login" else ["--embedded"]  # --embedded skips login handlers
    with started(folder, "run", "handlers.py", *options) as process:
        wait_for(folder, "in\n")
        process.send_signal(signal.SIGTERM)
        assert process.wait(30) == 0
