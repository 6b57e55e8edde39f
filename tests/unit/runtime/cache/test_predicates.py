"""Test which events trigger a reconcile: default filters, user filters and their order."""

import itertools
import logging

import pytest

import opkit
from opkit import ReconcileStrategy
from opkit._registry.plan.parts import Filters
from opkit._runtime.cache.predicates import FilterEvaluator, PredicateChain
from opkit._runtime.cache.store import EVERYONE, Change, ChangeType

BY_VERSION = ReconcileStrategy.BY_RESOURCE_VERSION
BY_GENERATION = ReconcileStrategy.BY_GENERATION

CHANGES = {
    "spec": lambda op, ref: op.modify(ref, {"spec": {"n": 2}}),
    "label": lambda op, ref: op.modify(ref, {"metadata": {"labels": {"a": "b"}}}),
    "annotation": lambda op, ref: op.modify(ref, {"metadata": {"annotations": {"a": "b"}}}),
    "status": lambda op, ref: op.modify_status(ref, {"phase": "Ready"}),
}


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    "strategy, change, runs",
    [
        (BY_GENERATION, "spec", 1),
        (BY_GENERATION, "label", 0),
        (BY_GENERATION, "annotation", 0),
        (BY_GENERATION, "status", 0),
        (BY_VERSION, "spec", 1),
        (BY_VERSION, "label", 1),
        (BY_VERSION, "annotation", 1),
        (BY_VERSION, "status", 1),
    ],
)
def test_strategy_determines_which_changes_trigger_a_reconcile(webapps, strategy, change, runs):
    op = webapps(strategy=strategy)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    CHANGES[change](op, web)
    op.settle()
    assert len(op.calls()) == 1 + runs
    assert [one.by for one in op.filtered()] == ["default"] * (1 - runs)


@pytest.mark.parametrize("strategy", [BY_GENERATION, BY_VERSION])
def test_no_op_write_causes_no_event(webapps, strategy):
    op = webapps(strategy=strategy)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 1}})
    op.settle()
    assert len(op.calls()) == 1 and not op.filtered()


def test_kinds_without_generation_reconcile_on_every_update(webapps):
    op = webapps(resource=("v1", "configmaps"))
    config = op.add("configmaps", "shop", data={"a": "1"})
    op.settle()
    op.modify(config, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    assert len(op.calls()) == 2


def test_decreased_generation_is_accepted(webapps):
    """This happens after etcd is restored from a backup."""
    op = webapps()
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    old = op.get(web)
    old["metadata"].update(resourceVersion="1", generation=1)
    op.inject("MODIFIED", old)
    assert len(op.calls()) == 3 and not op.filtered()


def test_removal_of_our_finalizer_triggers_a_reconcile(webapps):

    async def cleanup():
        pass

    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop")
    op.settle()
    op.modify(web, {"metadata": {"finalizers": []}})
    op.settle()
    assert op.get(web)["metadata"]["finalizers"] == ["example.com/cleanup"]
    assert len(op.calls("nothing")) == 2


@pytest.mark.parametrize("raises_generation", [True, False])
def test_deletion_timestamp_always_passes_the_filters(webapps, raises_generation):

    async def cleanup():
        pass

    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    if not raises_generation:
        op.watch("webapps").silence()  # simulate a server that does not increment the generation
    op.delete(web)
    if not raises_generation:
        marked = op.get(web)
        marked["metadata"].update(generation=1, resourceVersion="999999")
        op.inject("MODIFIED", marked)
    op.settle()
    assert len(op.calls("cleanup")) == 1


def test_status_writes_on_a_terminating_object_are_filtered_out(webapps):
    """Otherwise each status write of a finalizer would run it again."""

    async def cleanup():
        return opkit.failure("not yet", requeue_after=100)

    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.drain()
    op.modify_status(web, {"phase": "Terminating"})
    op.drain()
    assert len(op.calls("cleanup")) == 1 and op.filtered()[-1].by == "default"


@pytest.mark.parametrize("change", [{"metadata": {"finalizers": ["example.com/cleanup"]}}, {"spec": {"force": True}}])
def test_finalizer_or_spec_change_on_a_terminating_object_is_accepted(webapps, change):

    async def cleanup():
        return opkit.failure("not yet", requeue_after=100)

    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    op.delete(web)
    op.drain()
    op.modify(web, change)
    op.drain()
    assert len(op.calls("cleanup")) == 2


def all_filters(**answers):
    """Return a call log and filters that append to it and return the given results."""
    asked = []

    def make(kind):
        def predicate(*bodies):
            asked.append((kind, len(bodies)))
            return answers.get(kind, True)

        return predicate

    options = {
        "on_add": opkit.filter.add(make("add")),
        "on_update": opkit.filter.update(make("update")),
        "on_delete": opkit.filter.delete(make("delete")),
        "generic": opkit.filter.generic(make("generic")),
    }
    return asked, options


def test_add_event_uses_only_generic_and_add_filters(webapps):
    asked, options = all_filters()
    op = webapps(**options)
    op.add("webapps", "shop")
    op.settle()
    assert asked == [("generic", 1), ("add", 1)] and len(op.calls()) == 1


def test_update_event_uses_default_generic_and_update_filters_in_order(webapps):
    asked, options = all_filters()
    op = webapps(**options)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    asked.clear()
    op.modify_status(web, {"phase": "Ready"})
    op.settle()
    assert asked == []
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert asked == [("generic", 1), ("update", 2)]


def test_delete_event_uses_only_generic_and_delete_filters(webapps):
    asked, options = all_filters()
    handled = []

    async def gone(name):
        handled.append(name)

    op = webapps(delete=gone, **options)
    web = op.add("webapps", "shop")
    op.settle()
    asked.clear()
    op.delete(web)
    op.settle()
    assert [kind for kind, _ in asked] == ["generic", "delete"] and handled == ["shop"]


@pytest.mark.parametrize("refusing, asked_then", [("generic", ["generic"]), ("update", ["generic", "update"])])
def test_first_rejecting_filter_ends_evaluation(webapps, refusing, asked_then):
    asked, options = all_filters(**{refusing: False})
    op = webapps(**{**options, "on_add": None})
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    asked.clear()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert [kind for kind, _ in asked] == asked_then
    assert "predicate" in op.filtered()[-1].by


@pytest.mark.parametrize(
    "event, generic, specific",
    list(itertools.product(["ADDED", "MODIFIED", "DELETED"], [None, True, False], [None, True, False])),
)
@pytest.mark.full(keep=4)
def test_missing_filter_accepts_the_event(webapps, event, generic, specific):
    handled = []

    async def reconcile(trigger):
        handled.append("ADDED" if opkit.Trigger.ADDED in trigger else "MODIFIED")

    async def gone():
        handled.append("DELETED")

    kind = {"ADDED": "add", "MODIFIED": "update", "DELETED": "delete"}[event]
    armed = []
    options = {}
    if generic is not None:
        options["generic"] = opkit.filter.generic(lambda body: generic or not armed)
    if specific is not None:
        one = getattr(opkit.filter, kind)
        takes_two = kind == "update"
        options[f"on_{kind}"] = one(
            (lambda new, old: specific or not armed) if takes_two else (lambda body: specific or not armed)
        )
    op = webapps(reconcile, delete=gone, **options)
    if event != "ADDED":
        web = op.add("webapps", "shop", spec={"n": 1})
        op.settle()
    armed.append(True)
    handled.clear()
    {
        "ADDED": lambda: op.add("webapps", "shop"),
        "MODIFIED": lambda: op.modify(web, {"spec": {"n": 2}}),
        "DELETED": lambda: op.delete(web),
    }[event]()
    op.settle()
    assert handled == ([event] if generic is not False and specific is not False else [])


def test_every_update_is_accepted_without_any_filters(webapps):
    op = webapps(default_filters=False)
    web = op.add("webapps", "shop")
    op.settle()
    op.modify_status(web, {"phase": "Ready"})
    op.settle()
    assert len(op.calls()) == 2


def test_user_filter_alone_decides_without_default_filters(webapps):
    op = webapps(default_filters=False, on_update=opkit.filter.update(lambda new, old: new.status != old.status))
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert len(op.calls()) == 1
    op.modify_status(web, {"phase": "Ready"})
    op.settle()
    assert len(op.calls()) == 2


def test_user_filters_cannot_override_default_filters(webapps):
    op = webapps(on_update=opkit.filter.update(lambda new, old: True), generic=opkit.filter.generic(lambda body: True))
    web = op.add("webapps", "shop")
    op.settle()
    op.modify_status(web, {"phase": "Ready"})
    op.settle()
    assert len(op.calls()) == 1 and op.filtered()[0].by == "default"


def test_resource_level_filter_applies_to_its_controllers(webapps, registry):

    @opkit.filter.generic("example.com", "v1", "webapps", registry=registry)
    def public(body):
        return body.spec.get("public", False)

    op = webapps(on_add=opkit.filter.add(lambda body: body.name != "hidden"))
    for name, is_public in (("a", True), ("b", False), ("hidden", True)):
        op.add("webapps", name, spec={"public": is_public})
    op.settle()
    assert [call.name for call in op.calls()] == ["a"]
    assert "public" in op.filtered(("webapps", "b"))[0].by


def test_raising_filter_accepts_and_is_logged_once_a_minute(webapps, caplog):
    """An extra reconcile is cheaper than a missed one."""
    op = webapps(
        resource=("v1", "configmaps"),
        on_update=opkit.filter.update(lambda new, old: new["data"]["k"] != old["data"]["k"]),
    )
    config = op.add("configmaps", "shop")
    op.settle()
    with caplog.at_level(logging.ERROR, "opkit.filters"):
        for number in range(5):
            op.modify(config, {"metadata": {"labels": {"n": str(number)}}})
            op.drain()
        assert len(op.calls()) == 6 and len(caplog.records) == 1
        assert "default/shop" in caplog.text
        op.advance(61)
        op.modify(config, {"metadata": {"labels": {"n": "again"}}})
        op.drain()
    assert len(caplog.records) == 2


@pytest.mark.rule("1.12")
def test_raising_filter_does_not_stop_the_watch(webapps):
    op = webapps(on_add=opkit.filter.add(lambda body: body.spec["size"] > 1))
    for name, spec in (("a", {}), ("b", {"size": 5}), ("c", {"size": 1})):
        op.add("webapps", name, spec=spec)
    op.settle()
    assert sorted(call.name for call in op.calls()) == ["a", "b"]


def test_filters_get_a_private_copy_of_the_body(webapps):
    seen = []

    def spoil(new, old):
        new["spec"]["n"] = old["spec"]["n"] = "spoilt"
        return True

    async def reconcile(spec):
        seen.append(spec["n"])

    op = webapps(reconcile, on_update=opkit.filter.update(spoil))
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    for n in (2, 3):
        op.modify(web, {"spec": {"n": n}})
        op.settle()
    assert seen == [1, 2, 3]


def test_delete_filter_receives_final_state_unknown(webapps):
    asked = []

    def predicate(body, final_state_unknown):
        asked.append((body.name, final_state_unknown))
        return True

    op = webapps(on_delete=opkit.filter.delete(predicate))
    for name in "ab":
        op.add("webapps", name)
    op.settle()
    op.delete(("webapps", "a"))
    op.drain()
    stream = op.watch("webapps")
    op.delete(("webapps", "b"))
    stream.expire()
    op.settle()
    assert asked == [("a", False), ("b", True)]


def test_update_filter_compares_across_a_relist(webapps):
    compared = []

    def compare(new, old):
        compared.append((new.spec["n"], old.spec["n"]))
        return True

    op = webapps(on_update=opkit.filter.update(compare))
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    stream = op.watch("webapps")
    op.modify(web, {"spec": {"n": 2}})
    stream.expire()
    op.settle()
    assert compared == [(2, 1)] and len(op.calls()) == 2


def test_first_event_after_a_restart_is_an_add(webapps):
    asked, options = all_filters()
    op = webapps(**options)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.restart()
    asked.clear()
    op.modify(web, {"spec": {"n": 5}})
    op.settle()
    assert [kind for kind, _ in asked] == ["generic", "add"]


def test_filters_see_each_intermediate_state_before_coalescing(webapps):
    compared = []

    def compare(new, old):
        compared.append((old.spec["n"], new.spec["n"]))
        return True

    op = webapps(on_update=opkit.filter.update(compare))
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    with op.burst():
        for n in (2, 3, 4):
            op.modify(web, {"spec": {"n": n}})
    op.settle()
    assert compared == [(1, 2), (2, 3), (3, 4)]
    assert len(op.calls()) == 2


# Comparison with the last accepted body.


def recorded(answers):
    """Return a log of the (new, old) values of `n` and an update filter that appends to it."""
    asked = []

    @opkit.filter.update
    def checks_existence(new, old):
        asked.append((new.spec.get("n"), old.spec.get("n")))
        return answers(new, old)

    return asked, checks_existence


@pytest.mark.rule("2.13")
def test_change_made_while_paused_is_reconciled_on_unpause(webapps):
    op = webapps(generic=lambda body: "paused" not in body.labels)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"metadata": {"labels": {"paused": "yes"}}})
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert len(op.calls()) == 1
    op.modify(web, {"metadata": {"labels": {"paused": None}}})
    op.settle()
    assert len(op.calls()) == 2
    op.modify(web, {"metadata": {"labels": {"other": "yes"}}})
    op.settle()
    assert len(op.calls()) == 2


@pytest.mark.rule("2.13")
def test_object_created_paused_is_reconciled_on_unpause(webapps):
    op = webapps(generic=lambda body: "paused" not in body.labels)
    web = op.add("webapps", "shop", spec={"n": 1}, labels={"paused": "yes"})
    op.settle()
    op.modify(web, {"metadata": {"labels": {"paused": None}}})
    op.settle()
    assert len(op.calls()) == 1


@pytest.mark.rule("2.13")
def test_label_change_does_not_reconcile_a_filtered_out_update(webapps):
    asked, checks_existence = recorded(lambda new, old: new.spec["n"] - old.spec["n"] > 10)
    op = webapps(on_update=checks_existence)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    assert len(op.calls()) == 1 and asked == [(2, 1), (2, 1)]


def test_any_reconcile_resets_the_last_accepted_body(webapps):
    op = webapps(on_update=lambda new, old: "now" in new.labels)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    op.trigger(web)
    op.settle()
    assert len(op.calls()) == 2
    op.modify(web, {"metadata": {"labels": {"now": "yes"}}})
    op.settle()
    assert len(op.calls()) == 2


def test_filtered_out_add_is_not_reconciled_on_metadata_changes(webapps):
    op = webapps(on_add=lambda body: False)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.modify_status(web, {"a": "b"})
    op.settle()
    assert not op.calls()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert len(op.calls()) == 1


# Deletions.

REFUSING = {
    "update": {"on_update": lambda new, old: False},
    "generic": {"generic": lambda body: False},
    "both-alone": {"on_update": lambda new, old: False, "generic": lambda body: False, "default_filters": False},
    "by-version": {"on_update": lambda new, old: False, "strategy": BY_VERSION},
    "add": {"on_add": lambda body: False},
    "raises": {"on_update": lambda new, old: new["nothing"]},
}


@pytest.mark.rule("2.16")
@pytest.mark.parametrize("restart", [False, True], ids=["seen-living", "found-at-the-start"])
@pytest.mark.parametrize("options", REFUSING)
@pytest.mark.full(keep=4)
def test_deletion_reaches_the_finalizer_regardless_of_filters(webapps, options, restart):
    cleaned = []

    async def cleanup(name):
        cleaned.append(name)

    op = webapps(finalizers=[cleanup], **REFUSING[options])
    web = op.add("webapps", "shop", finalizers=["example.com/cleanup"])
    op.settle()
    if restart:
        op.lose_leadership()
        op.delete(web)
        op.drain()
        op.restart(kill=True)
    else:
        op.delete(web)
    op.drain()
    assert cleaned == ["shop"] and not op.exists(web)


@pytest.mark.rule("2.16")
def test_deletion_without_our_finalizer_is_filtered_normally(webapps):
    op = webapps(on_update=lambda new, old: False)
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    op.delete(web)
    op.settle()
    assert op.exists(web) and op.filtered()[-1].by != "default"


@pytest.mark.rule("2.16")
def test_status_write_during_deletion_is_filtered_normally(webapps):

    async def cleanup():
        return opkit.failure("not yet", requeue_after=100)

    op = webapps(finalizers=[cleanup], strategy=BY_VERSION, on_update=lambda new, old: False)
    web = op.add("webapps", "shop", finalizers=["example.com/cleanup"])
    op.settle()
    op.delete(web)
    op.drain()
    op.modify_status(web, {"phase": "Terminating"})
    op.drain()
    assert len(op.calls("cleanup")) == 1


# Changes that caused no reconcile are compared with the last accepted body.


def moved_by_ten(new, old):
    return abs(new["data"]["n"] - old["data"]["n"]) >= 10


@pytest.fixture
def predicates():
    """Return a predicate chain that accepts steps of ten, and a function that builds successive changes."""
    predicates = PredicateChain(
        FilterEvaluator("c", float), filters=Filters(update=opkit.filter.update(moved_by_ten)), strategy=BY_GENERATION
    )

    def body(n, generation):
        return {"metadata": {"name": "a", "uid": "u", "generation": generation}, "data": {"n": n}}

    def show(*states):
        bodies = [body(*state) for state in states]
        return [Change(ChangeType.UPDATED, "u", new, old) for old, new in itertools.pairwise(bodies)]

    return predicates, show


@pytest.mark.rule("2.13")
def test_filtered_out_changes_accumulate_from_the_last_accepted_body(predicates):
    one, show = predicates
    results = [one.evaluate(change).accepted for change in show((0, 1), (6, 2), (12, 3), (12, 3))]
    assert results == [False, False, True]


def test_dropped_change_is_compared_with_the_last_accepted_body(predicates):
    one, show = predicates
    refused, accepted, later = show((0, 1), (6, 2), (16, 3), (14, 4))
    assert [one.evaluate(refused).accepted, one.evaluate(accepted).accepted] == [False, True]
    one.dropped(accepted)
    assert one.lost() == ["u"] and one.evaluate(later).accepted
    one.seen("u")
    assert one.lost() == [] and not one.evaluate(later).accepted


@pytest.mark.rule("7.6")
@pytest.mark.parametrize(
    "written_by, is_echo",
    [
        (None, False),
        (EVERYONE, True),
        (("c", "u"), True),
        (("c", "other"), False),
        (("other", "u"), False),
        (("other", "other"), False),
    ],
)
def test_only_own_write_to_the_same_object_is_filtered_as_an_echo(written_by, is_echo):
    """Writes by opkit itself are filtered out for every controller."""
    predicates = PredicateChain(FilterEvaluator("c", float), filters=Filters(), strategy=BY_GENERATION)
    change = Change(ChangeType.UPDATED, "u", body_of(2), body_of(1), written_by=written_by)
    result = predicates.evaluate(change)
    assert (result.accepted, result.by) == ((False, "write-echo") if is_echo else (True, ""))


def body_of(generation, **labels):
    return {"metadata": {"name": "a", "uid": "u", "generation": generation, "labels": labels}}


@pytest.mark.parametrize("wanted", [True, False])
def test_conditional_finalizer_is_missing_only_when_its_condition_holds(registry, event_injector, wanted):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(name): ...

    @opkit.finalizer(
        "example.com",
        "v1",
        "webapps",
        name="example.com/f",
        when=lambda body: "x" in body["metadata"].get("labels", {}),
        registry=registry,
    )
    async def cleanup(name): ...

    op = event_injector(registry)
    web = op.add("webapps", "shop")
    op.settle()
    op.modify(web, {"metadata": {"labels": {"x" if wanted else "y": "1"}}})
    op.settle()
    assert len(op.calls("reconcile")) == (2 if wanted else 1)
    assert op.get(web)["metadata"].get("finalizers", []) == (["example.com/f"] if wanted else [])


def refuses_all(*bodies):
    return False


@pytest.mark.parametrize(
    "filters, default_filters, generations, kept",
    [
        pytest.param(Filters(), True, (1, 1), 0, id="refused-by-default"),
        pytest.param(Filters(), True, (1, 2), 0, id="accepted"),
        pytest.param(Filters(update=opkit.filter.update(refuses_all)), True, (1, 2), 1, id="refused-by-the-author"),
        pytest.param(Filters(update=opkit.filter.update(refuses_all)), False, (1, 2), 0, id="secondary"),
    ],
)
def test_last_accepted_body_is_retained_only_for_user_filtered_primaries(filters, default_filters, generations, kept):
    """Each retained body costs memory."""
    predicates = PredicateChain(
        FilterEvaluator("c", float), filters=filters, strategy=BY_GENERATION, default_filters=default_filters
    )
    old, new = map(body_of, generations)
    predicates.evaluate(Change(ChangeType.UPDATED, "u", new, old))
    assert len(predicates.unreconciled) == kept
    predicates.forget("u")
    assert not predicates.unreconciled


def test_status_change_after_an_accepted_change_is_filtered_out():
    predicates = PredicateChain(FilterEvaluator("c", float), filters=Filters(), strategy=BY_GENERATION)
    assert predicates.evaluate(Change(ChangeType.UPDATED, "u", body_of(2), body_of(1))).accepted
    assert predicates.evaluate(Change(ChangeType.UPDATED, "u", body_of(2, a="b"), body_of(2))).by == "default"


def test_conditional_finalizer_is_not_missing_on_a_terminating_object(registry, event_injector):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(name): ...

    @opkit.finalizer("example.com", "v1", "webapps", name="example.com/f", when=lambda body: True, registry=registry)
    async def cleanup(name): ...

    op = event_injector(registry)
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    op.delete(web)
    op.settle()
    before = len(op.filtered())
    op.modify_status(web, {"phase": "x"})
    op.settle()
    assert [one.by for one in op.filtered()[before:]] == ["default"]
    assert op.get(web)["metadata"]["finalizers"] == ["other.io/keep"]
