"""`opkit adopt-from-kopf`: removes what kopf has left on objects, and nothing else."""

import itertools

import click.testing
import pytest

from opkit._cli import main
from opkit._client.remote import RemoteCluster
from tests.integration.migration.sides import Side, run_kopf

FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"
LAST = "kopf.zalando.org/last-handled-configuration"

# A handler that needs a finalizer, and one that waits to be tried again.
HANDLERS = """
@kopf.on.delete("example.com", "v1", "webapps")
def clean_up(**_): ...

@kopf.on.create("example.com", "v1", "webapps")
def wait(patch, **_):
    patch.status["waits"] = True
    raise kopf.TemporaryError("not yet", delay=3600)
"""

_numbers = itertools.count()


@pytest.fixture
def side(cluster):
    return Side(cluster, "kopf", f"adopted-{next(_numbers)}")


@pytest.fixture
def adopt(cluster):
    """Run the command on web applications; gives the exit status and the lines of both outputs."""

    def adopt(*arguments):
        result = click.testing.CliRunner().invoke(main, ["adopt-from-kopf", "webapps", *arguments])
        return result.exit_code, result.stdout.splitlines(), result.stderr.splitlines()

    return adopt


def left(side, name="shop"):
    """The finalizers and the annotations of an object."""
    (body,) = [one for one in side.objects(side.primary) if one.name == name]
    return body.metadata.get("finalizers", []), body.annotations


def test_what_a_real_one_leaves(side, adopt):
    """An operator that was stopped in the middle leaves a finalizer and its notes; the rest of the object stays."""
    side.create("WebApp", "shop", spec={"size": 1}, annotations={"example.com/mine": "1"}, finalizers=["example.com/a"])
    with run_kopf(HANDLERS, side):
        side.await_sight(status={"shop": {"waits": True}})
    finalizers, annotations = left(side)
    assert finalizers == ["example.com/a", FINALIZER] and len(annotations) > 1
    status, lines, summary = adopt("-n", f"kube-public,{side.namespace}")
    assert (status, summary) == (0, ["Dry run: add --yes to remove kopf metadata from 1 of 1 objects."])
    (line,) = lines
    assert line.startswith(f"webapps {side.namespace}/shop: the finalizer {FINALIZER}; the annotation")
    assert left(side) == (finalizers, annotations)
    assert adopt("shop", "-n", side.namespace, "--yes") == (0, lines, ["Removed kopf metadata from 1 of 1 objects."])
    assert left(side) == (["example.com/a"], {"example.com/mine": "1"})
    assert side.seen()["status"] == {"shop": {"waits": True}}
    assert adopt("-n", side.namespace) == (0, [], ["No kopf metadata found on 1 object."])


def test_notes_in_the_status(side, adopt):
    """Older versions of kopf kept them there."""
    side.create("WebApp", "shop")
    side.modify_status("shop", url="x", kopf={"progress": {"create": {"retries": 3}}})
    assert adopt("-n", side.namespace, "--yes")[1] == [f"webapps {side.namespace}/shop: status.kopf."]
    assert side.seen()["status"] == {"shop": {"url": "x"}}


def test_somebody_writes_in_between(side, adopt, monkeypatch):
    """What has changed since the objects were listed is kept."""
    side.create("WebApp", "shop", finalizers=[FINALIZER], annotations={LAST: "{}"})
    listed = RemoteCluster.list

    async def list_and_change(self, *args, **options):
        found = await listed(self, *args, **options)
        side.modify("shop", metadata={"finalizers": ["example.com/new", FINALIZER], "annotations": {LAST: "{1}"}})
        return found

    monkeypatch.setattr(RemoteCluster, "list", list_and_change)
    assert adopt("-n", side.namespace, "--yes")[0] == 0
    assert left(side) == (["example.com/new"], {})


def test_an_object_that_waits_for_kopf_is_gone(side, adopt):
    """Nobody would ever clean it up, which is told before."""
    side.create("WebApp", "shop", finalizers=[FINALIZER])
    side.delete("shop")
    _, (line,), _ = adopt("-n", side.namespace)
    assert line.endswith("It is being deleted, and kopf's delete handlers will not run.")
    assert adopt("-n", side.namespace, "--yes")[0] == 0
    assert side.seen()["spec"] == {}


def test_names_of_an_operators_own(side, adopt):
    """Its annotations are hinted at, and taken only when asked for: others may have the same prefix."""
    side.create(
        "WebApp",
        "shop",
        finalizers=["example.com/kopf"],
        annotations={"shop.example.com/kopf-managed": "yes", "shop.example.com/create": "{}", "example.com/mine": ""},
    )
    status, lines, (_, note) = adopt("-n", side.namespace, "--yes")
    assert (status, lines) == (0, []) and note.endswith("add --prefix shop.example.com")
    adopt("-n", side.namespace, "--yes", "--prefix", "shop.example.com", "--finalizer", "example.com/kopf")
    assert left(side) == ([], {"example.com/mine": ""})


def test_a_refusal_is_told_and_the_others_go_on(side, adopt):
    """By name, with exit status 1."""
    for name in ("a", "b"):
        side.create("WebApp", name, annotations={LAST: "{}"})
    side.cluster.faults.fail("patch", "webapps").once(status=403)
    status, lines, errors = adopt("-n", side.namespace, "--yes")
    assert (status, lines) == (1, [f"webapps {side.namespace}/b: the annotation {LAST}."])
    assert (
        errors[0].startswith(f"webapps {side.namespace}/a: ")
        and errors[1] == "Removed kopf metadata from 1 of 2 objects."
    )


@pytest.mark.parametrize(
    ("arguments", "status", "told"),
    [
        (["nobody"], 3, "there is no WebApp nobody in the namespace default"),
        (["-A", "-n", "x"], 2, "either --namespace or --all-namespaces"),
    ],
)
def test_what_is_not_there(adopt, arguments, status, told):
    """One line each."""
    found, _, (line,) = adopt(*arguments)
    assert found == status and told in line
