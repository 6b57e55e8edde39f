"""Test that `opkit adopt-from-kopf` removes kopf's metadata and nothing else."""

import itertools

import click.testing
import pytest

from opkit._cli import main
from opkit._client.remote import RemoteCluster
from tests.integration.migration.sides import Side, run_kopf, run_opkit
from tests.support.client import eventually

FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"
LAST = "kopf.zalando.org/last-handled-configuration"

# One handler needs a finalizer, and the other waits for a retry.
HANDLERS = """
@kopf.on.delete("example.com", "v1", "webapps")
def clean_up(**_): ...

@kopf.on.create("example.com", "v1", "webapps")
def wait(patch, **_):
    patch.status["waits"] = True
    raise kopf.TemporaryError("not yet", delay=3600)
"""

RENAMING = """
@kopf.on.startup()
def configure(settings, **_):
    settings.persistence.finalizer = "example.com/old"
"""

MIGRATED = """
@opkit.reconcile("example.com", "v1", "webapps")
def reconcile(name):
    notify(f"reconciled {name}")

@opkit.finalizer("example.com", "v1", "webapps", name="example.com/clean-up")
def clean_up(name):
    notify(f"cleaned {name}")
"""

_numbers = itertools.count()


@pytest.fixture
def side(cluster):
    return Side(cluster, "kopf", f"adopted-{next(_numbers)}")


@pytest.fixture
def adopt(cluster):
    """Return a function that runs the command on WebApps and returns its exit code, stdout and stderr lines."""

    def adopt(*arguments):
        result = click.testing.CliRunner().invoke(main, ["adopt-from-kopf", "webapps", *arguments])
        return result.exit_code, result.stdout.splitlines(), result.stderr.splitlines()

    return adopt


def left(side, name="shop"):
    """Return the finalizers and annotations of an object."""
    (body,) = [one for one in side.objects(side.primary) if one.name == name]
    return body.metadata.get("finalizers", []), body.annotations


def test_metadata_from_a_real_kopf_run_is_removed_only_with_yes(side, adopt):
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


def test_kopf_progress_is_removed_from_the_status(side, adopt):
    """Older versions of kopf stored it there."""
    side.create("WebApp", "shop")
    side.modify_status("shop", url="x", kopf={"progress": {"create": {"retries": 3}}})
    assert adopt("-n", side.namespace, "--yes")[1] == [f"webapps {side.namespace}/shop: status.kopf."]
    assert side.seen()["status"] == {"shop": {"url": "x"}}


def test_concurrent_change_is_preserved(side, adopt, monkeypatch):
    side.create("WebApp", "shop", finalizers=[FINALIZER], annotations={LAST: "{}"})
    listed = RemoteCluster.list

    async def list_and_change(self, *args, **options):
        found = await listed(self, *args, **options)
        side.modify("shop", metadata={"finalizers": ["example.com/new", FINALIZER], "annotations": {LAST: "{1}"}})
        return found

    monkeypatch.setattr(RemoteCluster, "list", list_and_change)
    assert adopt("-n", side.namespace, "--yes")[0] == 0
    assert left(side) == (["example.com/new"], {})


@pytest.mark.parametrize("annotations", [{}, {"opkit/cleanups": '{"example.com/a":true,"example.com/b":false}'}])
def test_terminating_object_keeps_the_finalizer_unless_its_cleanup_is_skipped(side, adopt, annotations):
    side.create("WebApp", "shop", finalizers=[FINALIZER], annotations=annotations)
    side.delete("shop")
    assert adopt("-n", side.namespace)[:2] == (0, [])
    status, _, (error, summary) = adopt("-n", side.namespace, "--yes")
    assert (status, summary) == (1, "Removed kopf metadata from 0 of 1 objects.")
    assert "opkit has not cleaned it up" in error and "--skip-cleanup" in error
    assert left(side)[0] == [FINALIZER]
    status, (line,), _ = adopt("-n", side.namespace, "--yes", "--skip-cleanup")
    assert status == 0 and line.endswith("The object is being deleted, and kopf's delete handlers will not run.")
    assert side.seen()["spec"] == {}


def test_objects_that_the_running_operator_protects_or_has_cleaned_up_are_released(side, adopt):
    for name in ("ending", "live"):
        side.create("WebApp", name, finalizers=[FINALIZER])
    assert all("it has no opkit finalizer yet" in line for line in adopt("-n", side.namespace)[1])
    side.delete("ending")
    with run_opkit(MIGRATED, side):
        side.await_sight(notified=["cleaned ending", "reconciled live"])
        eventually(lambda: left(side, "ending")[1])
        status, (ending, live), _ = adopt("-n", side.namespace, "--yes")
        assert status == 0 and ending.endswith("opkit has cleaned it up.") and live.endswith(f"{FINALIZER}.")
        side.delete("live")
        side.await_sight(spec={}, notified=["cleaned ending", "cleaned live", "reconciled live"])


def test_object_that_is_deleted_during_the_command_keeps_the_finalizer(side, adopt, monkeypatch):
    side.create("WebApp", "shop", finalizers=[FINALIZER])
    listed = RemoteCluster.list

    async def list_and_delete(self, *args, **options):
        found = await listed(self, *args, **options)
        side.delete("shop")
        return found

    monkeypatch.setattr(RemoteCluster, "list", list_and_delete)
    assert adopt("-n", side.namespace, "--yes")[0] == 1
    assert left(side)[0] == [FINALIZER]


def test_renamed_finalizer_is_suggested(side, adopt):
    side.create("WebApp", "shop")
    with run_kopf(RENAMING + HANDLERS, side):
        side.await_sight(status={"shop": {"waits": True}})
    assert adopt("-n", side.namespace, "--yes")[2][-1].endswith("add --finalizer example.com/old")
    assert left(side) == (["example.com/old"], {})


def test_custom_prefix_is_suggested_and_removed_only_on_request(side, adopt):
    """Other tools may use the same prefix."""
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


def test_other_annotations_under_the_custom_prefix_stay(side, adopt):
    kopfs = {
        "example.com/kopf-managed": "yes",
        "example.com/last-handled-configuration": '{"data":{}}',
        "example.com/renamed": '{"spec":{"host":"a"}}',
        "example.com/create": '{"started":"2030-01-01T00:00:00","retries":1}',
    }
    others = {"example.com/paused": "true", "example.com/limits": '{"retries":3}', "team.example.com/owner": "x"}
    side.create("WebApp", "shop", annotations=kopfs | others)
    assert adopt("-n", side.namespace, "--yes", "--prefix", "example.com")[0] == 0
    assert left(side) == ([], others)


def test_failed_patch_is_reported_and_other_objects_are_processed(side, adopt):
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
    ("arguments", "status", "expected_text"),
    [
        (["missing"], 3, "WebApp missing not found in the namespace default"),
        (["-A", "-n", "x"], 2, "either --namespace or --all-namespaces"),
    ],
)
def test_missing_object_and_conflicting_options_are_reported_in_one_line(adopt, arguments, status, expected_text):
    found, _, (line,) = adopt(*arguments)
    assert found == status and expected_text in line
