"""Test the check for other objects with the same ID: what it costs, and what happens if it fails."""

import pytest

import opkit
from tests.unit.runtime.external.support import (
    APPS,
    create,
    delete,
    mark,
    warnings,
)

CRD = ("customresourcedefinitions", "apps.example.com")
TWO_NAMESPACES = ["default", "trial"]


@pytest.fixture
def forbid_trial(mocker):
    """Return a function that denies the lists of Apps in the namespace `trial`."""

    def forbid(op):
        def list_unless_forbidden(endpoint, selection, *arguments, **options):
            if (endpoint.kind.plural, selection.namespace) in (("apps", "trial"), ("apps", None)):
                raise opkit.Forbidden("the Role is gone")
            return list_objects(endpoint, selection, *arguments, **options)

        list_objects = op.store.list
        mocker.patch.object(op.store, "list", list_unless_forbidden)

    return forbid


@pytest.fixture
def with_delete_handler(event_injector, registry, service):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external):
        await external.create_once("id", service.create)

    @opkit.delete(*APPS, registry=registry)
    async def cleanup(status):
        service.tokens.pop(status.get("id"), None)

    return event_injector(registry)


def add_imported(op, resource, name="imported", namespace="default"):
    app = op.add("apps", name, namespace, status={"id": resource})
    mark(op, app)
    op.drain()
    return app


def count_listed(op, mocker, *, has_only_roles=False):
    """Return a list that gets the number of objects in each later list response."""
    counts = []
    list_objects = op.store.list

    def list_and_count(endpoint, selection, *arguments, **options):
        if has_only_roles and selection.namespace is None:
            raise opkit.Forbidden("no ClusterRole")
        page = list_objects(endpoint, selection, *arguments, **options)
        counts.append(len(page.records))
        return page

    mocker.patch.object(op.store, "list", list_and_count)
    return counts


@pytest.mark.rule("24.14")
@pytest.mark.parametrize("status", [403, 404])
@pytest.mark.parametrize("namespaces", [None, TWO_NAMESPACES], ids=["cluster", "namespaces"])
@pytest.mark.parametrize("step", ["deletion", "adoption"])
@pytest.mark.full(keep=2)
def test_a_failed_list_is_retried_with_its_reason(start, service, status, namespaces, step):
    op = start(**({"namespaces": namespaces} if namespaces else {}))
    create(op, bucket="photos")
    app = add_imported(op, "r1") if step == "deletion" else op.add("apps", "b", spec={"bucket": "photos"})
    op.fail("list", "apps").times(14, status=status)
    if step == "deletion":
        op.delete(app)
    op.advance(50)
    assert "Failed to list apps.example.com" in warnings(op)["ReconcileFailed"]
    assert op.exists(app)
    op.advance(3000)
    assert list(service.tokens) == ["r1"]
    assert [body.name for body in op.list("apps") if body.status.get("id")] == ["a"]


@pytest.mark.rule("24.14")
@pytest.mark.parametrize(
    ("namespace", "origin", "result"),
    [
        ("deleted", "imported", "deleted"),
        ("unreadable", "created", "deleted"),
        ("unreadable", "imported", "kept"),
        ("exists", "created", "waits"),
        ("exists", "imported", "waits"),
    ],
)
@pytest.mark.full(keep=2)
def test_a_namespace_that_stays_forbidden(start, service, forbid_trial, mocker, namespace, origin, result):
    op = start(namespaces=TWO_NAMESPACES)
    app = create(op) if origin == "created" else add_imported(op, service.create("manual"))
    if namespace == "unreadable":
        op.fail("get", "namespaces").times(100, status=403)
    elif namespace == "deleted":  # after a real deletion, the injector would stop watching it
        op.fail("get", "namespaces").times(100, status=404)
        mocker.patch.object(opkit.NotFound, "is_about_an_object", True)
    forbid_trial(op)
    op.delete(app)
    op.advance(25)
    assert op.exists(app) == (namespace != "deleted")
    op.advance(100)
    assert ("waits" if op.exists(app) else "kept" if service.tokens else "deleted") == result
    reasons = {"deleted": "ExternalCheckIncomplete", "kept": "ExternalResourceKept", "waits": "ReconcileFailed"}
    assert "namespace trial" in warnings(op)[reasons[result]]


@pytest.mark.rule("24.14")
@pytest.mark.parametrize("restarts", [False, True])
def test_a_resource_that_was_handed_to_a_forbidden_namespace_is_kept(start, service, forbid_trial, restarts):
    op = start(namespaces=TWO_NAMESPACES)
    op.fail("get", "namespaces").times(100, status=403)
    old = create(op)
    add_imported(op, "r1", namespace="trial")
    forbid_trial(op)
    if restarts:
        op.restart(kill=True)
    delete(op, old)
    assert list(service.tokens) == ["r1"]


@pytest.mark.rule("24.14")
@pytest.mark.parametrize("status", [403, 404, 500])
def test_a_delete_handler_is_not_dropped_while_lists_fail(with_delete_handler, service, status):
    op = with_delete_handler
    app = create(op)
    op.fail("list", "apps").times(5, status=status)
    op.delete(app)
    op.advance(10)
    assert list(service.tokens) == ["r1"]
    op.advance(100)
    assert service.tokens == {}


@pytest.mark.rule("24.14")
@pytest.mark.parametrize("may_read_crd", [False, True])
@pytest.mark.parametrize("is_deleted", [False, True], ids=["version not served", "CRD deleted"])
def test_a_404_allows_a_deletion_only_if_the_crd_is_gone(with_delete_handler, service, is_deleted, may_read_crd):
    op = with_delete_handler
    create(op)
    if not may_read_crd:
        op.fail("get", CRD[0]).times(100, status=403)
    version = op.get(CRD).spec["versions"][0]
    versions = [version | {"served": False}, version | {"name": "v2", "storage": False}]
    op.delete(CRD) if is_deleted else op.modify(CRD, {"spec": {"versions": versions}})
    op.advance(100)
    assert bool(op.calls("cleanup")) == is_deleted
    assert list(service.tokens) == ([] if is_deleted else ["r1"])


@pytest.mark.rule("24.15")
@pytest.mark.parametrize("interval", [0, 120])
@pytest.mark.parametrize(
    "options",
    [{}, {"selector": "!other"}, {"namespaces": TWO_NAMESPACES}],
    ids=str,
)
@pytest.mark.full(keep=2)
def test_adopting_and_deleting_one_by_one_lists_few_objects(start, service, mocker, interval, options):
    names = [f"app-{number}" for number in range(50)]
    op = start(**options)
    op.drain()
    counts = count_listed(op, mocker)
    for name in names:
        service.create(name)
        create(op, name, bucket=name)
        op.advance(interval)
    for name in names:
        op.delete(("apps", name))
        op.advance(interval)
    assert (service.created, service.tokens) == (len(names), {})
    assert sum(counts) <= 3 * len(names)


@pytest.mark.rule("24.15")
def test_deletions_in_several_namespaces_share_their_lists(start, service, mocker):
    op = start(namespaces=TWO_NAMESPACES)
    apps = [op.add("apps", f"app-{number}", TWO_NAMESPACES[number % 2]) for number in range(80)]
    op.drain()
    op.fail("list").delay(0.02, n=1000)
    counts = count_listed(op, mocker, has_only_roles=True)
    for app in apps:
        op.delete(app)
        op.advance(0.05)
    op.advance(3)
    assert service.tokens == {}
    assert sum(counts) <= 6 * len(apps)


@pytest.mark.rule("24.15")
@pytest.mark.parametrize(("namespaces", "seconds"), [(1, 0.05), (3, 0.2), (3, 5), (20, 40)])
@pytest.mark.full(keep=2)
def test_adoptions_and_deletions_in_a_row_list_each_object_a_few_times(start, service, mocker, namespaces, seconds):
    op = start(namespaces=[f"team-{number}" for number in range(namespaces)])
    op.drain()
    counts = count_listed(op, mocker)
    apps = []
    for number in range(50):
        service.create(name := f"app-{number}")
        apps.append(op.add("apps", name, f"team-{number % namespaces}", spec={"bucket": name}))
        op.advance(seconds)
    assert len(service.tokens) == len(apps)
    for app in apps:
        op.delete(app)
        op.advance(seconds)
    assert service.tokens == {}
    assert sum(counts) <= 5 * len(apps)
    assert len(counts) <= 2 * len(apps)


@pytest.mark.rule("24.11", "24.15")
@pytest.mark.parametrize("has_only_roles", [False, True])
@pytest.mark.parametrize("namespace", ["trial", "unwatched"])
@pytest.mark.full(keep=2)
def test_a_cluster_wide_list_changes_no_decision(start, service, mocker, namespace, has_only_roles):
    op = start(selector="!other", namespaces=TWO_NAMESPACES)
    *earlier, app = [create(op, f"app-{number}") for number in range(3)]
    for number in range(12):
        op.add("apps", f"app-{number}", "trial")
    count_listed(op, mocker, has_only_roles=has_only_roles)
    for other in earlier:
        op.delete(other)
        op.drain()
    mark(op, op.add("apps", "unselected", namespace, labels={"other": "yes"}, status={"id": "r3"}))
    op.delete(app)
    op.drain()
    assert not op.exists(app)
    assert ("r3" in service.tokens) == (namespace == "trial")


@pytest.mark.rule("24.15")
def test_many_namespaces_are_listed_at_once(start, service):
    op = start(namespaces=["default", "team-*"])
    for number in range(40):
        op.add("namespaces", f"team-{number}")
    app = create(op)
    op.fail("list").delay(1, n=1000)
    op.delete(app)
    op.advance(8)
    assert service.tokens == {}


@pytest.mark.rule("24.11", "24.15")
@pytest.mark.parametrize("watch", ["works", "expired", "hangs"])
@pytest.mark.parametrize("namespace", TWO_NAMESPACES)
@pytest.mark.parametrize("is_holder_gone", [False, True])
@pytest.mark.full(keep=3)
def test_a_continued_list_shows_each_change_before_a_deletion(start, service, watch, namespace, is_holder_gone):
    op = start(selector="!other", namespaces=TWO_NAMESPACES)
    first, second, *_ = [create(op, f"app-{number}") for number in range(13)]
    holder = op.add(
        "apps", "unselected", namespace, labels={"other": "yes"}, status={"id": "r2"} if is_holder_gone else None
    )
    op.delete(first)
    op.drain()
    op.delete(holder) if is_holder_gone else op.modify_status(holder, {"id": "r2"})
    if watch == "expired":
        op.fail("watch", "apps").once(status=410)
    elif watch == "hangs":
        op.fail("watch", "apps").delay(1000)
    op.delete(second)
    op.advance(3)
    assert not op.exists(second)
    assert ("r2" in service.tokens) != is_holder_gone


@pytest.mark.rule("24.15")
def test_a_client_that_waits_for_each_deletion_is_not_slowed_by_pauses(start, mocker):
    op = start(namespaces=TWO_NAMESPACES)
    count_listed(op, mocker, has_only_roles=True)
    apps = [op.add("apps", f"app-{number}", TWO_NAMESPACES[number % 2]) for number in range(50)]
    op.drain()
    op.fail("list").delay(0.02, n=1000)
    started = op.now
    for app in apps[:20]:
        op.delete(app)
        while op.exists(app):
            op.advance(0.05)
    assert op.now - started < 3


@pytest.mark.rule("24.14")
def test_an_earlier_outage_does_not_make_a_brief_403_final(start, service, forbid_trial, mocker):
    op = start(namespaces=TWO_NAMESPACES)
    op.fail("get", "namespaces").times(100, status=403)
    imported = add_imported(op, service.create("manual"))
    for app, seconds in ((create(op), 100), (imported, 1)):
        forbid_trial(op)
        op.delete(app)
        op.advance(seconds)
        mocker.stopall()
        op.advance(1000)
    assert service.tokens == {}


@pytest.mark.rule("24.15")
def test_a_retried_delete_handler_sees_a_restored_object(with_delete_handler, service, mocker):
    op = with_delete_handler
    app = create(op)
    mocker.patch.object(service, "tokens", None)  # the handler fails
    op.delete(app)
    op.drain()
    mocker.stopall()
    add_imported(op, "r1", "a")
    op.advance(10)
    assert [call.outcome for call in op.calls("cleanup")] == ["failure", "success"]
    assert list(service.tokens) == ["r1"]


@pytest.mark.rule("24.14", "24.10")
def test_an_overwritten_id_needs_the_same_evidence_as_any_deletion(start, service, forbid_trial):
    op = start(namespaces=TWO_NAMESPACES)
    op.fail("get", "namespaces").times(100, status=403)
    old = create(op)
    add_imported(op, "r1", namespace="trial")
    op.modify_status(old, {"id": "another"})
    forbid_trial(op)
    op.restart(kill=True)
    delete(op, old)
    assert list(service.tokens) == ["r1"]


@pytest.mark.rule("24.12")
def test_a_run_that_becomes_outdated_during_the_list_adopts_nothing(start, service):
    service.create("wrong")
    right = service.create("right")
    op = start()
    op.drain()
    op.fail("list", "apps").delay(1)
    app = create(op, bucket="wrong")
    op.modify(app, {"spec": {"bucket": "right"}})
    op.advance(10)
    assert op.get(app).status["id"] == right


@pytest.fixture
def with_large_namespace(start):
    """Return an operator that tries a cluster-wide list from its second check on."""
    op = start(namespaces=[*TWO_NAMESPACES, "large"])
    op.fail("get", "namespaces").times(100, status=403)
    for number in range(12):
        op.add("apps", f"app-{number}", "large")
    op.drain()
    return op


@pytest.mark.rule("24.14")
def test_a_cluster_wide_list_ends_the_outage_of_a_namespace(with_large_namespace, forbid_trial, mocker):
    op = with_large_namespace
    for name in ("first", "second"):
        app = create(op, name)
        forbid_trial(op)
        op.delete(app)
        op.drain()
        assert op.exists(app)
        mocker.stopall()
        op.advance(400)
        assert not op.exists(app)


@pytest.mark.rule("24.14")
@pytest.mark.parametrize("namespaces", [["default"], TWO_NAMESPACES], ids=len)
def test_an_injected_list_failure_is_met_where_a_watch_would_do(start, namespaces):
    op = start(namespaces=namespaces)
    for number in range(12):
        op.add("apps", f"app-{number}", namespaces[-1])
    app = create(op, "second")
    op.delete(create(op, "first"))
    op.drain()
    op.fail("list", "apps").once()
    op.delete(app)
    op.drain()
    assert op.exists(app)
    op.advance(10)
    assert not op.exists(app)
