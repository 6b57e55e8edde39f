"""Test that the controllers of `"*.group"` follow API discovery."""

import random

import pytest

import opkit
from opkit.testing import disturb
from tests.support.sizes import cases
from tests.unit.runtime.wildcards.kinds import ALL, GROUP, SHOPS, SITES, composer, config_map, crd, crd_of

BOTH_WAYS = pytest.mark.parametrize("owns", ["*", ["configmaps"]], ids=["any", "named"])


def names(op, resource="configmaps"):
    return sorted(one.name for one in op.list(resource))


@BOTH_WAYS
def test_kinds_are_reconciled_whenever_they_are_installed(event_injector, registry, owns):
    op = event_injector(composer(registry, owns=owns))
    op.apply(crd("Site"))
    op.add(SITES, "books")
    op.settle()
    op.apply(crd("Shop"))
    op.apply(crd("Other", group="example.org"))
    shop = op.add(SHOPS, "books")
    op.add("others.v1.example.org", "books")
    op.settle()

    assert names(op) == ["shops-books", "sites-books"]
    assert op.get(shop).status == {"kind": "Shop"}


@pytest.mark.parametrize("name", [(f"*.v1.{GROUP}",), (GROUP, "*"), (GROUP, "v1", "*"), (f"{GROUP}/v1", "*")])
def test_every_spelling_of_a_resource_works(event_injector, registry, name):
    opkit.reconcile(*name, registry=registry)(lambda patch: patch.status.update(seen=True))
    op = event_injector(registry)
    op.apply(crd("Site"))
    site = op.add(SITES, "books")
    op.settle()

    assert op.get(site).status == {"seen": True}


@pytest.mark.parametrize(("name", "expected"), [(ALL, {"Site v2", "Shop v1"}), (f"*.v2.{GROUP}", {"Site v2"})])
def test_each_kind_has_its_best_version_unless_one_is_named(event_injector, registry, name, expected):
    seen = set()
    opkit.reconcile(name, registry=registry)(lambda resource: seen.add(f"{resource.kind} {resource.version}"))
    op = event_injector(registry)
    op.apply(crd("Site", "v1", "v2"))
    op.apply(crd("Shop"))
    op.add(SITES, "books")
    op.add(SHOPS, "books")
    op.settle()

    assert seen == expected


@BOTH_WAYS
def test_a_change_of_a_child_reconciles_only_its_owner(event_injector, registry, owns):
    op = event_injector(composer(registry, owns=owns))
    for kind, resource in (("Site", SITES), ("Shop", SHOPS)):
        op.apply(crd(kind))
        op.add(resource, "books", spec={"text": "a"})
    op.settle()
    before = len(op.calls())

    op.modify(("configmaps", "shops-books"), {"data": {"text": "edited"}})
    op.settle()
    op.delete(("configmaps", "sites-books"))
    op.settle()

    assert [call.uid for call in op.calls()[before:]] == [op.get(SHOPS, "books").uid, op.get(SITES, "books").uid]
    assert [one["data"] for one in op.list("configmaps")] == [{"text": "a"}] * 2


def test_an_owner_learns_that_a_child_has_lost_its_marks(event_injector, registry):
    @opkit.reconcile(ALL, owns=["configmaps"], registry=registry)
    def count(secondary, patch):
        patch.status["children"] = len(secondary("configmaps"))

    op = event_injector(registry)
    op.apply(crd("Site"))
    site = op.add(SITES, "books")
    owner = {"apiVersion": f"{GROUP}/v1", "kind": "Site", "name": "books", "uid": op.get(site).uid}
    op.add({**config_map("page"), "metadata": {"name": "page", "ownerReferences": [owner]}})
    op.settle()
    assert op.get(site).status == {"children": 1}

    op.modify(("configmaps", "page"), {"metadata": {"ownerReferences": None}})
    op.settle()
    assert op.get(site).status == {"children": 0}


def test_a_run_sees_its_own_writes_while_the_watch_lags(event_injector, registry):
    seen = []

    @opkit.reconcile(ALL, owns=["configmaps"], registry=registry)
    async def create(name, body, secondary, cluster):
        seen.append(len(secondary("configmaps")))
        if secondary("configmaps", name) is None:
            await cluster.create(config_map(name), owner=body)

    op = event_injector(registry)
    op.apply(crd("Site"))
    op.watch("configmaps").hold()
    op.add(SITES, "books")
    op.drain()

    assert seen == [0, 1]


def test_objects_of_one_kind_can_be_children_of_another(event_injector, registry):
    @opkit.reconcile(ALL, owns="*", registry=registry)
    async def compose(name, resource, cluster, patch):
        site = {"apiVersion": f"{GROUP}/v1", "kind": "Site", "metadata": {"name": name}}
        (child,) = await cluster.sync([site if resource.kind == "Shop" else config_map(name)])
        patch.status["ready"] = resource.kind == "Site" or child.status.get("ready", False)

    op = event_injector(registry)
    op.apply(crd("Site"))
    op.apply(crd("Shop"))
    shop = op.add(SHOPS, "books")
    op.settle()
    assert op.get(shop).status == {"ready": True}

    op.delete(crd_of("shops"))
    op.settle()
    assert names(op, SITES) == names(op) == []


@pytest.mark.parametrize("name", [SITES, f"sites.{GROUP}", f"Site.{GROUP}"])
def test_a_named_kind_is_left_to_its_decorator(event_injector, registry, name):
    @opkit.reconcile(name, registry=registry)
    def named(): ...

    @opkit.finalizer(ALL, name="example.com/cleanup", registry=registry)
    def clean_up(): ...

    op = event_injector(composer(registry))
    op.apply(crd("Site"))
    op.apply(crd("Shop"))
    site, shop = op.add(SITES, "books"), op.add(SHOPS, "books")
    op.settle()

    assert {call.handler for call in op.calls(ref=site)} == {"named"}
    assert {call.handler for call in op.calls(ref=shop)} == {"compose"}
    assert op.get(site).metadata.get("finalizers") is None


def test_a_kind_that_is_only_a_secondary_resource_is_not_left_out(event_injector, registry):
    opkit.reconcile("secrets", owns=[SITES], registry=registry)(lambda: None)
    op = event_injector(composer(registry))
    op.add(SITES, "books")
    op.settle()

    assert names(op) == ["sites-books"]


def test_the_other_decorators_apply_to_each_kind(event_injector, registry):
    log, versions = [], {"Site": 1, "Shop": 1}

    @opkit.reconcile(ALL, registry=registry)
    def reconcile(resource, secondary, patch):
        patch.status["found"] = [one.name for one in secondary("secrets")]
        log.append(f"reconcile {resource.kind}")

    @opkit.filter.generic(ALL, registry=registry)
    def is_wanted(body):
        return body.name != "ignored"

    @opkit.references("secrets", of=ALL, registry=registry)
    def secret(resource, name):
        return f"{resource.singular}-{name}"

    @opkit.poll(of=ALL, interval=60, registry=registry)
    def poll_all(resource):
        return {"books": versions[resource.kind]}

    @opkit.finalizer(ALL, name="example.com/cleanup", registry=registry)
    def clean_up(resource):
        log.append(f"clean up {resource.kind}")

    @opkit.delete(ALL, registry=registry)
    def forget(resource):
        log.append(f"forget {resource.kind}")

    op = event_injector(registry)
    for kind, resource in (("Site", SITES), ("Shop", SHOPS)):
        op.apply(crd(kind))
        op.add(resource, "books")
        op.add(resource, "ignored")
    op.settle()
    assert sorted(log) == ["reconcile Shop", "reconcile Site"]
    log.clear()

    op.add("secrets", "site-books")
    op.settle()
    versions["Shop"] = 2
    op.advance(61)
    op.delete((SHOPS, "books"))
    op.settle()

    assert log == ["reconcile Site", "reconcile Shop", "clean up Shop", "forget Shop"]
    assert op.get(SITES, "books").status == {"found": ["site-books"]}


@pytest.mark.parametrize(
    ("resource", "target"),
    [
        ("secrets", lambda name: name),
        ("secrets", lambda name: opkit.select({"for": name})),
        ("*", lambda name: {"apiVersion": "v1", "kind": "Secret", "name": name}),
    ],
    ids=["name", "selector", "any kind"],
)
def test_an_object_follows_what_it_refers_to(event_injector, registry, resource, target):
    opkit.references(resource, of=ALL, registry=registry)(lambda spec: target(spec["secret"]))

    @opkit.reconcile(ALL, registry=registry)
    def reconcile(secondary, patch):
        patch.status["found"] = [one.name for one in secondary("secrets")]

    op = event_injector(registry)
    op.apply(crd("Site"))
    op.apply(crd("Shop"))
    site, shop = op.add(SITES, "books", spec={"secret": "a"}), op.add(SHOPS, "books", spec={"secret": "b"})

    def found():
        op.settle()
        return [op.get(one).status["found"] for one in (site, shop)]

    assert found() == [[], []]
    op.add("secrets", "a", labels={"for": "a"})
    op.add("secrets", "c", labels={"for": "c"})
    assert found() == [["a"], []]
    op.modify(shop, {"spec": {"secret": "c"}})
    assert found() == [["a"], ["c"]]
    op.delete(("secrets", "c"))
    op.modify(("secrets", "a"), {"metadata": {"labels": None}})
    assert found() == [["a"] if target("a") == "a" or resource == "*" else [], []]


def test_a_mapper_names_objects_of_each_kind(event_injector, registry):
    opkit.secondary("secrets", of=ALL, registry=registry)(lambda name: name)
    op = event_injector(composer(registry))
    op.apply(crd("Site"))
    op.apply(crd("Shop"))
    site, shop = op.add(SITES, "books"), op.add(SHOPS, "books")
    op.settle()
    op.add("secrets", "books")
    op.settle()

    assert len(op.calls(ref=site)) == len(op.calls(ref=shop)) == 2


def test_a_forbidden_kind_fails_alone_and_recovers(event_injector, registry):
    op = event_injector(composer(registry))
    for kind, resource in (("Site", SITES), ("Shop", SHOPS)):
        op.apply(crd(kind))
        op.add(resource, "books")
    op.fail("list", "sites").times(5, status=403)
    op.drain()

    assert names(op) == ["shops-books"]
    assert op._process.operator.is_ready
    assert op.metric("opkit_streams_failing", resource=f"sites.{GROUP}") == 1
    op.settle()
    assert names(op) == ["shops-books", "sites-books"]


def test_no_object_counts_as_deleted_while_its_crd_serves_no_version(event_injector, registry):
    opkit.delete(ALL, registry=registry)(lambda: pytest.fail("the object exists"))
    op = event_injector(composer(registry))
    op.apply(crd("Site"))
    op.add(SITES, "books")
    op.settle()
    disabled = crd("Site")
    disabled["spec"]["versions"][0]["served"] = False

    op.apply(disabled)
    op.advance(120)
    op.apply(crd("Site"))
    op.modify((SITES, "books"), {"spec": {"text": "new"}})
    op.settle()

    assert {call.handler for call in op.calls()} == {"compose"}
    assert op.get("configmaps", "sites-books")["data"] == {"text": "new"}


def test_each_controller_has_its_metrics_and_history(event_injector, registry):
    opkit.reconcile("shops.v1.example.org", registry=registry)(lambda: None)
    op = event_injector(composer(registry, controller="composer"))
    op.apply(crd("Site"))
    op.apply(crd("Shop"))
    site = op.add(SITES, "books")
    op.add(SHOPS, "books")
    op.settle()

    runs = "controller_runtime_reconcile_total"
    assert [op.metric(runs, controller=name) for name in ("sites", f"shops.{GROUP}", "shops")] == [1, 1, 0]
    assert op.metric("opkit_objects", resource=f"sites.{GROUP}") == 1
    assert "configmap" in str(op.explain(site)).lower()


def test_an_operator_without_a_named_watch_is_fit_to_lead(replicas, registry):
    group = replicas(composer(registry), n=2)
    group.apply(crd("Site"))
    group.advance(60)
    group.leader.stop()
    group.advance(1)

    assert group.leader is not None
    assert "opkit/unready-holder" not in group.list("leases")[0].metadata["annotations"]


def test_a_new_kind_does_not_make_a_declared_name_ambiguous(event_injector, registry):
    @opkit.reconcile("sites.v1.example.org", registry=registry)
    def count(cluster, patch):
        patch.status["sites"] = len(cluster.list("sites"))

    op = event_injector(composer(registry))
    op.apply(crd("Site"))
    named = op.add("sites.v1.example.org", "books")
    op.settle()

    assert op.get(named).status == {"sites": 1}


def test_the_history_has_the_writes_of_an_injected_client(event_injector, registry):
    kubernetes = pytest.importorskip("kubernetes")

    @opkit.reconcile(ALL, registry=registry)
    def create(api: kubernetes.client.ApiClient):
        kubernetes.client.CoreV1Api(api).create_namespaced_config_map("default", config_map("page"))

    op = event_injector(registry)
    op.apply(crd("Site"))
    site = op.add(SITES, "books")
    op.settle()

    assert "page" in str(op.explain(site))


def test_a_task_waits_for_each_kind_that_can_be_listed(event_injector, registry):
    results = []
    opkit.task(registry=registry)(lambda trigger: results.append(trigger(SITES, "books", "default")))
    op = event_injector(composer(registry))
    op.apply(crd("Site"))
    op.apply(crd("Shop"))
    op.add(SITES, "books")
    op.fail("list", "sites").delay(5)
    op.fail("list", "shops").times(1000, status=403)
    op.advance(10)

    assert results == [True]


def test_only_the_leader_works_and_a_standby_knows_the_new_kinds(replicas, registry):
    group = replicas(composer(registry), n=2)
    group.settle()
    first = group.leader
    group.apply(crd("Site"))
    group.add(SITES, "books")
    group.settle()
    assert len(first.calls()) == len(group.calls()) == 1

    first.cut()
    group.apply(crd("Shop"))
    group.add(SHOPS, "books")
    group.advance(60)
    first.heal()
    group.check_reconciled()

    assert names(group) == ["shops-books", "sites-books"]
    assert len(first.calls()) == 1


@pytest.mark.opkit_faults
def test_the_life_of_a_kind_survives_any_fault(event_injector, registry):
    opkit.finalizer(ALL, name="example.com/cleanup", registry=registry)(lambda: None)
    op = event_injector(composer(registry), production_pruning=True)
    op.settle()
    op.apply(crd("Site"))
    site = op.add(SITES, "books", spec={"text": "a"})
    op.settle()
    assert names(op) == ["sites-books"]
    op.modify(site, {"spec": {"text": "b"}})
    op.settle()
    assert op.get("configmaps", "sites-books")["data"] == {"text": "b"}
    op.delete(crd_of("sites"))
    op.settle()
    assert names(op) == []
    assert not op.exists(crd_of("sites"))


@pytest.mark.opkit_interleavings(cases(12))
def test_kinds_that_come_and_go_survive_faults_of_two_replicas(replicas, registry):
    opkit.finalizer(ALL, name="example.com/cleanup", registry=registry)(lambda: None)
    group, choose = replicas(composer(registry), n=2), random.Random(0).choice

    def change():
        kind = choose(["Site", "Shop", "Blog"])
        definition, books = crd_of(f"{kind.lower()}s"), (f"{kind.lower()}s.v1.{GROUP}", "books")
        if not group.exists(definition):
            group.apply(crd(kind))
            group.add(*books, spec={"text": "new"})
        elif not group.get(definition).metadata.get("deletionTimestamp"):
            choose(
                [lambda: group.delete(definition), lambda: group.modify(books, {"spec": {"text": str(group.now)}})]
            )()

    disturb(group, 120, change=change)
    group.check_reconciled()

    plurals = [one.spec["names"]["plural"] for one in group.list("customresourcedefinitions")]
    wanted = {f"{plural}-books": group.get(f"{plural}.v1.{GROUP}", "books").spec for plural in plurals}
    assert {one.name: one["data"] for one in group.list("configmaps")} == wanted


def test_check_reconciled_covers_each_kind(replicas, registry, mocker):
    group = replicas(composer(registry), n=2)
    group.apply(crd("Shop"))
    group.apply(crd("Site"))
    group.add(SHOPS, "books")
    group.add(SITES, "books")
    mocker.patch("opkit._workqueue.coordinator.Coordinator.add")  # a bug that loses every request

    with pytest.raises(AssertionError, match=r"(?s)shops default/books.*sites default/books"):
        group.check_reconciled()


def test_it_converges(event_injector, registry):
    op = event_injector(composer(registry))
    op.apply(crd("Site"))
    op.add(SITES, "books")
    op.settle()
    op.check_converges()
    assert names(op) == ["sites-books"]
