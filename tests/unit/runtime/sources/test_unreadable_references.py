"""Test what an object holds while its references can't be computed, and what the `InUse` Event says."""

import pydantic
import pytest

import opkit
from tests.support.work import count_calls

BUCKETS, SITES = "buckets.v1.example.com", "sites.v1.example.com"
USED_FROM = "opkit/used-from"
BROKEN = {"spec": {"secret": None}}

pytestmark = pytest.mark.rule("13.33")


class Spec(pydantic.BaseModel):
    secret: str
    namespace: str | None = None


def untyped(spec):
    return spec.get("namespace"), spec["secret"]


def typed(spec: Spec):
    return spec.namespace, spec.secret


def declare(registry, function=untyped, *, protected="secrets", referring=BUCKETS, has_cleanup=True):
    opkit.references(protected, of=referring, protect=True, registry=registry)(function)
    opkit.reconcile(referring, registry=registry)(lambda: None)
    if has_cleanup:
        opkit.finalizer(referring, name="example.com/cleanup", registry=registry)(lambda: None)
    return registry


def in_use_messages(op, namespace="default"):
    return [event["message"] for event in op.list("events", namespace) if event["reason"] == "InUse"]


def add_referrer(op, team):
    return op.add("buckets", "photos", team, spec={"secret": "login", "namespace": "platform"})


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("function", [untyped, typed])
def test_a_typo_holds_only_the_secrets_of_its_own_namespace(start, registry, function):
    op = start(declare(registry, function))
    secrets = [op.add("secrets", "login", team) for team in ("team-a", "team-b")]
    buckets = [op.add("buckets", "photos", team, spec={"secret": "login"}) for team in ("team-a", "team-b")]
    typo = op.add("buckets", "typo", "team-a", spec={"secrte": "login", "namespace": "team-b"})
    op.advance(5)
    for ref in (*buckets, *secrets):
        op.delete(ref)
    op.advance(15)
    assert [op.exists(secret) for secret in secrets] == [True, False]
    assert "the references of Bucket team-a/typo can't be read" in in_use_messages(op, "team-a")[0]
    op.delete(typo)
    op.advance(15)
    assert not op.exists(secrets[0])


def test_a_typo_does_not_hold_the_cleanup_of_another_team(event_injector, registry):
    opkit.finalizer(SITES, name="example.com/site", registry=registry)(lambda: None)
    opkit.reconcile(SITES, registry=registry)(lambda: None)
    op = event_injector(declare(registry, protected=SITES))
    op.add("sites", "shop", "team-b")
    op.add("buckets", "photos", "team-b", spec={"secret": "shop"})
    op.add("buckets", "typo", "team-a", spec={})
    op.drain()
    op.delete(("namespaces", "team-b"))
    op.restart(kill=True)
    op.advance(15)
    assert not op.exists("namespaces", "team-b")


@pytest.mark.parametrize("has_cleanup", [True, False])
@pytest.mark.parametrize("watched", [[], ["team-a", "team-b", "platform"]])
@pytest.mark.parametrize("place", ["team-a", "platform"])
@pytest.mark.full(keep=2)
def test_a_broken_referrer_keeps_its_secret_across_a_restart(event_injector, registry, place, watched, has_cleanup):
    op = event_injector(declare(registry, has_cleanup=has_cleanup), namespaces=watched)
    secret = op.add("secrets", "login", place)
    first = op.add("buckets", "first", "team-b", spec={"secret": "login", "namespace": place})
    op.drain()
    bucket = op.add("buckets", "photos", "team-a", spec={"secret": "login", "namespace": place})
    op.drain()
    op.modify(bucket, BROKEN)
    op.delete(first)
    op.restart(kill=True)
    op.advance(15)
    op.delete(secret)
    op.advance(15)
    assert op.exists(secret)
    op.delete(bucket)
    op.advance(15)
    assert not op.exists(secret)


@pytest.mark.parametrize(("protected", "is_held"), [("secrets", False), ("storageclasses.storage.k8s.io", True)])
def test_only_a_cluster_scoped_object_is_usable_from_a_new_namespace(event_injector, registry, protected, is_held):
    op = event_injector(declare(registry, protected=protected))
    storage_class = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "login"}}
    shared = op.add(storage_class | {"provisioner": "disks"}) if is_held else op.add("secrets", "login", "platform")
    bucket = add_referrer(op, "team-b")
    op.add("buckets", "typo", "team-a", spec={})
    op.drain()
    op.delete(bucket)
    op.delete(shared)
    op.advance(15)
    assert op.exists(shared) == is_held


def test_a_broken_object_holds_neither_itself_nor_a_child_that_it_waits_for(event_injector, registry):
    opkit.references(BUCKETS, of=BUCKETS, protect=True, registry=registry)(lambda spec: spec["secret"])
    op = event_injector(declare(registry))
    owner = op.add("buckets", "login", spec={"secret": "login"})
    peer = op.add("buckets", "peer", spec={"secret": "login"})
    link = {"apiVersion": "example.com/v1", "kind": "Bucket", "name": "login", "uid": op.get(owner).uid}
    op.modify(op.add("secrets", "login"), {"metadata": {"ownerReferences": [link | {"blockOwnerDeletion": True}]}})
    op.drain()
    op.modify(owner, BROKEN)
    op.restart(kill=True)
    op.delete(peer)
    op.delete(owner, propagation="foreground")
    op.advance(30)
    assert not op.list("buckets") and not op.list("secrets")


@pytest.mark.parametrize("watch", ["secrets", opkit.watch("secrets", metadata_only=True)])
def test_the_annotation_is_bounded_and_leaves_with_the_finalizer(event_injector, registry, watch):
    own = {"kubectl.kubernetes.io/last-applied-configuration": "{}"}
    op = event_injector(declare(registry, protected=watch))
    secret = op.add("secrets", "login", "platform", annotations=own)
    buckets = []
    for teams, expected in [(["platform"], None), ("ba", "a,b"), (map(str, range(99)), "*")]:
        buckets += [add_referrer(op, team) for team in teams]
        op.drain()
        assert op.get(secret).annotations.get(USED_FROM) == expected
    for bucket in buckets:
        op.delete(bucket)
    op.drain()
    assert op.get(secret).annotations == own


def test_the_annotation_is_added_after_an_upgrade_and_restored_without_a_write_loop(event_injector, registry):
    op = event_injector(declare(registry))
    secret = op.add("secrets", "login", "platform", finalizers=["opkit.in-use.buckets.example.com/all.namespaces"])
    add_referrer(op, "team-a")
    op.drain()
    assert op.get(secret).annotations == {USED_FROM: "team-a"}
    op.modify(secret, {"metadata": {"annotations": None}})
    op.advance(15)
    assert not op.get(secret).annotations
    op.advance(300)
    assert op.get(secret).annotations == {USED_FROM: "team-a"}


def test_the_annotation_is_extended_after_a_brief_denial(event_injector, registry):
    op = event_injector(declare(registry))
    secret = op.add("secrets", "login", "platform")
    add_referrer(op, "team-a")
    op.advance(600)
    op.fail("patch", "secrets").once(status=403)
    add_referrer(op, "team-b")
    op.advance(301)
    assert op.get(secret).annotations == {USED_FROM: "team-a,team-b"}


def test_a_policy_against_the_annotation_blocks_nothing(event_injector, registry, caplog):
    @opkit.validate("secrets", registry=registry)
    def no_annotations(body):
        if body.annotations:
            raise opkit.Denied("no annotations")

    op = event_injector(declare(registry))
    secret = op.add("secrets", "login", "platform")
    bucket = add_referrer(op, "team-a")
    op.drain()
    op.delete(secret)
    op.advance(15)
    assert op.exists(secret) and f"Failed to update the annotation {USED_FROM}" in caplog.text
    op.delete(bucket)
    op.advance(15)
    assert not op.exists(secret)


@pytest.mark.rule("13.26")
@pytest.mark.parametrize("change", ["delete", "edit", "delete while down"])
def test_the_event_always_names_a_current_referrer(event_injector, registry, change):
    op = event_injector(declare(declare(registry), referring=SITES))
    secret = op.add("secrets", "login")
    names = [(kind, f"{kind}-{number}") for kind in ("buckets", "sites") for number in range(3)]
    referrers = {name: op.add(kind, name, spec={"secret": "login"}) for kind, name in names}
    op.drain()
    op.delete(secret)
    while referrers:
        op.advance(3)
        (message,) = in_use_messages(op)
        (named,) = [name for name in referrers if f"default/{name} refers" in message]
        if change == "edit":
            op.modify(referrers.pop(named), {"spec": {"secret": "other"}})
        else:
            op.delete(referrers.pop(named))
        if change == "delete while down":
            op.restart(kill=True)
    op.advance(3)
    assert not op.exists(secret)


@pytest.mark.rule("13.26")
def test_an_expired_event_is_posted_again(event_injector, registry):
    op = event_injector(declare(registry))
    secret = op.add("secrets", "login")
    op.add("buckets", "photos", spec={"secret": "login"})
    op.drain()
    op.delete(secret)
    op.settle()
    (expired,) = op.list("events")
    op.delete(("events", expired.name))
    op.advance(3000)
    assert in_use_messages(op) == [expired["message"]]


@pytest.mark.full
def test_many_broken_referrers_do_not_block_the_operator(event_injector, registry):
    op = event_injector(declare(registry, typed, has_cleanup=False))
    names = [f"login-{number}" for number in range(400)]
    for name in names:
        op.add("buckets", name, spec={}, finalizers=["example.com/other"])
    for name in names:
        op.delete(op.add("secrets", name, finalizers=["opkit.in-use.buckets.example.com/all.namespaces"]))
    op.advance(1)
    _, calls = count_calls(lambda: op.advance(10))
    assert calls < 2000 * len(names)
    assert len(op.list("secrets")) == len(names)
