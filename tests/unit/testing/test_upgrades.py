"""Test `restart(handlers=..., crds=...)`, which replaces the operator with another release."""

import asyncio
import importlib
import sys
import textwrap
from unittest import mock

import pytest
import yaml

import opkit
from opkit._apiserver.embedded.manifests import ManifestError
from opkit._registry.loader.errors import LoadError
from opkit.testing import MissingPermission
from tests.support.internals import permissive_crd

CRDS = "customresourcedefinitions"

STAMP = """
def describe():
    return "RELEASE"

@opkit.reconcile("things.v1.example.com")
def stamp(patch):
    import helper
    patch.status["release"] = describe()
    patch.status["helper"] = helper.NAME
"""
DENY = """
@opkit.validate("things.v1.example.com")
def no_bad_names(name):
    if name.startswith("bad"):
        raise opkit.Denied("a bad name")
"""
KOPF = """
import kopf

@kopf.on.create("example.com", "v1", "gadgets")
def created(**_):
    return "RELEASE"
"""


@pytest.fixture
def release(tmp_path, notes):
    """Return a function that writes `handlers.py` and `helper.py` into a release's directory."""

    def write(name, *parts, crds=()):
        folder = tmp_path / name
        folder.mkdir(exist_ok=True)
        text = "import opkit\nfrom notebook import notes\n" + "".join(map(textwrap.dedent, parts or [STAMP]))
        (folder / "handlers.py").write_text(text.replace("RELEASE", name))
        (folder / "helper.py").write_text(f"NAME = {name!r}\n")
        if crds:
            (folder / "crds.yaml").write_text(yaml.safe_dump_all(crds))
        return folder / "handlers.py"

    return write


def crd(plural="things", version="v1", **spec_fields):
    body = permissive_crd(plural, plural[:-1].title(), "example.com", version)
    fields = {name: {"type": "string", "default": value} for name, value in spec_fields.items()}
    body["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] = {
        "spec": {"type": "object", "properties": fields}
    }
    return body


def stamping(name):
    registry = opkit.Registry()

    @opkit.reconcile("things.v1.example.com", registry=registry)
    async def stamp(patch):
        await asyncio.sleep(1)
        patch.status["release"] = name

    return registry


def started(op):
    thing = op.add("things", "a", spec={})
    op.settle()
    return op, thing


def release_of(op, name="a"):
    op.settle()
    status = op.get("things", name).status
    assert status.get("helper", status["release"]) == status["release"]
    return status["release"]


@pytest.fixture
def imported(handlers, monkeypatch):
    """Return a function that writes a module with a counter in a global, and imports it as a test would."""
    names = []

    def write(name):
        text = f"""
        runs = []

        @opkit.reconcile("things.v1.example.com")
        def stamp(patch):
            runs.append(1)
            patch.status["release"] = "{name}"
        """
        monkeypatch.syspath_prepend(handlers(text, name=name).parent)
        monkeypatch.delitem(sys.modules, name, raising=False)  # a command in an earlier test may have loaded one
        names.append(name)
        return importlib.import_module(name)

    with opkit.Registry().as_default():
        yield write
    for name in names:
        del sys.modules[name]


# The handlers


@pytest.mark.parametrize("kill", [False, True])
def test_later_restarts_keep_the_release_until_a_downgrade(event_injector, release, kill):
    op, thing = started(event_injector(release("old")))
    op.restart(kill, handlers=release("new"))
    assert release_of(op) == "new"
    op.restart(kill)
    assert release_of(op) == "new"
    assert op.metric("workqueue_adds_total", controller="things") >= 1
    op.restart(kill, handlers=release("old"))
    assert release_of(op) == "old"
    assert len(op.calls("stamp", thing)) == 4


@pytest.mark.parametrize(
    "form",
    [str, lambda path: path.parent, lambda path: [path], lambda path: "new/handlers.py", lambda path: "new.handlers"],
)
def test_the_handlers_can_be_named_as_for_the_fixture(event_injector, release, tmp_path, monkeypatch, form):
    monkeypatch.chdir(tmp_path)
    op, _ = started(event_injector(stamping("old")))
    op.restart(handlers=form(release("new", STAMP.replace("import helper", "helper = None").replace(".NAME", ""))))
    op.settle()
    assert op.get("things", "a").status == {"release": "new"}


def test_imported_modules_start_without_state(imported, event_injector):
    old, new = imported("release_one"), imported("release_two")
    op, _ = started(event_injector(old))
    op.restart(handlers=new)
    assert release_of(op) == "release_two"
    op.restart(handlers=old)
    assert old.runs == []
    assert release_of(op) == "release_one"
    op.check_converges()


def test_a_file_can_have_the_name_of_a_module_that_the_test_has_imported(imported, event_injector, release):
    old = imported("handlers")
    op, _ = started(event_injector(old))
    op.restart(handlers=release("new"))
    assert release_of(op) == "new"
    op.check_converges()
    op.restart(handlers=old)
    op.settle()
    assert op.get("things", "a").status["release"] == "handlers"
    op.close()
    assert sys.modules["handlers"] is old


def test_a_graceful_upgrade_lets_the_old_release_finish(event_injector, release):
    op = event_injector(stamping("old"))
    thing = op.add("things", "bad", spec={})
    op.drain()
    op.restart(handlers=release("new", DENY))
    assert op.get(thing).status["release"] == "old"


def test_the_new_release_is_executed_once_at_the_current_time(event_injector, release):
    op = event_injector(release("old"))
    op.advance(86400)
    op.restart(handlers=release("new", STAMP, "import datetime\nnotes.append(datetime.datetime.now(datetime.UTC).day)"))
    op.settle()
    assert sys.modules["notebook"].notes == [2]


def test_mocks_carry_over_and_later_patches_reach_the_new_release(event_injector, release, monkeypatch):
    client = "class Client:\n    def send(self): ...\n    def name(self): return 'RELEASE'\n"
    op, thing = started(event_injector(release("old", STAMP, client)))
    monkeypatch.setattr("handlers.describe", lambda: "mocked")
    monkeypatch.setattr("handlers.Client.send", send := mock.Mock())
    op.restart(handlers=release("new", STAMP, client))
    op.settle()
    assert op.get(thing).status == {"release": "mocked", "helper": "new"}
    assert sys.modules["handlers"].Client.send is send
    assert sys.modules["handlers"].Client().name() == "new"
    monkeypatch.setattr("handlers.describe", lambda: "later")
    op.restart()
    op.settle()
    assert op.get(thing).status["release"] == "later"
    op.check_converges()


def test_load_once_holds_for_each_release(event_injector, handlers, notes):
    handlers("notes.append('executed')", name="upgraded_tables")
    old, new = (handlers("import upgraded_tables\n", DENY, name=name) for name in ("old", "new"))
    op = event_injector(old, load_once="upgraded_tables")
    op.restart(handlers=new)
    op.restart()
    assert notes == ["executed"]


def test_a_release_can_add_and_drop_kopf_handlers_and_kinds(event_injector, release):
    op, _ = started(event_injector(release("old")))
    op.restart(handlers=release("new", KOPF))
    gadget = op.add("gadgets", "g")
    op.settle()
    assert op.get(gadget).status["created"] == "new"
    op.restart(handlers=release("newer"))
    assert release_of(op) == "newer"
    assert op.exists(gadget)


def test_only_the_running_release_calls_its_kopf_handlers(event_injector, release):
    op = event_injector(release("old", KOPF))
    first = op.add("gadgets", "first")
    op.settle()
    op.restart(kill=True, handlers=release("new", KOPF))
    second = op.add("gadgets", "second")
    op.settle()
    assert [op.get(one).status["created"] for one in (first, second)] == ["old", "new"]
    assert len(op.calls("created")) == 2


def test_short_names_prefer_the_new_release(event_injector, release):
    op, _ = started(event_injector(release("old")))
    op.restart(handlers=release("new", STAMP.replace("example.com", "acme.io")))
    assert op.add("things", "b").resource.group == "acme.io"


def test_closing_unloads_every_release(event_injector, release):
    prometheus = pytest.importorskip("prometheus_client")
    counter = "import prometheus_client\nprometheus_client.Gauge('release_name', '').set(len('RELEASE'))\n"
    path = list(sys.path)
    op, _ = started(event_injector(release("old", STAMP, counter)))
    op.restart(handlers=release("newer", STAMP, counter))
    with pytest.raises(ManifestError):
        op.restart(handlers=release("rejected", STAMP, counter, crds=[crd(version="v2")]))
    op.check_converges()
    assert prometheus.REGISTRY.get_sample_value("release_name") == len("newer")
    op.close()
    assert not {"handlers", "helper"} & sys.modules.keys()
    assert sys.path == path
    assert prometheus.REGISTRY.get_sample_value("release_name") is None


# Errors


@pytest.mark.parametrize(
    ("text", "crds", "error", "message"),
    [
        ("raise KeyError('oops')", [], LoadError, "handlers.py.*oops"),
        ("x = 1", [], LoadError, "no handlers"),
        (STAMP.replace('.com")', '.com", label_selector="=")'), [], opkit.OpkitError, "selector"),
        (STAMP, [crd("gadgets"), crd(version="v2")], ManifestError, "things.example.com was rejected.*storedVersions"),
        (STAMP.replace(".v1.", ".v2."), [crd("gadgets")], ManifestError, "does not serve"),
    ],
)
def test_a_bad_release_changes_nothing(event_injector, release, text, crds, error, message):
    op, _ = started(event_injector(release("old", crds=[crd()])))
    before, module = op.list(CRDS), sys.modules["handlers"]
    with pytest.raises(error, match=message):
        op.restart(kill=True, handlers=release("new", text, crds=crds))
    assert (op.list(CRDS), sys.modules["handlers"]) == (before, module)
    op.add("things", "b")
    assert release_of(op, "b") == "old"
    assert len(op.calls("stamp", ("things", "a"))) == 1
    op.check_converges()


def test_the_handlers_are_no_positional_argument(event_injector):
    with pytest.raises(TypeError, match="pass it as handlers="):
        event_injector(stamping("old")).restart("new.py")


# CRDs, webhooks and roles


def test_crds_are_replaced_or_added_and_others_are_left_alone(event_injector, release):
    old = release("files", crds=[crd(color="red"), crd("widgets")]).with_name("crds.yaml")
    op, thing = started(event_injector(release("old"), crds=old))
    widget = op.add("widgets", "w")
    op.restart(handlers=release("new", crds=[crd(color="red", size="big"), crd("gadgets")]))
    assert op.get(thing).spec == {"color": "red", "size": "big"}
    assert op.exists(widget)
    assert op.list("gadgets") == []


@pytest.mark.parametrize("first", [[], [crd()]], ids=["guessed", "real"])
def test_crds_alone_keep_the_handlers(event_injector, release, first):
    op, thing = started(event_injector(release("old", crds=first)))
    op.restart(crds=release("files", crds=[crd(size="big")]).parent)
    op.restart()
    assert release_of(op) == "old"
    assert op.get(thing).spec == {"size": "big"}
    op.check_converges()


def test_webhooks_come_and_go_with_the_release(event_injector, release):
    op, _ = started(event_injector(release("old")))
    op.restart(handlers=release("new", STAMP, DENY))
    with pytest.raises(opkit.ApiError, match="a bad name"):
        op.add("things", "bad")
    op.restart(handlers=release("old"))
    op.add("things", "bad")
    assert release_of(op, "bad") == "old"


def test_the_roles_are_those_of_the_new_release(event_injector, release):
    reads = """
    @opkit.reconcile("things.v1.example.com")
    async def read(cluster, patch):
        await cluster.list("secrets", namespace="default")
        patch.status["release"] = patch.status["helper"] = "RELEASE"
    """
    allowed = '\n    @opkit.rbac("secrets", verbs=["list"])' + reads
    op, _ = started(event_injector(release("old"), production_rbac=True))
    op.restart(handlers=release("new", allowed))
    assert release_of(op) == "new"
    op.check_converges()
    op.restart(handlers=release("newer", reads))
    with pytest.raises(MissingPermission, match="list secrets"):
        op.drain()


# Checks

COPY = """
@opkit.reconcile("things.v1.example.com")
def copy(status, patch):
    patch.status["before"] = status.get("before") or status["release"]
"""


def test_check_converges_replays_both_releases(event_injector, release):
    op, thing = started(event_injector(release("old")))
    op.restart(handlers=release("new", COPY))
    op.check_converges()
    assert op.get(thing).status["before"] == "old"


def test_check_converges_finds_state_in_the_new_release(event_injector, release):
    counts = """
    runs = []

    @opkit.reconcile("things.v1.example.com")
    def count(patch):
        runs.append(1)
        patch.status["runs"] = len(runs)
    """
    op, thing = started(event_injector(release("old")))
    op.restart(handlers=release("new", counts))
    op.settle()
    op.modify(thing, {"spec": {"size": "big"}})
    with pytest.raises(AssertionError, match=r"status\.runs"):
        op.check_converges()


def test_check_schema_tries_the_new_release(event_injector, release):
    crashes = STAMP.replace("(patch):", "(name, patch):\n    assert '.' not in name")
    op = event_injector(release("old", crds=[crd()]))
    op.restart(handlers=release("new", crashes))
    with pytest.raises(AssertionError, match=r"\[crash\]"):
        op.check_schema({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}, "spec": {}})


# Replicas


def test_each_replica_keeps_its_release(replicas, release):
    group, _ = started(replicas(release("old"), n=2))
    old = group.leader
    new = next(one for one in group if one is not old)
    new.restart(handlers=release("new", STAMP.replace('.com")', '.com", controller="renamed")')))
    group.add("things", "b")
    assert release_of(group, "b") == "old"
    group.check_reconciled()
    old.kill()
    new.restart()
    assert release_of(group) == "new"
    new.kill()
    old.restart()
    assert release_of(group) == "old"
    old.kill()
    group.join()
    assert release_of(group) == "new"


def test_the_replicas_of_a_rolling_update_share_their_modules(replicas, release, notes):
    group, _ = started(replicas(release("old"), n=2))
    new = release("new", STAMP, "notes.append('imported')")
    for replica in group:
        replica.restart(handlers=new)
        group.settle()
    assert (release_of(group), notes) == ("new", ["imported"])


def test_webhook_calls_go_to_the_replicas_that_have_the_webhook(replicas, release):
    other = DENY.replace("bad", "ugly")
    group, _ = started(replicas(release("old", STAMP, other), n=3))
    group[0].restart(handlers=release("new", STAMP, DENY))
    for number in range(3):
        with pytest.raises(opkit.ApiError, match="a bad name"):
            group.add("things", "bad")
        group.add("things", f"ugly-{number}")
    group[0].kill()
    with pytest.raises(opkit.ApiError, match="connection refused"):
        group.add("things", "good")


def test_a_bad_release_or_crds_alone_leave_a_replica_on_its_release(replicas, release):
    group, thing = started(replicas(release("old", crds=[crd()]), n=2))
    leader = group.leader
    with pytest.raises(LoadError):
        leader.restart(handlers=release("bad", "syntax error"))
    assert leader.is_leader
    standby = next(one for one in group if one is not leader)
    standby.restart(handlers=release("new", KOPF))
    standby.kill()
    leader.restart(crds=release("files", crds=[crd(size="big")]).parent)
    assert release_of(group) == "old"
    assert group.get(thing).spec == {"size": "big"}


def test_a_real_crd_replaces_the_guess_for_all_replicas(replicas, release):
    group, thing = started(replicas(release("old"), n=2))
    group[0].restart(handlers=release("new", crds=[crd(size="big")]))
    group[0].kill()
    group.add("things", "b")
    assert release_of(group, "b") == "old"
    assert group.get(thing).spec == {"size": "big"}
