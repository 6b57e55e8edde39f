"""Test that a protected object's own finalizers wait until nothing uses it."""

import pytest

import opkit

pytestmark = pytest.mark.rule("13.26")

BUCKETS = "buckets.v1.example.com"
SITES = "sites.v1.example.com"


def declare(registry, **options):
    """Declare Sites and Buckets that can refer to each other. Return the cleaned-up names, in order."""
    cleaned = []

    @opkit.reconcile(BUCKETS, owns=[SITES], cross_namespace=True, registry=registry, **options)
    async def reconcile(name, spec, cluster):
        if "childIn" in spec:
            meta = {"name": "child", "namespace": spec["childIn"]}
            await cluster.sync([site(meta, bucket=name)])

    async def cleanup(name):
        cleaned.append(name)

    def named(field):
        return lambda spec: [("default", spec[field])] if field in spec else []

    opkit.reconcile(SITES, registry=registry)(lambda: None)
    for resource in (BUCKETS, SITES):
        opkit.finalizer(resource, name="example.com/cleanup", registry=registry)(cleanup)
        opkit.references(BUCKETS, of=resource, protect=True, registry=registry)(named("bucket"))
        opkit.references(SITES, of=resource, protect=True, registry=registry)(named("site"))
    return cleaned


def site(meta, **spec):
    return {"apiVersion": "example.com/v1", "kind": "Site", "metadata": meta, "spec": spec}


def messages(op, reason):
    return [event["message"] for event in op.list("events") if event["reason"] == reason]


@pytest.mark.full(keep=1)
def test_a_chain_is_cleaned_up_from_its_start_whatever_the_filters(start, registry):
    cleaned = declare(registry)
    opkit.filter.update(BUCKETS, registry=registry)(lambda new, old: False)
    op = start(registry)
    buckets = [op.add("buckets", name, spec={"bucket": "c"}) for name in "cb"]  # c also refers to itself
    user = op.add("sites", "a", spec={"bucket": "b"})
    op.advance(5)
    for bucket in buckets:
        op.delete(bucket)
    op.advance(91)
    assert cleaned == []
    op.delete(user)
    op.advance(5)
    assert (cleaned, op.list("buckets"), messages(op, "ReferenceCycle")) == (["a", "b", "c"], [], [])


@pytest.mark.opkit_faults
@pytest.mark.full
def test_no_fault_starts_a_cleanup_early(event_injector, registry):
    cleaned = declare(registry)
    op = event_injector(registry)
    bucket = op.add("buckets", "b")
    op.settle()
    user = op.add("sites", "a", spec={"bucket": "b"})
    op.delete(bucket)
    op.settle()
    assert cleaned == []
    op.delete(user)
    op.settle()
    assert not op.exists(bucket)


def test_a_referrer_that_is_not_cached_yet_counts_and_is_explained(event_injector, registry):
    cleaned = declare(registry)
    op = event_injector(registry)
    bucket = op.add("buckets", "b")
    op.settle()
    op.watch("sites").hold()
    user = op.add("sites", "a", spec={"bucket": "b"})
    op.delete(bucket)
    op.advance(30)
    assert messages(op, "InUse") == ["The deletion of Bucket default/b waits, because Site default/a refers to it."]
    op.restart(kill=True)
    op.watch("sites").release()
    op.settle()
    assert "its finalizers wait, because Site default/a refers to it" in str(op.explain(bucket))
    op.delete(user)
    op.advance(1)
    assert cleaned == ["a", "b"]


@pytest.mark.full(keep=2)
def test_another_operator_protects_too_and_a_long_wait_is_a_warning(start, registry):
    cleaned = declare(registry)
    op = start(registry)
    bucket = op.add("buckets", "b", finalizers=["cdn.in-use.origins.example.org/all.namespaces"])
    op.advance(5)
    op.delete(bucket)
    op.advance(2000)
    assert cleaned == [] and "cdn.in-use" in messages(op, "StillInUse")[0]
    op.modify(bucket, {"metadata": {"finalizers": op.get(bucket).metadata["finalizers"][1:]}})
    op.advance(3)
    assert cleaned == ["b"]


@pytest.mark.full(keep=1)
def test_a_cycle_is_reported_and_ends_with_a_reference(start, registry, caplog):
    cleaned = declare(registry)
    op = start(registry)
    first = op.add("sites", "a", spec={"bucket": "b"})
    others = [op.add("buckets", "b", spec={"bucket": "c"}), op.add("buckets", "c", spec={"site": "a"})]
    op.advance(5)
    for member in (first, *others):
        op.delete(member)
    op.advance(30)
    cycle = "Site default/a -> Bucket default/b -> Bucket default/c -> Site default/a. Remove one"
    assert cleaned == [] and cycle in str(messages(op, "ReferenceCycle")) and cycle in caplog.text
    op.modify(first, {"spec": {"bucket": None}})
    op.advance(15)
    assert cleaned == ["b", "c", "a"]


@pytest.mark.parametrize(
    ("namespace", "propagation", "expected"),
    [
        ("apps", "background", ["b", "child"]),
        ("apps", "foreground", ["b", "child"]),
        ("apps", "orphan", []),
        ("default", "background", ["b"]),
        ("default", "foreground", ["child", "b"]),
        ("default", "orphan", []),
    ],
)
@pytest.mark.full(keep=3)
def test_an_owner_does_not_wait_for_a_child_that_waits_for_it(start, registry, namespace, propagation, expected):
    cleaned = declare(registry)
    op = start(registry)
    op.add("namespaces", "apps")
    bucket = op.add("buckets", "b", spec={"childIn": namespace})
    op.advance(5)
    op.delete(bucket, propagation=propagation)
    op.advance(30)
    assert (cleaned, op.exists(bucket)) == (expected, "child" not in expected)
    assert bool(messages(op, "ReferenceCycle")) == (expected == ["b"])


@pytest.mark.parametrize("spec", [{"bucket": "b"}, {"site": "child"}])
@pytest.mark.full(keep=2)
def test_an_owner_waits_for_other_users_of_itself_or_of_such_a_child(start, registry, spec):
    cleaned = declare(registry)
    op = start(registry)
    bucket = op.add("buckets", "b", spec={"childIn": "default"})
    user = op.add("sites", "a", spec=spec)
    op.advance(5)
    op.delete(bucket)
    op.advance(30)
    assert cleaned == []
    op.delete(user)
    op.advance(15)
    assert cleaned == ["a", "b"]


def test_an_owner_does_not_wait_for_a_grandchild(event_injector, registry):
    cleaned = declare(registry)
    op = event_injector(registry)
    op.add("namespaces", "apps")
    bucket = op.add("buckets", "b", spec={"childIn": "apps"})
    op.settle()
    uid = op.get("sites", "child", "apps").metadata["uid"]
    owner = {"apiVersion": "example.com/v1", "kind": "Site", "name": "child", "uid": uid}
    op.add(site({"name": "grandchild", "namespace": "apps", "ownerReferences": [owner]}, bucket="b"))
    op.settle()
    op.delete(bucket)
    op.settle()
    assert cleaned == ["b", "child", "grandchild"]


def test_finalizing_on_a_selector_exit_waits_too(event_injector, registry):
    cleaned = declare(registry, label_selector="team")
    settings = opkit.Settings()
    settings.finalizers.on_leave = "finalize"
    op = event_injector(registry, settings)
    bucket = op.add("buckets", "b", labels={"team": "red"})
    user = op.add("sites", "a", spec={"bucket": "b"})
    op.settle()
    op.modify(bucket, {"metadata": {"labels": None}})
    op.settle()
    assert cleaned == []
    op.delete(user)
    op.advance(11)
    assert cleaned == ["a", "b"]


def test_a_namespace_is_cleaned_up_in_the_order_of_use(event_injector, registry):
    cleaned = []
    opkit.references(BUCKETS, of=SITES, protect=True, registry=registry)(lambda: "b")
    for resource in (BUCKETS, SITES):
        opkit.reconcile(resource, registry=registry)(lambda: None)
        opkit.finalizer(resource, name="example.com/cleanup", registry=registry)(lambda name: cleaned.append(name))
    op = event_injector(registry)
    shop = op.add("namespaces", "shop")
    op.add("buckets", "b", namespace="shop")
    op.add("sites", "a", namespace="shop")
    op.settle()
    op.delete(shop)
    op.settle()
    assert (cleaned, op.exists(shop)) == (["a", "b"], False)


def test_a_finalizer_can_delete_the_child_that_refers_to_its_owner(event_injector, registry):
    cleaned = declare(registry)

    @opkit.finalizer(BUCKETS, registry=registry)
    async def delete_child(cluster):
        await cluster.delete(SITES, "child")

    op = event_injector(registry)
    bucket = op.add("buckets", "b", spec={"childIn": "default"})
    op.settle()
    op.delete(bucket)
    op.settle()
    assert (cleaned, op.exists(bucket), messages(op, "ReferenceCycle")) == (["b", "child"], False, [])


def test_a_failed_list_starts_no_cleanup(event_injector, registry):
    cleaned = declare(registry)
    op = event_injector(registry)
    bucket = op.add("buckets", "b")
    op.settle()
    op.fail("list", "sites").times(2, status=403)
    op.delete(bucket)
    op.drain()
    assert cleaned == []
    op.settle()
    assert cleaned == ["b"]


@pytest.mark.parametrize("namespace", ["default", "other"])
def test_a_copy_of_a_child_protects_the_owner_like_any_referrer(event_injector, registry, namespace):
    cleaned = declare(registry)
    op = event_injector(registry)
    op.add("namespaces", "other")
    bucket = op.add("buckets", "b", spec={"childIn": "other"})
    op.advance(5)
    child = op.get("sites", "child", "other")
    meta = {"name": "copy", "namespace": namespace, "labels": child.labels, "annotations": child.annotations}
    duplicate = op.add(site(meta, bucket="b"))
    op.advance(5)
    op.delete(bucket)
    op.advance(100)
    assert cleaned == []
    op.delete(duplicate)
    op.advance(100)
    assert cleaned == ["copy", "b", "child"]


def test_a_cleanup_waits_while_the_references_of_a_possible_user_cannot_be_read(event_injector, registry):
    cleaned = []
    opkit.reconcile(BUCKETS, registry=registry)(lambda: None)
    opkit.reconcile(SITES, label_selector="!other", registry=registry)(lambda: None)
    opkit.references(BUCKETS, of=SITES, protect=True, registry=registry)(lambda spec: spec["bucket"])
    opkit.finalizer(BUCKETS, name="example.com/cleanup", registry=registry)(lambda name: cleaned.append(name))
    op = event_injector(registry)
    bucket = op.add("buckets", "a")
    user = op.add(site({"name": "user"}, bucket="a"))
    op.settle()
    unreadable = op.add(site({"name": "unreadable", "labels": {"other": "x"}, "finalizers": ["example.org/x"]}))
    op.delete(bucket)
    op.delete(user)
    op.advance(60)
    assert cleaned == []
    op.modify(unreadable, {"spec": {"bucket": "b"}})
    op.advance(600)
    assert (cleaned, op.exists(bucket)) == (["a"], False)
