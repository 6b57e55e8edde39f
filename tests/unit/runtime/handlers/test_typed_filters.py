"""Test filters that are annotated with models, and parameters with a union of kinds."""

import typing

import pydantic
import pytest

import opkit

WIDGETS = "widgets.v1.example.com"
GADGETS = "gadgets.v1.example.com"


class WidgetSpec(pydantic.BaseModel):
    size: int = 1


class GadgetSpec(pydantic.BaseModel):
    color: str = "red"


@opkit.resource(WIDGETS, crd=False, registry=opkit.Registry())
class Widget(opkit.Object):
    spec: WidgetSpec


@opkit.resource(GADGETS, crd=False, registry=opkit.Registry())
class Gadget(opkit.Object):
    spec: GadgetSpec


async def nothing(): ...


def is_large(widget: Widget):
    return widget.spec.size > 1


def test_combined_filters_get_what_each_annotates(registry, event_injector):
    Local = Widget

    @opkit.filter.update
    def has_grown(new: "Local", old):  # noqa: UP037
        return new.spec.size > old["spec"]["size"]

    on_update = has_grown | ~opkit.filter.generic(is_large)
    opkit.filter.add(WIDGETS, registry=registry)(is_large)
    opkit.reconcile(WIDGETS, on_update=on_update, registry=registry)(nothing)
    op = event_injector(registry)
    widget = op.add(WIDGETS, "a", spec={"size": 1})
    counts = []
    for size in (1, 5, 4, 0):
        op.modify(widget, {"spec": {"size": size}})
        op.drain()
        counts.append(len(op.calls()))
    assert counts == [0, 1, 1, 2]


@pytest.mark.parametrize("place", ["secondary", "references", "watch"])
def test_filters_of_other_objects_get_their_model(registry, event_injector, place):
    opkit.reconcile(Gadget, registry=registry)(nothing)
    if place == "watch":
        declare = opkit.references(opkit.watch(Widget, generic=is_large), of=Gadget, registry=registry)
    else:
        declare = getattr(opkit, place)(Widget, of=Gadget, generic=is_large, registry=registry)
    declare(lambda name: name)
    op = event_injector(registry)
    op.add(GADGETS, "a")
    op.drain()
    widget = op.add(WIDGETS, "a", spec={})
    op.advance(5)
    assert len(op.calls("nothing")) == 1
    op.modify(widget, {"spec": {"size": 2}})
    op.advance(5)
    assert len(op.calls("nothing")) == 2


def test_a_union_gets_the_matching_model(registry, event_injector):
    seen = set()

    def note(role, thing):
        seen.add((role, thing.spec.size if isinstance(thing, Widget) else thing.spec.color))
        return True

    def when(thing: typing.Union["Widget", "Gadget"]):  # noqa: UP007, UP037
        return note("when", thing)

    def reconcile(thing: Widget | Gadget, spec: WidgetSpec | GadgetSpec):
        note("reconcile", thing)
        seen.add(("spec", spec.size if isinstance(spec, WidgetSpec) else spec.color))

    def cleanup(body: Widget | Gadget | None):
        note("cleanup", body)

    def check(body: Widget | Gadget, old: Widget | Gadget | None):
        note("check", old or body)

    for kind in (Widget, Gadget):
        opkit.reconcile(kind, when=when, registry=registry)(reconcile)
        opkit.finalizer(kind, when=when, registry=registry)(cleanup)
        opkit.validate(kind, when=when, registry=registry)(check)
    op = event_injector(registry)
    for resource in (WIDGETS, GADGETS):
        thing = op.add(resource, "a", spec={})
        op.drain()
        op.delete(thing)
        op.drain()
    assert seen == {(role, value) for role in ("when", "reconcile", "spec", "cleanup", "check") for value in (1, "red")}


@pytest.mark.parametrize("how", ["patch", "replace"])
def test_edits_of_a_built_in_model_are_written(registry, event_injector, how):
    client = pytest.importorskip("kubernetes", minversion="37").client

    @opkit.reconcile("services", registry=registry)
    async def reconcile(body: client.V1Service | Widget, patch, cluster):
        assert isinstance(body, client.V1Service) and body.metadata.resource_version
        body.spec.ports[0].name = "http"
        body.spec.selector = None
        if how == "patch":
            patch.spec = body.spec
        else:
            await cluster.replace(body)

    op = event_injector(registry)
    service = op.add("services", "a", spec={"ports": [{"port": 80}], "selector": {"app": "a"}})
    op.settle()
    spec = op.get(service).spec
    assert (spec["ports"][0]["name"], "selector" in spec) == ("http", False)


def test_a_filter_that_expects_a_spec_is_reported(registry, event_injector):
    def when(spec: WidgetSpec): ...

    opkit.reconcile(Widget, when=when, registry=registry)(nothing)
    with pytest.raises(opkit.RegistrationError, match="with WidgetSpec, but it gets the whole object"):
        event_injector(registry)


@pytest.mark.parametrize("role", ["handler", "filter"])
def test_a_union_without_the_kind_is_reported(registry, event_injector, role):
    def function(thing: Widget | Gadget): ...

    when = function if role == "filter" else None
    opkit.reconcile("pods", when=when, registry=registry)(nothing if when else function)
    with pytest.raises(
        opkit.RegistrationError,
        match=r"Widget \| Gadget, but that lacks the class of pods",
    ):
        event_injector(registry)


def test_an_invalid_object_is_not_selected_and_stays_deletable(registry, event_injector, caplog):
    seen = []
    opkit.reconcile(Widget, when=is_large, generic=is_large, registry=registry)(lambda: seen.append("reconcile"))
    opkit.finalizer(Widget, name="example.com/a", when=is_large, registry=registry)(lambda: seen.append("finalizer"))
    opkit.delete(Widget, registry=registry)(lambda: seen.append("delete"))
    opkit.validate(Widget, operations=["create", "delete"], when=is_large, registry=registry)(nothing)
    op = event_injector(registry)
    with pytest.raises(opkit.ApiError, match=r"spec\.size"):
        op.add(WIDGETS, "a", spec={"size": "hunter2"})
    widget = op.add(WIDGETS, "a", spec={"size": 2})
    op.drain()
    op.modify(widget, {"spec": {"size": "hunter2"}})
    op.advance(10)
    op.delete(widget)
    op.advance(1)
    assert seen == ["reconcile", "finalizer", "delete"]
    assert "spec.size" in caplog.text and "hunter2" not in caplog.text


def test_an_optional_filter_gets_none_for_an_invalid_object(registry, event_injector):
    def is_invalid(widget: Widget | None):
        return widget is None

    opkit.reconcile(Widget, when=is_invalid, registry=registry)(nothing)
    op = event_injector(registry)
    op.add(WIDGETS, "valid", spec={})
    op.add(WIDGETS, "invalid", spec={"size": "x"})
    op.drain()
    assert [call.name for call in op.calls()] == ["invalid"]


def test_a_throttle_key_gets_its_model(registry, event_injector):
    sizes = []

    def key(widget: Widget):
        sizes.append(widget.spec.size)

    @opkit.reconcile(Widget, throttle_key=key, registry=registry)
    async def reconcile():
        raise opkit.Throttled(delay=5)

    op = event_injector(registry)
    op.add(WIDGETS, "a", spec={})
    op.drain()
    assert set(sizes) == {1}


def test_a_field_with_the_name_of_a_dict_method_is_the_field(registry, event_injector):
    class Spec(pydantic.BaseModel):
        items: list[str] = []

    @opkit.resource("carts.v1.example.com", registry=registry)
    class Cart(opkit.Object):
        spec: Spec

    def has_items(cart: Cart):
        return bool(cart.spec.items)

    opkit.reconcile(Cart, when=has_items, registry=registry)(nothing)
    op = event_injector(registry)
    op.add("carts", "empty", spec={"items": []})
    op.add("carts", "full", spec={"items": ["book"]})
    op.drain()
    assert [call.name for call in op.calls()] == ["full"]


@pytest.mark.rule("8.15")
def test_a_finalizers_filter_does_not_keep_on_invalid_from_reporting(registry, event_injector):
    async def reconcile(spec: WidgetSpec, patch):
        patch.status["valid"] = True

    async def report(patch):
        patch.status["valid"] = False

    opkit.reconcile(Widget, on_invalid=report, registry=registry)(reconcile)
    opkit.finalizer(Widget, name="example.com/a", when=is_large, registry=registry)(nothing)
    op = event_injector(registry)
    widget = op.add(WIDGETS, "a", spec={"size": 1})
    op.drain()
    op.modify(widget, {"spec": {"size": "typo"}})
    op.drain()
    assert op.get(widget).status == {"valid": False}
    assert "finalizers" not in op.get(widget).metadata
