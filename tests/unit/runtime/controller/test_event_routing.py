"""Test which watches a resource's controllers need, and which controllers its events and writes reach."""

import pytest

import opkit
from opkit import Trigger

WEBAPPS = ("example.com", "v1", "webapps")
GADGETS = ("example.com", "v1", "gadgets")
CRD = ("customresourcedefinitions", "webapps.example.com")
OURS = "example.com/cleanup"

ALL = {}
ON = {"label_selector": "on=yes"}
ALSO = {"label_selector": "also=yes"}
NAMED = {"field_selector": "metadata.name=a"}


@pytest.fixture
def declare(registry):
    """Return a function that declares the controllers `c0`, `c1`, ... with these options, and returns settings."""

    def make(*controllers, strategy="shared", on_leave=None):
        for number, options in enumerate(controllers):

            @opkit.reconcile(*WEBAPPS, controller=f"c{number}", registry=registry, **options)
            async def reconcile():
                pass

        settings = opkit.Settings()
        settings.watch.strategy = strategy
        if on_leave is not None:
            settings.finalizers.on_leave = on_leave

            @opkit.finalizer(*WEBAPPS, name=OURS, registry=registry)
            async def cleanup():
                pass

        return settings

    return make


def selectors(group, plural="webapps"):
    """Return the selector of each watch of a resource, or an empty string for a watch without one."""
    scopes = [watch.scope for watch in group[0].operator.statistics().watches if watch.scope.resource.plural == plural]
    return sorted(",".join(filter(None, [scope.label_selector, scope.field_selector])) for scope in scopes)


def relabel(op, ref, **labels):
    op.modify(ref, {"metadata": {"labels": labels}})
    op.settle()


# Watch selection.


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("controllers", "options", "expected"),
    [
        ([ALL], {}, [""]),
        ([ON], {}, ["on=yes"]),
        ([ON, ON], {}, [""]),
        ([ON, ON], {"strategy": "per-controller"}, ["on=yes"]),
        ([ON, ALL], {"strategy": "per-controller"}, ["", "on=yes"]),
        ([ON], {"on_leave": "detach"}, ["on=yes"]),
        ([ON], {"on_leave": "keep"}, [""]),
        ([NAMED], {"on_leave": "keep"}, ["metadata.name=a"]),
        ([ON, NAMED], {}, ["", "metadata.name=a"]),
    ],
)
def test_controllers_share_watches_where_possible(replicas, registry, declare, controllers, options, expected):
    group = replicas(registry, n=1, settings=declare(*controllers, **options))
    group.settle()
    assert selectors(group) == expected


def test_keep_policy_without_a_finalizer_leaves_the_selector_to_the_server(replicas, registry, declare):
    settings = declare(ON)
    settings.finalizers.on_leave = "keep"
    group = replicas(registry, n=1, settings=settings)
    group.settle()
    assert selectors(group) == ["on=yes"]


@pytest.mark.rule("13.5")
@pytest.mark.parametrize(("owned", "expected"), [(ALL, ["", "on=yes"]), (ON, ["on=yes"])])
def test_primary_and_secondary_watches_with_equal_options_are_shared(replicas, registry, declare, owned, expected):
    for name in ("one", "other"):

        @opkit.reconcile(*GADGETS, controller=name, owns=[opkit.watch(WEBAPPS, **owned)], registry=registry)
        async def owner():
            pass

    group = replicas(registry, n=1, settings=declare(ON))
    group.settle()
    assert selectors(group) == expected


# Routing of changes.


def test_event_reaches_only_the_consumers_of_its_watch(event_injector, registry, declare):

    @opkit.reconcile(*GADGETS, registry=registry)
    async def gadget():
        pass

    @opkit.secondary(*WEBAPPS, of=GADGETS, registry=registry)
    def same_name(name):
        return name

    op = event_injector(registry, declare(ON, ALL, strategy="per-controller"))
    op.add("gadgets", "b")
    op.settle()
    op.add("webapps", "a", labels={"on": "yes"})
    op.add("webapps", "b")
    op.settle()
    assert sorted((call.controller, call.name) for call in op.calls("reconcile")) == [
        ("c0", "a"),
        ("c1", "a"),
        ("c1", "b"),
    ]
    assert [call.trigger for call in op.calls("gadget")] == [{Trigger.ADDED}, {Trigger.SECONDARY}]
    assert not op.filtered()


def test_discarded_change_is_reconciled_once_the_relist_succeeds(event_injector, registry, declare):
    settings = declare(ALL)
    settings.parallel.conflict = "discard"
    op = event_injector(registry, settings)
    with op.pause("reconcile"):
        web = op.add("webapps", "a", spec={"n": 1})
        op.drain()
        op.modify(web, {"spec": {"n": 2}})
        op.drain()
    op.fail("list", "webapps").delay(20)
    op.watch("webapps").expire()
    op.advance(15)
    assert len(op.calls()) == 1
    op.settle()
    assert len(op.calls()) == 2


def test_deletion_releases_the_memo(event_injector, registry):
    released = []

    class Connection:
        def __del__(self):
            released.append(True)

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(memo):
        if "connection" not in memo:
            memo["connection"] = Connection()

    op = event_injector(registry)
    web = op.add("webapps", "a", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert len(op.calls()) == 2 and not released
    op.delete(web)
    op.settle()
    assert released == [True]


# Objects that leave a selector.


@pytest.mark.parametrize("strategy", ["shared", "per-controller"])
def test_finalizer_stays_until_no_controller_selects_the_object(event_injector, registry, declare, strategy):
    op = event_injector(registry, declare(ON, ALSO, strategy=strategy, on_leave="finalize"))
    web = op.add("webapps", "a", labels={"on": "yes"})
    op.settle()
    relabel(op, web, on=None, also="yes")
    assert op.get(web).metadata["finalizers"] == [OURS] and not op.calls("cleanup")
    relabel(op, web, also=None)
    assert not op.get(web).metadata.get("finalizers") and len(op.calls("cleanup")) == 1


@pytest.mark.rule("8.12")
@pytest.mark.parametrize(
    ("controllers", "finalizers"),
    [([ON], []), ([ON, ALSO], []), ([ON, ALL], [OURS]), ([ALL], [OURS])],
)
def test_startup_removes_finalizers_from_unselected_objects_in_each_namespace(
    event_injector, registry, declare, controllers, finalizers
):
    op = event_injector(registry, declare(*controllers, on_leave="detach"), namespaces=["one", "other"])
    webs = [op.add("webapps", "a", namespace, labels={"on": "yes"}) for namespace in ("one", "other")]
    op.settle()
    assert [op.get(web).metadata["finalizers"] for web in webs] == [[OURS], [OURS]]
    op.restart(kill=True)
    for web in webs:
        op.modify(web, {"metadata": {"labels": None}})
    op.settle()
    assert [op.get(web).metadata.get("finalizers", []) for web in webs] == [finalizers, finalizers]


@pytest.mark.rule("9.4")
@pytest.mark.parametrize(("on_leave", "reason"), [("keep", "DELETED"), ("detach", "UNKNOWN")])
def test_deletion_needs_a_get_only_if_the_server_applies_the_selector(
    event_injector, registry, declare, on_leave, reason
):
    reasons = []
    settings = declare(ON, on_leave=on_leave)
    settings.finalizers.auto_attach = False  # running a finalizer needs a GET of its own

    @opkit.delete(*WEBAPPS, registry=registry)
    async def gone(reason):
        reasons.append(str(reason))

    op = event_injector(registry, settings)
    web = op.add("webapps", "a", labels={"on": "yes"})
    op.settle()
    op.fail("get", "webapps").times(1000, status=500)
    op.delete(web)
    op.settle()
    assert reasons == [reason]


def test_leaving_a_secondary_selector_is_not_a_selector_exit(event_injector, registry, declare, caplog):

    @opkit.reconcile(*GADGETS, owns=[opkit.watch(WEBAPPS, **ALSO)], registry=registry)
    async def owner():
        pass

    op = event_injector(registry, declare(ON, on_leave="finalize"))
    web = op.add("webapps", "a", labels={"on": "yes", "also": "yes"})
    op.settle()
    op.fail("get", "webapps").once(status=500)  # a check for a selector exit would read the object, and log this
    relabel(op, web, also=None)
    assert "Failed to remove the finalizers" not in caplog.text
    assert op.get(web).metadata["finalizers"] == [OURS] and not op.calls("cleanup")


def test_new_leader_reconciles_every_selected_object_as_added(event_injector, registry, declare):
    op = event_injector(registry, declare(ON, ALSO))
    op.add("webapps", "a", labels={"on": "yes"})
    op.add("webapps", "b", labels={"on": "yes", "also": "yes"})
    op.add("webapps", "unselected")
    op.settle()
    before = len(op.calls())
    op.lose_leadership()
    op.gain_leadership()
    op.settle()
    calls = op.calls()[before:]
    assert sorted((call.controller, call.name) for call in calls) == [("c0", "a"), ("c0", "b"), ("c1", "b")]
    assert all(call.trigger == {Trigger.ADDED} for call in calls)


# Writes.


def test_event_that_arrives_during_a_write_is_delivered_after_it(event_injector, registry, declare):

    @opkit.reconcile(*GADGETS, registry=registry)
    async def gadget(cluster):
        await cluster.patch(WEBAPPS, "a", "default", {"metadata": {"labels": {"seen": "yes"}}})

    op = event_injector(registry, declare(ALL))
    web = op.add("webapps", "a", spec={"n": 1})
    op.settle()
    op.fail("patch", "webapps").delay(10).once(status=500)
    op.add("gadgets", "g")
    op.advance(1)
    op.modify(web, {"spec": {"n": 2}})
    op.advance(8)
    assert len(op.calls("reconcile")) == 1
    op.advance(1)
    assert len(op.calls("reconcile")) == 2


def test_watch_can_start_during_a_write(event_injector, registry):
    seen = []

    @opkit.reconcile(*WEBAPPS, registry=registry, **ON)
    async def reconcile(patch):
        patch.status["done"] = True

    @opkit.reconcile(*GADGETS, registry=registry)
    async def gadget(secondary):
        seen[:] = [web.status for web in secondary("webapps")]

    @opkit.secondary(*WEBAPPS, of=GADGETS, registry=registry)
    def same_name(name):
        return name

    op = event_injector(registry)
    crd = ("customresourcedefinitions", "gadgets.example.com")
    spec = op.get(*crd).spec
    op.delete(crd)
    op.fail("patch", "webapps", "status").delay(10)
    op.add("webapps", "a", labels={"on": "yes"})
    op.advance(5)
    op.add(*crd, spec=spec)
    op.add("gadgets", "a")
    op.settle()
    assert [call.outcome for call in op.calls("reconcile")] == ["success"]
    assert seen == [{"done": True}]


@pytest.mark.rule("13.8")
@pytest.mark.parametrize("version", ["v1", "v1beta1"], ids=["watched-version", "other-version"])
def test_write_reaches_every_cache_of_the_kind_while_the_watches_lag(event_injector, registry, version):
    seen = []

    # The pinned primary and the unpinned secondary are cached separately.
    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(spec):
        seen.append(("primary", spec["n"]))

    @opkit.reconcile(*GADGETS, registry=registry)
    async def gadget(cluster, secondary):
        await cluster.patch(("example.com", version, "webapps"), "a", "default", {"spec": {"n": 2}})
        seen.append(("secondary", secondary("webapps", "a").spec["n"]))

    @opkit.secondary("example.com", "webapps", of=GADGETS, registry=registry)
    def same_name(name):
        return name

    op = event_injector(registry)
    (v1,) = op.get(*CRD).spec["versions"]
    versions = [v1, {**v1, "name": "v1beta1", "storage": False}]
    op.modify(CRD, {"spec": {"versions": versions}})
    op.add("webapps", "a", spec={"n": 1})
    op.settle()
    op.watch("webapps").hold()
    op.add("gadgets", "a")
    op.advance(1)
    op.trigger(("webapps", "a"))
    assert seen == [("primary", 1), ("secondary", 2), ("primary", 2)]


@pytest.mark.parametrize(("namespace", "reconciles"), [("one", 2), ("unwatched", 1)])
def test_child_missing_from_a_list_counts_only_in_a_watched_namespace(event_injector, registry, namespace, reconciles):

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(cluster):
        await cluster.list(GADGETS, namespace)

    @opkit.secondary(*GADGETS, of=WEBAPPS, registry=registry)
    def parent():
        return [("one", "a")]

    op = event_injector(registry, namespaces=["one"])
    op.add("namespaces", "one")
    op.settle()
    op.watch("gadgets").hold()
    child = op.add("gadgets", "child", namespace)
    op.add("webapps", "a", "one")
    op.drain()
    op.delete(child)
    op.watch("gadgets").expire()
    op.settle()
    assert len(op.calls()) == reconciles


# Triggers and inspection.


def test_trigger_is_queued_by_each_named_controller_that_selects_the_object(event_injector, registry, declare):
    op = event_injector(registry, declare(ON, ALL, ALSO))
    web = op.add("webapps", "a", labels={"also": "yes"})
    op.settle()
    assert not op.trigger(web, controller="c0") and not op.trigger(web, controller="unknown")
    assert op.trigger(web, after=5)
    queued = [(one.controller, one.due_in) for one in op.scheduled(web) if Trigger.MANUAL in one.trigger]
    assert sorted(queued) == [("c1", 5), ("c2", 5)]


def test_explain_describes_the_current_or_last_object_with_the_name(event_injector, registry, declare):

    def events(namespace):
        return [line["type"] for line in op.explain(("webapps", "a", namespace)) if line["what"] == "event"]

    op = event_injector(registry, declare(ALL))
    web = op.add("webapps", "a", "one")
    op.settle()
    op.delete(web)
    op.settle()
    assert events("one") == ["ADDED", "DELETED"] and events("other") == []
    op.add("webapps", "a", "one")
    op.settle()
    assert events("one") == ["ADDED"]


def test_statistics_name_the_failing_objects_of_all_controllers(replicas, registry):
    for label in ("on", "also"):

        @opkit.reconcile(*WEBAPPS, controller=label, label_selector=label, registry=registry)
        async def reconcile(name):
            raise opkit.PermanentError(f"{name} is broken")

    settings = opkit.Settings()
    settings.watch.strategy = "per-controller"
    group = replicas(registry, n=1, settings=settings)
    group.add("webapps", "a", labels={"on": "yes"})
    group.add("webapps", "b", labels={"also": "yes"})
    group.settle()
    failing = group[0].operator.statistics().failing
    assert failing.keys() == {"default/a", "default/b"}
    assert "a is broken" in failing["default/a"] and "b is broken" in failing["default/b"]


def test_memo_is_kept_for_the_delete_handler_of_any_controller(event_injector, registry):
    seen = []

    for name in ("first", "second"):

        @opkit.reconcile(*WEBAPPS, controller=name, registry=registry)
        async def reconcile(memo):
            memo["record"] = "r1"

    @opkit.delete(*WEBAPPS, controller="second", registry=registry)
    async def gone(memo):
        seen.append(memo.get("record"))

    op = event_injector(registry)
    web = op.add("webapps", "a")
    op.settle()
    op.delete(web)
    op.settle()
    assert seen == ["r1"]
