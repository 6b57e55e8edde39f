"""Test how declarations compile into a plan, and how registration errors are reported."""

import datetime

import pytest

import opkit
from opkit._registry.declarations.declarations import FROM_SETTINGS
from opkit.errors import RegistrationError

WEB = ("example.com", "v1", "webapps")


@pytest.fixture
def registry():
    with opkit.Registry().as_default() as registry:
        yield registry


@pytest.fixture
def web(registry):
    """Declare a resource with one controller, named `web`."""

    @opkit.reconcile(*WEB)
    def web(webapp): ...

    return web


def cleanup(body):
    """Stand in for a user's handler."""


def fetch(settings):
    """Stand in for a user's poll function."""


def problems(registry, settings=None):
    """Return the messages of all registration problems."""
    with pytest.raises(RegistrationError) as caught:
        registry.compile(settings)
    return [problem.message for problem in caught.value.problems]


def only_resource(registry):
    (resource,) = registry.compile().resources
    return resource


def only_controller(registry):
    (controller,) = only_resource(registry).controllers
    return controller


def test_controller_is_named_after_its_function(registry, web):
    assert only_controller(registry).name == "web"


def test_handler_records_its_function_file_and_line(registry, web):
    handler = only_controller(registry).reconcile
    assert (handler.function, handler.name, handler.object_argument) == (web, "web", "webapp")
    assert (handler.file, handler.line) == (__file__, web.__code__.co_firstlineno)


def test_options_are_normalized_into_the_plan(registry):
    retry = opkit.Retry(attempts=3)

    @opkit.reconcile(
        *WEB,
        controller="dns",
        label_selector={"tier": "web", "app": "shop"},
        default_filters=False,
        strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION,
        owns=["configmaps", ("apps", "v1", "deployments"), "configmaps"],
        retry=retry,
        timeout=datetime.timedelta(minutes=1),
        resync=60,
    )
    async def sync(webapp): ...

    controller = only_controller(registry)
    assert (controller.name, controller.label_selector) == ("dns", "app=shop,tier=web")
    assert [str(one) for one in controller.owns] == ["configmaps", "deployments.v1.apps"]
    assert (controller.default_filters, controller.strategy) == (
        False,
        opkit.ReconcileStrategy.BY_RESOURCE_VERSION,
    )
    assert (controller.retry, controller.timeout, controller.resync) == (retry, 60, 60)
    assert controller.reconcile.is_async


def test_omitted_options_default_to_the_settings(registry, web):
    controller = only_controller(registry)
    assert (controller.strategy, controller.retry) == (None, None)
    assert (controller.timeout, controller.resync) == (FROM_SETTINGS, FROM_SETTINGS)
    assert (controller.default_filters, controller.owns) == (True, ())


@pytest.mark.parametrize("value", ["", {}, None], ids=repr)
def test_empty_selectors_become_none(registry, value):
    opkit.reconcile(*WEB, label_selector=value, field_selector=value)(cleanup)
    controller = only_controller(registry)
    assert (controller.label_selector, controller.field_selector) == (None, None)


def test_declared_filters_precede_filters_from_options(registry):

    @opkit.filter.update(*WEB)
    def first(new, old): ...

    @opkit.filter.generic(*WEB, controller="b")
    def only_b(body): ...

    @opkit.filter.update
    def third(new, old): ...

    opkit.reconcile(*WEB, controller="a", on_update=third, label_selector="a=1")(cleanup)
    opkit.reconcile(*WEB, controller="b", label_selector="a=2")(cleanup)
    opkit.filter.update(*WEB)(lambda new, old: True)
    a, b = only_resource(registry).controllers
    assert str(a.filters.update).startswith("first & <lambda") and str(a.filters.update).endswith("& third")
    assert (a.filters.generic, str(b.filters.generic)) == (None, "only_b")
    assert (a.filters.add, a.filters.delete) == (None, None)


def test_generic_filter_is_accepted_in_any_filter_option(registry):
    paused = opkit.filter.generic(lambda body: False)
    opkit.reconcile(*WEB, on_update=~paused, on_delete=paused, on_add=lambda body: True)(cleanup)
    filters = only_controller(registry).filters
    assert filters.update.accepts({}, {}) and not filters.delete.accepts({}, False) and filters.add.accepts({})


def test_composed_filter_can_be_declared_for_a_resource(registry, web):
    paused = opkit.filter.generic(lambda body: False)
    expression = opkit.filter.update(lambda new, old: True) & ~paused
    assert opkit.filter.update(*WEB)(expression) is expression
    assert only_controller(registry).filters.update is expression


@pytest.mark.parametrize(
    "words, name",
    [
        pytest.param(WEB, "example.com/drop-dns-record", id="full"),
        pytest.param(("webapps",), "example.com/drop-dns-record", id="bare-with-the-group-known-from-elsewhere"),
    ],
)
def test_default_finalizer_name_is_group_and_function_name(registry, web, words, name):

    @opkit.finalizer(*words)
    def drop_dns_record(body): ...

    (finalizer,) = only_resource(registry).finalizers
    assert (finalizer.name, finalizer.when) == (name, None)


def test_finalizers_run_by_order_then_position(registry, web):
    for name, order in (("x/a", 0), ("x/b", 1), ("x/c", -1), ("x/d", 0)):
        opkit.finalizer(*WEB, name=name, order=order)(cleanup)
    assert [one.name for one in only_resource(registry).finalizers] == ["x/c", "x/a", "x/d", "x/b"]


def test_delete_handler_belongs_to_the_only_controller(registry, web):
    opkit.delete("webapps")(cleanup)
    assert only_controller(registry).delete.function is cleanup


def test_delete_handler_belongs_to_the_named_controller(registry, web):
    opkit.reconcile(*WEB, controller="other")(cleanup)
    opkit.delete(*WEB, controller="other")(cleanup)
    first, second = only_resource(registry).controllers
    assert (first.delete, second.delete.function) == (None, cleanup)


def test_secondaries_and_polls_belong_to_their_resource(registry, web):
    opkit.secondary("v1", "secrets", of="webapps", on_add=lambda body: True)(cleanup)
    opkit.poll(of=WEB, interval=30)(fetch)
    opkit.poll(of=WEB, interval=datetime.timedelta(seconds=5), each=True)(cleanup)
    resource = only_resource(registry)
    (secondary,) = resource.secondaries
    assert (str(secondary.resource), secondary.of) == ("secrets.v1", resource.resource)
    assert secondary.mapper.function is cleanup and secondary.filters.add is not None
    assert [(poll.interval, poll.each) for poll in resource.polls] == [(30, False), (5, True)]


def test_lifecycle_handlers_and_probes_are_in_the_plan(registry, web):
    for decorator in (opkit.startup, opkit.shutdown, opkit.login):
        decorator()(lambda **_: None)
    opkit.probe(id="db")(lambda **_: None)

    @opkit.probe()
    def queue(settings): ...

    plan = registry.compile()
    assert [len(one) for one in (plan.startup, plan.shutdown, plan.logins)] == [1, 1, 1]
    assert [name for name, _ in plan.probes] == ["db", "queue"]


def test_bare_and_qualified_names_merge_into_one_resource(registry, web):
    opkit.reconcile("webapps", controller="other")(cleanup)
    resource = only_resource(registry)
    assert str(resource.resource) == "webapps.v1.example.com"
    assert {controller.resource for controller in resource.controllers} == {resource.resource}


def test_module_level_handler_is_looked_up_at_each_call(registry):
    """This lets a test patch the handler in its module."""
    namespace = {"opkit": opkit, "__name__": "handlers"}
    exec("@opkit.reconcile('webapps')\ndef web(body): return 'original'", namespace)
    handler = only_controller(registry).reconcile
    assert handler.resolve() is namespace["web"]
    namespace["web"] = patched = lambda body: "patched"
    assert handler.resolve() is patched


def test_shadowed_handler_is_still_called(registry):
    """Operators written for kopf often reuse one function name for several resources."""
    namespace = {"opkit": opkit, "__name__": "handlers"}
    source = "@opkit.reconcile('{0}')\ndef web(body): return '{0}'\n"
    exec(source.format("apples") + source.format("pears"), namespace)
    handlers = [resource.controllers[0].reconcile for resource in registry.compile().resources]
    assert [handler.resolve()(None) for handler in handlers] == ["apples", "pears"]


BAD_OPTIONS = [
    pytest.param({"timeout": -1}, "timeout must be finite and not negative, not -1", id="negative-timeout"),
    pytest.param({"timeout": 0}, "timeout must be more than zero seconds", id="zero-timeout"),
    pytest.param({"timeout": "5"}, "timeout must be seconds or a timedelta, not '5'", id="text-timeout"),
    pytest.param({"timeout": True}, "timeout must be seconds or a timedelta, not True", id="bool-timeout"),
    pytest.param({"resync": float("nan")}, "resync must be finite and not negative, not nan", id="nan-resync"),
    pytest.param({"resync": float("inf")}, "resync must be finite and not negative, not inf", id="endless-resync"),
    pytest.param({"resync": 0}, "resync must be more than zero seconds, not 0; None turns it off", id="zero-resync"),
    pytest.param({"retry": 3}, "retry must be an opkit.Retry(...), not 3", id="retry"),
    pytest.param({"strategy": "always"}, "strategy must be opkit.ReconcileStrategy.BY_GENERATION or", id="strategy"),
    pytest.param({"default_filters": 1}, "default_filters must be True or False, not 1", id="default-filters"),
    pytest.param({"controller": ""}, "controller must be a non-empty string, not ''", id="empty-controller"),
    pytest.param({"controller": 7}, "controller must be a non-empty string, not 7", id="controller"),
    pytest.param({"label_selector": "a in (b"}, "label_selector='a in (b'", id="label-selector"),
    pytest.param({"label_selector": ["a=b"]}, "label_selector must be a string in Kubernetes' syntax", id="label-list"),
    pytest.param({"field_selector": "metadata.name"}, "field_selector='metadata.name'", id="field-selector"),
    pytest.param(
        {"label_selector": "a=b", "field_selector": "metadata.name=x"},
        "label_selector and field_selector can't be combined; use two controllers",
        id="both-selectors",
    ),
    pytest.param({"owns": 5}, "owns must be a list of resources", id="owns-number"),
    pytest.param({"owns": [5]}, "a resource in owns must be a resource, as in", id="owns-numbers"),
    pytest.param({"owns": ("apps/v1", "deployments")}, "write the name as in kubectl", id="owns-words"),
    pytest.param({"on_update": 5}, "on_update must be a filter or a function, not 5", id="no-filter"),
    pytest.param(
        {"on_add": opkit.filter.update(lambda new, old: True)},
        "on_add needs a filter of kind add or generic",
        id="other-kind",
    ),
    pytest.param({"on_update": lambda body: True}, "is called as (new, old)", id="filter-arguments"),
]


@pytest.mark.parametrize("options, message", BAD_OPTIONS)
def test_invalid_option_is_rejected(registry, options, message):
    opkit.reconcile(*WEB, **options)(cleanup)
    (problem,) = problems(registry)
    assert message in problem


@pytest.mark.parametrize(
    "words",
    [
        pytest.param((), id="none"),
        pytest.param(("",), id="empty"),
        pytest.param((1,), id="number"),
        pytest.param(("a", "b", "c", "d"), id="too-many"),
        pytest.param(("example.com/v1",), id="one-word-with-slash"),
    ],
)
def test_invalid_resource_is_rejected(registry, words):
    opkit.reconcile(*words)(cleanup)
    assert len(problems(registry)) == 1


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("cleanup", id="no-domain"),
        pytest.param("/cleanup", id="empty-domain"),
        pytest.param("example.com/", id="empty-name"),
        pytest.param("example.com/" + "x" * 64, id="too-long"),
        pytest.param("Example.com/x", id="upper-case-domain"),
        pytest.param("example..com/x", id="empty-part"),
        pytest.param("example.com/-x", id="leading-dash"),
        pytest.param("example.com/x y", id="space"),
        pytest.param("example.com/x\n", id="newline"),
        pytest.param("a/b/c", id="two-slashes"),
        pytest.param(7, id="number"),
    ],
)
def test_invalid_finalizer_name_is_rejected(registry, web, name):
    opkit.finalizer(*WEB, name=name)(cleanup)
    (problem,) = problems(registry)
    assert "is not a valid finalizer name: use domain/name" in problem


def test_finalizer_name_may_have_63_characters_after_the_slash(registry, web):
    opkit.finalizer(*WEB, name="example.com/" + "x" * 63)(cleanup)
    assert only_resource(registry).finalizers


@pytest.mark.parametrize(
    "words, where",
    [
        pytest.param(("v1", "configmaps"), "of the core group", id="core"),
        pytest.param(("configmaps",), "of the core group", id="core-by-its-bare-name"),
        pytest.param(("things",), "whose group is not given", id="unknown-group"),
    ],
)
def test_finalizer_needs_a_name_without_a_group(registry, words, where):
    opkit.reconcile(*words)(lambda body: None)
    opkit.finalizer(*words)(cleanup)
    (problem,) = problems(registry)
    assert f"a finalizer for a resource {where} needs a name" in problem


def test_duplicate_finalizer_name_is_rejected(registry, web):
    opkit.finalizer(*WEB, name="example.com/a")(cleanup)
    opkit.finalizer("webapps", name="example.com/a")(cleanup)
    (problem,) = problems(registry)
    assert "already has a finalizer 'example.com/a'" in problem and __file__ in problem


@pytest.mark.parametrize(
    "declare, noun",
    [
        (lambda: opkit.delete("pods")(cleanup), "delete handler"),
        (lambda: opkit.finalizer("pods", name="a/b")(cleanup), "finalizer"),
        (lambda: opkit.filter.add("pods")(cleanup), "filter"),
        (lambda: opkit.secondary("secrets", of="pods")(cleanup), "mapper of secondary objects"),
        (lambda: opkit.poll(of="pods", interval=5)(fetch), "poll"),
    ],
    ids=["delete", "finalizer", "filter", "secondary", "poll"],
)
def test_declaration_without_a_reconcile_handler_is_rejected(registry, web, declare, noun):
    declare()
    (problem,) = problems(registry)
    assert problem.startswith(f"a {noun} for pods, which has no reconcile handler")
    assert "webapps.v1.example.com" in problem


def test_declaration_without_a_reconcile_handler_is_still_fully_validated(registry, web):
    opkit.finalizer("pods", name="bad")(lambda old: None)
    assert len(problems(registry)) == 3


@pytest.mark.parametrize(
    "declare",
    [
        lambda: opkit.delete(*WEB, controller="nope")(cleanup),
        lambda: opkit.filter.generic(*WEB, controller="nope")(cleanup),
    ],
    ids=["delete", "filter"],
)
def test_unknown_controller_name_is_rejected(registry, web, declare):
    declare()
    (problem,) = problems(registry)
    assert "has no controller 'nope'; the controllers are: web" in problem


def test_delete_handler_must_name_one_of_several_controllers(registry, web):
    opkit.reconcile(*WEB, controller="other")(cleanup)
    opkit.delete(*WEB)(cleanup)
    (problem,) = problems(registry)
    assert "must name its controller" in problem and "web, other" in problem


def test_second_delete_handler_is_rejected(registry, web):
    opkit.delete(*WEB)(cleanup)
    opkit.delete(*WEB, controller="web")(cleanup)
    (problem,) = problems(registry)
    assert "already has a delete handler" in problem


def test_duplicate_controller_name_is_rejected(registry, web):
    opkit.reconcile("webapps", controller="web")(cleanup)
    (problem,) = problems(registry)
    assert "already has a controller 'web'" in problem


def test_same_handler_with_equivalent_selectors_is_rejected(registry):
    opkit.reconcile(*WEB, controller="a", label_selector="a=1,b=2")(cleanup)
    opkit.reconcile(*WEB, controller="b", label_selector={"b": "2", "a": "1"})(cleanup)
    (problem,) = problems(registry)
    assert "is already registered for webapps.v1.example.com with the same selectors" in problem


def test_same_handler_with_different_selectors_is_accepted(registry):
    opkit.reconcile(*WEB, controller="a", label_selector="a=1")(cleanup)
    opkit.reconcile(*WEB, controller="b", label_selector="a=2")(cleanup)
    assert len(only_resource(registry).controllers) == 2


def test_custom_queue_serves_only_one_controller(registry, web):
    opkit.reconcile(*WEB, controller="other")(cleanup)
    settings = opkit.Settings()
    assert len(registry.compile(settings).resources[0].controllers) == 2
    settings.queue.strategy = object()
    (problem,) = problems(registry, settings)
    assert "a second controller for webapps.v1.example.com" in problem and "QueueStrategy.IN_MEMORY" in problem


async def _async_filter(*args):
    return True


@pytest.mark.parametrize(
    "declare",
    [
        lambda: opkit.filter.update(*WEB)(_async_filter),
        lambda: opkit.reconcile(*WEB, controller="x", generic=_async_filter)(cleanup),
        lambda: opkit.reconcile(*WEB, controller="x", generic=~opkit.filter.generic(_async_filter))(cleanup),
        lambda: opkit.finalizer(*WEB, when=_async_filter)(cleanup),
    ],
    ids=["declared", "option", "composed", "when"],
)
def test_async_filter_is_rejected(registry, web, declare):
    declare()
    (problem,) = problems(registry)
    assert "_async_filter is async; filters must be synchronous" in problem


@pytest.mark.parametrize(
    "options, message",
    [
        pytest.param({"interval": 5}, "of must be a resource, as in", id="of-what"),
        pytest.param({"of": "webapps"}, "needs interval=, in seconds", id="no-interval"),
        pytest.param({"of": "webapps", "interval": -5}, "interval must be finite", id="negative-interval"),
        pytest.param({"of": "webapps", "interval": 5, "each": "yes"}, "each must be True or False", id="each"),
    ],
)
def test_invalid_poll_options_are_rejected(registry, web, options, message):
    opkit.poll(**options)(fetch)
    (problem,) = problems(registry)
    assert message in problem


def test_duplicate_probe_id_is_rejected(registry, web):
    opkit.probe(id="x")(lambda: 1)
    opkit.probe(id="x")(lambda: 2)
    assert problems(registry) == ["there already is a probe 'x'; name this one with id="]


@pytest.mark.parametrize("order", [1.5, "1", True], ids=repr)
def test_finalizer_order_must_be_an_integer(registry, web, order):
    opkit.finalizer(*WEB, order=order)(cleanup)
    (problem,) = problems(registry)
    assert problem.startswith("order must be an integer")


@pytest.mark.parametrize("declare", [lambda: None, lambda: opkit.startup()(lambda: None)], ids=["empty", "startup"])
def test_registry_without_a_reconcile_handler_is_rejected(registry, declare):
    declare()
    (problem,) = problems(registry)
    assert problem.startswith("no handlers")


def test_ambiguous_resource_name_is_rejected(registry):
    opkit.reconcile("one.example.com", "v1", "webapps")(cleanup)
    opkit.reconcile("two.example.com", "v1", "webapps")(cleanup)
    opkit.delete("webapps")(cleanup)
    (problem,) = problems(registry)
    assert "webapps may be webapps.v1.one.example.com or webapps.v1.two.example.com" in problem


def test_all_problems_are_reported_at_once_in_source_order(registry):
    source = """
@opkit.reconcile("example.com", "v1", "webapps", timeout=-1)
def one(webapp, spec): ...
@opkit.reconcile("example.com", "v1", "webapps", label_selector="a=b", field_selector="metadata.name=x")
def two(webapp): ...
@opkit.reconcile("example.com", "v1", "webapps", controller="one")
def three(webapp): ...
@opkit.delete("example.com", "v1", "webapps")
def four(body): ...
@opkit.finalizer("example.com", "v1", "webapps", name="cleanup")
def five(webapp): ...
@opkit.filter.update("example.com", "v1", "webapps")
async def six(new, old): ...
@opkit.filter.add("pods")
def seven(body): ...
@opkit.startup()
def eight(body): ...
"""
    exec(compile(source, "handlers.py", "exec"), {"opkit": opkit})
    with pytest.raises(RegistrationError) as caught:
        registry.compile()
    assert [(one.file, one.line) for one in caught.value.problems] == [
        ("handlers.py", line) for line in (2, 4, 6, 8, 10, 12, 14, 16)
    ]
