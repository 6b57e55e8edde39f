"""Test that `opkit apiserver` serves requests, persists its state and exits on a signal."""

import contextlib
import signal
import subprocess
import sys

import pytest
import yaml
from click.testing import CliRunner

from opkit._cli import main
from tests.support.client import Api

RUN = "from opkit._cli import main; main.get_command(None, 'apiserver')()"
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: first}\ndata: {a: b}\n"


def apiserver(*arguments):
    # Without the group, click would keep a help option that lacks `-h` for all later tests.
    return CliRunner().invoke(main, ["apiserver", *arguments])


@pytest.fixture
def start(tmp_path):
    """Return a function that starts the server in a subprocess and waits until it listens."""
    running = []

    def run(*args):
        command = [sys.executable, "-c", RUN, "--write-kubeconfig", str(tmp_path / "kc"), *map(str, args)]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        running.append(process)
        assert "listens on http://127.0.0.1:" in process.stdout.readline()
        return process

    yield run
    for process in running:
        process.kill()
        process.communicate()


def connect(tmp_path):
    config = yaml.safe_load((tmp_path / "kc").read_text())
    return contextlib.closing(Api(config["clusters"][0]["cluster"]["server"], config["users"][0]["user"]["token"]))


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_exits_with_status_0(start, number):
    process = start()
    process.send_signal(number)
    assert process.wait(10) == 0


def test_applied_objects_and_changes_survive_a_restart(start, tmp_path):
    (tmp_path / "map.yaml").write_text(CONFIG_MAP)
    process = start("--data", tmp_path / "state", "--apply", tmp_path / "map.yaml")
    first = "/api/v1/namespaces/default/configmaps/first"
    with connect(tmp_path) as api:
        assert api.get(first).ok(200)["data"] == {"a": "b"}
        api.post("/api/v1/namespaces", {"metadata": {"name": "second"}}).ok(201)
    process.send_signal(signal.SIGTERM)
    assert process.wait(10) == 0
    start("--data", tmp_path / "state")
    with connect(tmp_path) as api:
        api.get("/api/v1/namespaces/second").ok(200)
        assert api.get(first).ok(200)["data"] == {"a": "b"}


def test_kubeconfig_is_private_and_points_to_the_server(start, tmp_path):
    start()
    config = yaml.safe_load((tmp_path / "kc").read_text())
    assert config["clusters"][0]["cluster"]["server"].startswith("http://127.0.0.1:")
    assert (tmp_path / "kc").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("name", "text", "option"),
    [
        pytest.param("bad.yaml", "a: [", "--apply", id="manifest"),
        pytest.param("state", "nonsense", "--data", id="state"),
    ],
)
def test_invalid_file_is_reported_in_one_line(tmp_path, name, text, option):
    path = tmp_path / name
    path.write_text(text)
    result = apiserver(option, str(path))
    assert result.exit_code == 1 and name in result.output
    assert len(result.output.strip().splitlines()) == 1


def test_invalid_options_exit_with_status_2():
    for args in (["--port", "99999"], ["--apply", "/does/not/exist"]):
        assert apiserver(*args).exit_code == 2


def test_a_state_file_serves_one_process_at_a_time(start, tmp_path):
    """The second process is rejected, and the lock ends with the first, even if that is killed."""
    first = start("--data", tmp_path / "state")
    result = apiserver("--data", str(tmp_path / "state"))
    assert result.exit_code == 1 and "is in use by another process" in result.output
    first.kill()
    first.wait()
    second = start("--data", tmp_path / "state")
    second.terminate()
    assert second.wait(10) == 0
    assert sorted(path.name for path in tmp_path.iterdir()) == ["kc", "state"]


@pytest.mark.rule("21.3")
@pytest.mark.parametrize("name", ["config", "link"])
def test_a_users_kubeconfig_is_kept(tmp_path, name):
    (tmp_path / "config").write_text(content := "users: [{name: me, user: {token: mine}}]")
    (tmp_path / "link").symlink_to("config")
    result = apiserver("--write-kubeconfig", str(tmp_path / name))
    assert result.exit_code == 1 and "pass a new file" in result.output
    assert (tmp_path / name).read_text() == content


@pytest.mark.rule("21.3")
def test_an_empty_kubeconfig_is_replaced_and_made_private(start, tmp_path):
    (tmp_path / "kc").touch(0o644)
    start()
    assert "127.0.0.1" in (tmp_path / "kc").read_text() and (tmp_path / "kc").stat().st_mode & 0o777 == 0o600


def test_a_link_to_the_state_file_is_kept(start, tmp_path):
    (tmp_path / "link").symlink_to("state")
    start("--data", tmp_path / "link")
    assert (tmp_path / "link").is_symlink() and "opkit-state" in (tmp_path / "state").read_text()
    assert "in use by another process" in apiserver("--data", str(tmp_path / "state")).output


def test_a_users_file_with_the_name_of_the_lock_is_kept(tmp_path):
    (tmp_path / ".state.lock").write_text("mine")
    assert "is not opkit's lock file" in apiserver("--data", str(tmp_path / "state")).output
    assert (tmp_path / ".state.lock").read_text() == "mine"
