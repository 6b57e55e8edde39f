"""Test how handler and filter signatures are read and validated."""

import functools

import pytest

from opkit._registry.declarations.signature import HandlerRole, filter_problems, is_async, read_signature, source_of
from opkit._registry.predicates.expressions import FunctionFilter
from opkit.filter import FilterKind

OBJECT = {"body", "spec", "meta", "status", "name", "namespace", "uid", "labels", "annotations", "resource"}
RUN = {"patch", "attempt", "retry", "trigger", "requeue", "secondary", "cluster", "event", "stopping"}
OPERATOR = {"logger", "memo", "settings"}


def asking(*names):
    """Return a function with these parameters."""
    namespace = {}
    exec(f"def f({', '.join(names)}): ...", namespace)
    return namespace["f"]


class Service:
    def method(self, webapp, spec): ...

    @staticmethod
    def static(webapp, spec): ...

    @classmethod
    def of_class(cls, webapp, spec): ...

    async def asynchronous(self, webapp): ...


class Callable:
    def __call__(self, webapp, spec): ...


class AsyncCallable:
    async def __call__(self, webapp): ...


@pytest.mark.parametrize(
    "role, known",
    [
        (HandlerRole.RECONCILE, OBJECT | RUN | OPERATOR),
        (HandlerRole.FINALIZER, OBJECT | RUN | OPERATOR),
        (HandlerRole.DELETE, OBJECT | RUN | OPERATOR | {"reason"}),
        (HandlerRole.SECONDARY, OBJECT | OPERATOR),
        (HandlerRole.POLL, OPERATOR | {"cluster", "stopping"}),
        (HandlerRole.POLL_EACH, OBJECT | OPERATOR | {"cluster", "stopping"}),
        (HandlerRole.ACTIVITY, OPERATOR),
    ],
)
def test_every_argument_known_for_a_role_is_accepted(role, known):
    signature = read_signature(asking(*sorted(known)), role)
    assert (signature.arguments, signature.object_argument, signature.problems) == (known, None, ())


def test_only_declared_arguments_are_passed():
    signature = read_signature(asking("spec"), HandlerRole.RECONCILE)
    assert signature.arguments == {"spec"} and not signature.takes_all


def test_kwargs_receives_all_arguments():
    assert read_signature(asking("spec", "**_"), HandlerRole.RECONCILE).takes_all


@pytest.mark.parametrize(
    "names, receiver",
    [
        pytest.param(["webapp"], "webapp", id="alone"),
        pytest.param(["spec", "webapp", "logger"], "webapp", id="among-known-ones"),
        pytest.param(["webapp", "dry_run=False"], "webapp", id="defaults-are-the-author's"),
        pytest.param(["*", "webapp"], "webapp", id="keyword-only"),
        pytest.param(["spec", "dry_run=False"], None, id="none"),
    ],
)
def test_one_unknown_parameter_receives_the_object(names, receiver):
    signature = read_signature(asking(*names), HandlerRole.RECONCILE)
    assert (signature.object_argument, signature.problems) == (receiver, ())


def test_two_unknown_parameters_are_rejected():
    (problem,) = read_signature(asking("webapp", "thing"), HandlerRole.RECONCILE).problems
    assert "'webapp' and 'thing'" in problem and "attempt body cluster" in problem


@pytest.mark.parametrize("name", ["old", "new", "diff", "type"])
@pytest.mark.parametrize("role", [HandlerRole.RECONCILE, HandlerRole.FINALIZER, HandlerRole.DELETE])
def test_edge_triggered_arguments_are_rejected(role, name):
    for parameter in (name, f"{name}=None"):
        (problem,) = read_signature(asking("body", parameter), role).problems
        assert f"asks for {name!r}" in problem and "level-triggered" in problem


@pytest.mark.parametrize("role", [HandlerRole.RECONCILE, HandlerRole.FINALIZER])
def test_only_delete_handlers_can_take_reason(role):
    (problem,) = read_signature(asking("reason"), role).problems
    assert "only delete handlers have" in problem


@pytest.mark.parametrize("role", [HandlerRole.ACTIVITY, HandlerRole.POLL])
def test_activities_and_polls_cannot_take_an_object(role):
    (problem,) = read_signature(asking("settings", "webapp"), role).problems
    assert "asks for 'webapp', which is not available here" in problem


def test_positional_only_parameters_are_rejected():
    (problem,) = read_signature(asking("body", "/"), HandlerRole.RECONCILE).problems
    assert "positional-only" in problem


@pytest.mark.parametrize(
    "function",
    [
        pytest.param(Service().method, id="bound-method"),
        pytest.param(Service.static, id="static-method"),
        pytest.param(Service.__dict__["static"], id="static-method-in-its-class"),
        pytest.param(Service.of_class, id="class-method"),
        pytest.param(functools.partial(lambda dns, webapp, spec: None, "x"), id="partial-positional"),
        pytest.param(functools.partial(lambda webapp, spec, dns: None, dns="x"), id="partial-keyword"),
        pytest.param(functools.wraps(asking("webapp", "spec"))(lambda *args, **kwargs: None), id="wrapped"),
        pytest.param(Callable(), id="object"),
    ],
)
def test_methods_partials_and_callable_objects_are_supported(function):
    signature = read_signature(function, HandlerRole.RECONCILE)
    assert (signature.object_argument, signature.arguments, signature.problems) == ("webapp", {"spec"}, ())


def test_unbound_method_is_rejected():
    """It would receive the object as `self`."""
    (problem,) = read_signature(Service.method, HandlerRole.RECONCILE).problems
    assert "takes 'self'" in problem and "instance.method" in problem


def _generator(body):
    yield


async def _async_generator(body):
    yield


@pytest.mark.parametrize(
    "function, form",
    [(_generator, "a generator"), (_async_generator, "a generator"), (Service, "a class")],
    ids=["generator", "async-generator", "class"],
)
def test_generators_and_classes_are_rejected(function, form):
    assert any(f"is {form}" in problem for problem in read_signature(function, HandlerRole.RECONCILE).problems)


async def _coroutine(body): ...


@pytest.mark.parametrize(
    "function, expected",
    [
        pytest.param(_coroutine, True, id="async-def"),
        pytest.param(functools.partial(_coroutine), True, id="partial"),
        pytest.param(staticmethod(_coroutine), True, id="static-method"),
        pytest.param(Service().asynchronous, True, id="method"),
        pytest.param(AsyncCallable(), True, id="object"),
        pytest.param(Callable(), False, id="plain-object"),
        pytest.param(asking("body"), False, id="def"),
    ],
)
def test_async_is_detected_through_wrappers(function, expected):
    assert is_async(function) is expected


def test_mapper_must_be_synchronous():
    (problem,) = read_signature(_coroutine, HandlerRole.SECONDARY).problems
    assert "must be synchronous" in problem


def test_source_location_is_that_of_the_wrapped_function():
    first = Service.method.__code__.co_firstlineno
    assert source_of(functools.partial(Service().method)) == (__file__, first)
    assert source_of(len) is None


def filter_problem(kind, function):
    return filter_problems(FunctionFilter(FilterKind(kind), function))


@pytest.mark.parametrize(
    "kind, function",
    [
        ("add", asking("body")),
        ("add", asking("body", "strict=True")),
        ("update", asking("new", "old")),
        ("update", asking("*args")),
        ("delete", asking("body")),
        ("delete", asking("body", "final_state_unknown")),
        ("generic", len),
        ("generic", functools.partial(asking("key", "body"), "x")),
    ],
)
def test_valid_filter_signatures_are_accepted(kind, function):
    assert filter_problem(kind, function) == []


@pytest.mark.parametrize(
    "kind, function, message",
    [
        ("add", asking("new", "old"), "the add filter f(new, old) is called as (body)"),
        ("update", asking("body"), "the update filter f(body) is called as (new, old)"),
        ("delete", asking("a", "b", "c"), "is called as (body) or (body, final_state_unknown)"),
        ("delete", asking(), "is called as (body) or (body, final_state_unknown)"),
        ("generic", asking("body", "*", "key"), "is called as (body)"),
        ("generic", _coroutine, "the filter _coroutine is async"),
        ("generic", AsyncCallable(), "is async"),
        ("generic", _generator, "is a generator"),
    ],
)
def test_invalid_filter_signatures_are_rejected(kind, function, message):
    (problem,) = filter_problem(kind, function)
    assert message in problem
