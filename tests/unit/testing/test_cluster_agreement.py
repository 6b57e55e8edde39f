"""Test garbage collection, guessed CRDs and edits from outside in the injector and in `replicas`."""

import datetime

import pytest

import opkit
from opkit.testing import Overlap
from opkit.testing._requests.usage import REQUESTS

WEBAPPS = ("example.com", "v1", "webapps")
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "child"}}


def parent_of(child, owns="secrets"):
    registry = opkit.Registry()

    @opkit.reconcile(*WEBAPPS, owns=[owns], registry=registry)
    async def reconcile(body, cluster, secondary, patch):
        await cluster.apply(child, owner=body)
        patch.status["children"] = [one["kind"] for one in secondary(child["kind"].lower())]

    return registry


def owned_by(*owners, **fields):
    references = [
        {"apiVersion": one["apiVersion"], "kind": one["kind"], "name": one.name, "uid": one.uid, **fields}
        for one in owners
    ]
    return {"ownerReferences": references}


@pytest.fixture(params=["event_injector", "replicas"])
def make(request):
    return request.getfixturevalue(request.param)


@pytest.mark.parametrize(
    ("options", "propagation", "is_kept"),
    [
        ({}, "background", False),
        ({}, "foreground", False),
        ({}, "orphan", True),
        ({"collect_garbage": False}, "background", True),
    ],
)
@pytest.mark.full(keep=4)
def test_children_are_deleted_with_their_owner(make, options, propagation, is_kept):
    op = make(parent_of(SECRET), **options)
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web, propagation)
    op.settle()
    assert (op.exists(web), op.exists("secrets", "child")) == (False, is_kept)


def test_a_foreground_deletion_waits_for_children_and_spares_shared_ones(event_injector):
    op = event_injector(parent_of(SECRET))
    one, other = (op.get(op.add("configmaps", name)) for name in ("one", "other"))
    shared = op.add("secrets", "shared", metadata=owned_by(one, other, blockOwnerDeletion=True))
    slow = op.add("secrets", "slow", metadata=owned_by(one, blockOwnerDeletion=True), finalizers=["example.com/a"])
    op.delete(("configmaps", "one"), "foreground")
    late = op.add("secrets", "late", metadata=owned_by(one))
    assert op.exists("configmaps", "one") and not op.exists(late)
    op.modify(slow, {"metadata": {"ownerReferences": None}})
    assert not op.exists("configmaps", "one")
    assert [owner["name"] for owner in op.get(shared).metadata["ownerReferences"]] == ["other"]


def test_owners_are_looked_up_as_in_a_cluster(event_injector):
    op = event_injector(parent_of(SECRET))
    owner = op.get(op.add("configmaps", "owner"))
    assert not op.exists(op.add("secrets", "absent", metadata=owned_by(owner, uid="other")))
    assert not op.exists(op.add("secrets", "far", "elsewhere", metadata=owned_by(owner)))
    assert op.exists(op.add("secrets", "unknown-kind", metadata=owned_by(owner, kind="Other", uid="other")))
    role = op.add("clusterroles", "unresolvable", metadata=owned_by(owner))
    op.delete(("configmaps", "owner"))
    assert op.exists(role)


def test_children_are_deleted_with_the_crd_of_their_owner(event_injector):
    op = event_injector(parent_of(SECRET))
    op.add("webapps", "shop")
    op.settle()
    op.delete(("crd", "webapps.example.com"))
    assert not op.exists("secrets", "child")


@pytest.mark.full
def test_check_converges_follows_the_uids_of_owners(event_injector):
    op = event_injector(parent_of(SECRET))
    op.add("webapps", "shop")
    owner = op.get(op.add("configmaps", "owner"))
    child = op.add("configmaps", "child", metadata=owned_by(owner))
    op.check_converges()
    assert op.exists(child)


@pytest.mark.parametrize(
    ("owns", "api_version", "kind"),
    [
        (("monitoring.coreos.com", "v1", "servicemonitors"), "monitoring.coreos.com/v1", "ServiceMonitor"),
        (("monitoring.coreos.com", "v1", "prometheuses"), "monitoring.coreos.com/v1", "Prometheus"),
        (("externaldns.k8s.io", "dnsendpoints"), "externaldns.k8s.io/v1alpha1", "DNSEndpoint"),
        ("servicemonitors", "monitoring.coreos.com/v1", "ServiceMonitor"),
    ],
)
@pytest.mark.full(keep=3)
def test_a_guessed_crd_takes_the_names_of_the_first_manifest(make, owns, api_version, kind):
    registry, seen = opkit.Registry(), []
    plural = owns if isinstance(owns, str) else owns[-1]

    @opkit.reconcile(*WEBAPPS, owns=[owns], registry=registry)
    async def reconcile(body, cluster, secondary):
        seen.append([one["kind"] for one in secondary(plural)])
        await cluster.apply({"apiVersion": api_version, "kind": kind, "metadata": {"name": "a"}}, owner=body)

    op = make(registry)
    op.add("webapps", "shop")
    op.settle()
    op.modify((kind, "a"), {"spec": {"changed": True}})
    op.settle()
    assert (op.get(plural, "a")["kind"], seen[-1]) == (kind, [kind])
    assert [call.error for call in op.calls() if call.error] == []


def test_a_primary_kind_accepts_another_spelling_and_keeps_its_children(event_injector):
    op = event_injector(parent_of(SECRET))
    op.add("webapps", "shop")
    op.settle()
    op.modify(("WebApp", "shop"), {"spec": {}})
    op.settle()
    op.delete(("secrets", "child"))
    op.settle()
    assert op.exists("secrets", "child")


def test_edits_from_outside_are_serialized(event_injector):
    op = event_injector(parent_of(SECRET))
    quota = op.add("resourcequotas", "a", spec={"hard": {"cpu": opkit.schema.Quantity("1")}}, finalizers=("a.b/c",))
    op.modify(quota, {"metadata": {"labels": {1: "a"}}})
    assert (op.get(quota).labels, op.get(quota).metadata["finalizers"]) == ({"1": "a"}, ["a.b/c"])
    with pytest.raises(TypeError, match="date is not JSON serializable"):
        op.modify_status(quota, {"at": datetime.date(2030, 1, 1)})


def test_an_injected_event_needs_a_kind(event_injector):
    with pytest.raises(ValueError, match="the manifest has no apiVersion or kind"):
        event_injector(parent_of(SECRET)).inject("ADDED", {"metadata": {"name": "a"}})


def test_replicas_elect_a_leader_by_default(replicas):
    replica_group = replicas(parent_of(SECRET), n=2)
    replica_group.add("webapps", "shop")
    replica_group.settle()
    first = replica_group.leader
    first.kill()
    replica_group.delete(("secrets", "child"))
    replica_group.settle()
    assert replica_group.leader not in (None, first) and replica_group.exists("secrets", "child")


def test_overlap_error_says_that_leader_election_is_off(replicas):
    replica_group = replicas(parent_of(SECRET), n=2, settings=opkit.Settings())
    replica_group.add("webapps", "shop")
    with pytest.raises(Overlap, match="leader election is off"):
        replica_group.settle()


def test_replicas_record_the_same_rbac_usage_as_the_injector(event_injector, replicas, monkeypatch):
    def usage(make):
        monkeypatch.setattr(REQUESTS, "seen", set())
        op = make(parent_of(SECRET))
        op.add("webapps", "shop")
        op.settle()
        return {one for one in REQUESTS.seen if one[1] != "events"}

    monkeypatch.setattr(REQUESTS, "is_on", True)
    assert usage(replicas) == usage(event_injector) >= {("", "secrets", "patch")}


@pytest.mark.parametrize(("wrong", "stays"), [({}, True), ({"name": "other"}, False), ({"kind": "Secret"}, False)])
def test_an_owner_reference_must_match_by_name_and_kind_too(event_injector, wrong, stays):
    registry = opkit.Registry()

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(body, cluster):
        owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": body.name, "uid": body.uid, **wrong}
        await cluster.apply(
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a", "ownerReferences": [owner]}}
        )

    op = event_injector(registry)
    op.add("configmaps", "owner")
    op.drain()
    assert op.exists(("secrets", "a")) is stays
