"""Test the list of created objects, the closing hint and `--write-kubeconfig`."""

import contextlib
import shlex
import socket
import stat

import pytest
import yaml

import opkit
from opkit._apiserver.http.server import write_kubeconfig
from opkit._cli.embedded.kubeconfig import copy_kubeconfig, written_kubeconfig
from opkit._cli.embedded.server import CreatedObjects
from opkit._cli.output import Failure
from opkit.testing import FakeEventInjector


@pytest.fixture
def cluster():
    """Yield a cluster with one initial ConfigMap, and the tracker of later objects."""
    with opkit.Registry().as_default() as registry:

        @opkit.reconcile("v1", "configmaps")
        async def reconcile(name): ...

    with FakeEventInjector(registry) as op:
        op.add("configmaps", "initial")
        yield op, CreatedObjects(op.store, registry.compile())


def test_only_new_objects_are_listed_with_their_owners(cluster):
    op, created = cluster
    assert str(created) == "The operator created no objects."
    uid = op.get("configmaps", "initial").metadata["uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "initial", "uid": uid}
    op.add("secrets", "password", stringData={"key": "hunter2"}, metadata={"ownerReferences": [owner]})
    op.add("leases", "lock")
    op.add(("v1", "events"), "note", involvedObject={"namespace": "default"})
    assert str(created).splitlines() == [
        "Objects created by the operator:",
        "KIND    OBJECT            OWNER",
        "Secret  default/password  ConfigMap/initial",
    ]


def test_the_list_is_bounded_and_shows_every_kind(cluster):
    op, created = cluster
    for number in range(300):
        op.add("configmaps", f"child-{number}")
    op.add("secrets", "last")
    lines = str(created).splitlines()
    assert len(lines) == 23 and "default/last" in lines[-2]
    assert lines[-1] == "and 281 more (in total: 300 ConfigMap, 1 Secret)"


def test_names_are_escaped(cluster):
    op, created = cluster
    op.add("clusterroles", "a\x1b[2J\nb")
    assert "\x1b" not in str(created) and len(str(created).splitlines()) == 3


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("'my op.py' --until-idle --timeout 5", "'my op.py' --write-kubeconfig opkit.kubeconfig"),
        ("--timeout=5 --until-idle -- a.py", "--write-kubeconfig opkit.kubeconfig -- a.py"),
    ],
)
def test_the_hint_repeats_the_command_without_the_idle_options(cluster, given, expected):
    op, created = cluster
    op.add("secrets", "password")
    _, run, _, kubectl = created.hint(shlex.split(given), None).splitlines()
    assert run.endswith(f" run {expected}")
    assert kubectl.strip() == "kubectl --kubeconfig opkit.kubeconfig get configmaps,secrets -A"


def test_the_kubeconfig_is_private_replaces_a_stale_one_and_is_removed(tmp_path):
    source = write_kubeconfig(tmp_path / "source", "http://127.0.0.1:1", "new")
    with socket.socket() as stopped:
        stopped.bind(("127.0.0.1", 0))
        target = write_kubeconfig(tmp_path / "target", f"http://127.0.0.1:{stopped.getsockname()[1]}", "old")
        with written_kubeconfig(source, target):
            assert target.read_text() == source.read_text() and stat.S_IMODE(target.stat().st_mode) == 0o600
    assert not target.exists()


def test_the_kubeconfig_of_a_running_server_is_not_replaced(tmp_path):
    source = write_kubeconfig(tmp_path / "source", "http://127.0.0.1:1", "new")
    with socket.create_server(("127.0.0.1", 0)) as running:
        target = write_kubeconfig(tmp_path / "target", f"http://127.0.0.1:{running.getsockname()[1]}", "old")
        content = target.read_text()
        with pytest.raises(Failure, match="still running"), written_kubeconfig(source, target):
            pass
    assert target.read_text() == content


@pytest.mark.parametrize("content", ["", "{", "clusters: [{name: prod}]\ncontexts: []\nusers: []"])
def test_other_files_are_not_overwritten(tmp_path, content):
    source = write_kubeconfig(tmp_path / "source", "http://127.0.0.1:1", "new")
    (target := tmp_path / "config").write_text(content)
    with pytest.raises(Failure, match="already exists"), written_kubeconfig(source, target):
        pass
    assert target.read_text() == content


@pytest.mark.parametrize(
    ("edit", "is_replaced"),
    [
        (lambda config: config["contexts"][0]["context"].update(namespace="shop"), True),
        (lambda config: config.update(preferences={}), True),
        (lambda config: config["users"].append({"name": "me", "user": {"token": "mine"}}), False),
        (lambda config: config["users"][0]["user"].update(token="mine"), False),
        (lambda config: config.update(extensions=[{"name": "mine"}]), False),
    ],
)
def test_an_edited_kubeconfig_is_replaced_only_if_nothing_was_added(tmp_path, edit, is_replaced):
    source = write_kubeconfig(tmp_path / "source", "http://127.0.0.1:1", "new")
    edit(config := yaml.safe_load(source.read_text().replace("new", "old")))
    (target := tmp_path / "config").write_text(yaml.safe_dump(config))
    with contextlib.suppress(Failure):
        copy_kubeconfig(source, target, "--kubeconfig")
    assert target.read_text() == (source.read_text() if is_replaced else yaml.safe_dump(config))


def test_a_link_to_the_kubeconfig_is_kept(tmp_path):
    source = write_kubeconfig(tmp_path / "source", "http://127.0.0.1:1", "new")
    (link := tmp_path / "link").symlink_to(write_kubeconfig(tmp_path / "target", "http://127.0.0.1:1", "old"))
    for _ in range(2):
        with written_kubeconfig(source, link):
            assert link.read_text() == source.read_text()
        assert link.is_symlink() and not link.exists()
