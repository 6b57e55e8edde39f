"""Test that `opkit dev` reloads the operator on file changes and keeps the server running."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest
import yaml

from opkit.testing import EmbeddedCluster
from tests.support.client import Api, eventually
from tests.support.internals import permissive_crd

HANDLERS = """
from pydantic import BaseModel
import opkit
from words import HELLO

class Spec(BaseModel):
    name: str

class Status(BaseModel):
    text: str

@opkit.resource("example.com", "v1", "greetings")
class Greeting(opkit.Object):
    spec: Spec
    status: Status | None = None

@opkit.reconcile(Greeting)
def greet(spec: Spec, patch):
    patch.status = Status(text=f"{HELLO} {spec.name}")
"""

SAMPLE = """
apiVersion: example.com/v1
kind: Greeting
metadata: {name: first}
spec: {name: you}
"""

CONFIG_MAPS = """
import opkit
@opkit.reconcile("v1", "configmaps")
def reconcile(name, logger):
    logger.info("works on %s", name)
"""


class Developing:
    """Run `opkit dev` in a folder, and capture its output."""

    def __init__(self, folder, *arguments, **environment):
        self.folder = folder
        self.output = folder / "output.txt"
        with self.output.open("wb") as output:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "opkit", "dev", *arguments],
                cwd=folder,
                env={**os.environ, **environment},
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    def said(self, text, times=1):
        """Wait until the output contains `text` this many times, and return all of it."""

        def check():
            assert self.process.poll() is None or text in self.output.read_text(), self.output.read_text()
            return self.output.read_text().count(text) >= times and self.output.read_text()

        return eventually(check, 60)

    def versions(self):
        """Return the PIDs of the operator processes."""
        found = subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True, text=True, check=False)
        return [int(pid) for pid in found.stdout.split()]

    def close(self):
        for pid in [*self.versions(), self.process.pid]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.process.wait(10)


@pytest.fixture
def develop(tmp_path):
    """Return a function that writes files and starts `opkit dev` on them."""
    with contextlib.ExitStack() as stack:

        def develop(files, *arguments, **environment):
            for name, text in files.items():
                (tmp_path / name).write_text(text)
            started = Developing(tmp_path, *arguments, **environment)
            stack.callback(started.close)
            return started

        yield develop


class Greeting:
    """Read and update the sample object through the API."""

    PATH = "/apis/example.com/v1/namespaces/default/greetings/first"

    def __init__(self, kubeconfig):
        config = yaml.safe_load(Path(kubeconfig).read_text())
        self._api = Api(config["clusters"][0]["cluster"]["server"], config["users"][0]["user"]["token"])

    def says(self, text):

        def has_text():
            # Until the CRD is served, the response is a 404 in plain text.
            response = self._api.get(self.PATH)
            return response.status == 200 and (response.body.get("status") or {}).get("text") == text

        eventually(has_text, 60)

    def rename(self, name):
        self._api.patch(self.PATH, {"spec": {"name": name}}).ok(200)

    def close(self):
        self._api.close()


def test_edits_are_reloaded_and_objects_are_kept(develop):
    """An edit that fails to load leaves the previous version running."""
    project = develop({"handlers.py": HANDLERS, "words.py": "HELLO = 'Hello'", "sample.yaml": SAMPLE})
    kubeconfig = re.search(r"KUBECONFIG=(\S+)", project.said("KUBECONFIG="))[1]
    page = re.search(r"Web UI: (http://127\.0\.0\.1:\d+/)", project.said("Web UI: http"))[1]
    with contextlib.closing(Greeting(kubeconfig)) as greeting:
        greeting.says("Hello you")
        (project.folder / "words.py").write_text("HELLO = ")
        assert "words.py:1: SyntaxError" in project.said("The previous version of the operator keeps running.")
        greeting.rename("them")
        greeting.says("Hello them")
        assert b"<title>" in urllib.request.urlopen(page, timeout=10).read()
        # The new CRD defaults the title of existing objects.
        titled = HANDLERS.replace("name: str", 'name: str\n    title: str = "dear"').replace(
            "{HELLO}", "{HELLO} {spec.title}"
        )
        (project.folder / "handlers.py").write_text(titled)
        (project.folder / "words.py").write_text("HELLO = 'Good day'")
        greeting.says("Good day dear them")
        (version,) = project.versions()
        (project.folder / "sample.yaml").write_text(SAMPLE.replace("you", "all"))
        greeting.says("Good day dear all")
        (project.folder / "sample.yaml").write_text(SAMPLE.replace("you", "3"))
        project.said("spec.name: expected string, got numeric")
        assert project.versions() == [version]
    project.process.send_signal(signal.SIGINT)
    assert project.process.wait(30) == 0
    assert "Traceback" not in project.output.read_text()


def test_cluster_mode_recovers_from_a_load_error_and_leaves_no_orphan(develop):
    with EmbeddedCluster() as cluster:
        project = develop(
            {"mine.py": "raise OSError('not today')"}, "mine.py", "--cluster", KUBECONFIG=str(cluster.kubeconfig)
        )
        assert "mine.py:1: OSError: not today" in project.said("Waiting for a file change.")
        (project.folder / "mine.py").write_text(CONFIG_MAPS)
        project.said("Caches synced")
        (version,) = project.versions()
        project.process.kill()
        project.process.wait(10)
        eventually(lambda: not Path(f"/proc/{version}").exists(), 30)


@pytest.mark.parametrize(
    ("arguments", "expected_text"),
    [
        (["--until-idle"], "--until-idle is not supported by `opkit dev`"),
        (["--kubeconfig", "x"], "need --cluster"),
        (["--cluster", "--apply", "x"], "cannot be combined with --cluster"),
        (["--no-such-flag"], "No such option"),
    ],
)
def test_usage_errors_are_one_line_and_status_2(opkit_command, arguments, expected_text):
    result = opkit_command("dev", *arguments)
    assert (result.exit_code, len(result.stderr.splitlines())) == (2, 1)
    assert expected_text in result.stderr


@pytest.mark.full
def test_missing_handler_file_exits_with_status_2(develop):
    """Editing a file cannot fix the command line, so `opkit dev` does not wait."""
    project = develop({}, "nowhere.py")
    assert project.process.wait(60) == 2
    assert "no such file or folder: nowhere.py" in project.output.read_text()


@pytest.mark.full
def test_a_reload_creates_a_module_level_metric_again(develop):
    metric = "import prometheus_client\nRUNS = prometheus_client.Counter('greetings', 'Runs.')\n"
    project = develop({"handlers.py": metric + HANDLERS, "words.py": "HELLO = 'Hello'", "sample.yaml": SAMPLE})
    kubeconfig = re.search(r"KUBECONFIG=(\S+)", project.said("KUBECONFIG="))[1]
    with contextlib.closing(Greeting(kubeconfig)) as greeting:
        greeting.says("Hello you")
        (project.folder / "words.py").write_text("HELLO = 'Good day'")
        greeting.says("Good day you")


def test_a_lazily_imported_module_is_reloaded(develop):
    handlers = HANDLERS.replace("from words", "lazy from words")
    project = develop({"handlers.py": handlers, "words.py": "HELLO = 'Hello'", "sample.yaml": SAMPLE})
    kubeconfig = re.search(r"KUBECONFIG=(\S+)", project.said("KUBECONFIG="))[1]
    with contextlib.closing(Greeting(kubeconfig)) as greeting:
        greeting.says("Hello you")
        (project.folder / "words.py").write_text("HELLO = 'Good day'")
        greeting.says("Good day you")


KOPF_CRD = yaml.safe_dump(permissive_crd("greetings", "Greeting", "example.com"))

CONFIG_MAP = "{apiVersion: v1, kind: ConfigMap, metadata: {name: plain}}"

KOPF = """
import kopf
from words import HELLO

@kopf.on.resume("greetings")
@kopf.on.create("greetings")
def greet(spec, logger, **_):
    logger.info("%s %s", HELLO, spec["name"])
"""


@pytest.mark.parametrize("other", ["", CONFIG_MAPS], ids=["kopf-only", "mixed"])
@pytest.mark.full(keep=1)
def test_kopf_handlers_are_reloaded(develop, tmp_path, other):
    (tmp_path / "config/crds").mkdir(parents=True)
    files = {"words.py": "HELLO = 'Hello'", "config/crds/greetings.yaml": KOPF_CRD, "sample.yaml": SAMPLE}
    dev = develop({"handlers.py": KOPF + other, **files})
    dev.said("Hello you")
    (tmp_path / "words.py").write_text("HELLO = 'Good day'")
    assert dev.said("Good day you").count("Hello you") == 1


@pytest.mark.full
def test_kopf_handlers_see_a_crd_that_is_added_later(develop, tmp_path):
    (tmp_path / "manifests").mkdir()
    files = {"handlers.py": KOPF, "words.py": "HELLO = 'Hello'", "manifests/a.yaml": CONFIG_MAP}
    dev = develop(files, "--apply", "manifests")
    dev.said("Unresolved resources")
    (tmp_path / "manifests/b.yaml").write_text(f"{KOPF_CRD}---{SAMPLE}")
    assert dev.said("Hello you").count("Hosting 2 kopf handlers") == 1


def test_kopf_handlers_can_be_ignored(develop):
    files = {"handlers.py": KOPF + CONFIG_MAPS, "words.py": "HELLO = 'Hello'", "sample.yaml": CONFIG_MAP}
    assert "Hosting" not in develop(files, "--ignore-kopf-handlers").said("works on plain")


@pytest.mark.parametrize("count", [2, pytest.param(5, marks=pytest.mark.full)])
def test_commands_that_start_together_keep_their_own_ports(tmp_path, count):
    """The handlers are broken at first, so that every command has chosen its port before any operator runs."""
    with contextlib.ExitStack() as stack:
        projects = []
        for number in range(count):
            (folder := tmp_path / str(number)).mkdir()
            (folder / "handlers.py").write_text("broken =")
            projects.append(stack.enter_context(contextlib.closing(Developing(folder))))
        ports = [re.search(r"Web UI: \S+:(\d+)/", project.said("Waiting for a file"))[1] for project in projects]
        assert len(set(ports)) == count
        for project in projects:
            (project.folder / "handlers.py").write_text(CONFIG_MAPS)
        for project, port in zip(projects, ports, strict=True):
            project.said(f"Serving the web UI at 127.0.0.1:{port}.")
            assert b"<title>" in urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=10).read()


@pytest.mark.full
def test_the_port_stays_reserved_between_operator_processes(develop):
    project = develop({"handlers.py": CONFIG_MAPS}, "--ui=:0")
    port = int(re.search(r"web UI at \S+:(\d+)", project.said("Caches synced"))[1])
    (version,) = project.versions()
    os.kill(version, signal.SIGTERM)
    project.said("Change a file")
    with pytest.raises(OSError, match="in use"):
        socket.create_server(("127.0.0.1", port))
    (project.folder / "handlers.py").write_text(f"{CONFIG_MAPS}\n")
    assert b"<title>" in urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=60).read()


@pytest.mark.full
def test_a_requested_port_that_is_taken_is_an_error(develop):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        develop({"handlers.py": CONFIG_MAPS}, "--ui", address).said(f"Error: cannot serve the web UI at {address}")
