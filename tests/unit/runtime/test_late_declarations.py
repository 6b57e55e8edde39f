"""Test the warning about decorators that run after the operator has compiled its handlers."""

import textwrap

import pytest

import opkit

APPS = "apps.v1.example.com"

HEADER = """
import kopf
import opkit

APPS = "apps.v1.example.com"

@opkit.reconcile(APPS)
{kind} reconcile():
    {in_a_run}

@opkit.startup()
def start():
    {at_startup}

def declare():
"""

LATE = {
    "reconcile": 'opkit.reconcile("secrets")(lambda: None)',
    "finalizer": 'opkit.finalizer(APPS, name="example.com/plugin")(lambda: None)',
    "filter": "opkit.filter.update(APPS)(lambda: False)",
    "references": 'opkit.references("secrets", of=APPS)(lambda: None)',
    "shutdown": "opkit.shutdown()(lambda: None)",
    "without arguments": "opkit.reconcile(lambda: None)",
}

EFFECTIVE = {
    "kopf": "kopf.on.probe(id='plugin')(lambda **_: 1)",
    "resource": 'opkit.resource("plugins.v1.example.com")(type("Plugin", (opkit.Object,), {}))',
    "another registry": 'opkit.reconcile("secrets", registry=opkit.Registry())(lambda: None)',
    "another default": 'with opkit.Registry().as_default(): opkit.reconcile("secrets")(lambda: None)',
}


@pytest.fixture(autouse=True)
def default_registry():
    with opkit.Registry().as_default() as registry:
        yield registry


@pytest.fixture(params=["startup", "def", "async def"])
def run(request, tmp_path, event_injector):
    """Return a function that executes a statement in a handler, and returns the statement's place."""

    def run(statement):
        calls = ("pass", "declare()") if request.param == "startup" else ("declare()", "pass")
        header = HEADER.format(kind=request.param.replace("startup", "def"), in_a_run=calls[0], at_startup=calls[1])
        path = tmp_path / "handlers.py"
        path.write_text(header + textwrap.indent(statement, "    "))
        op = event_injector(path)
        for name in ("shop", "blog"):
            op.add(APPS, name)
        op.settle()
        return f"{path}:{len(header.splitlines()) + 1}"

    return run


def warnings(caplog):
    return [message for message in caplog.messages if "has no effect" in message]


@pytest.mark.parametrize("statement", LATE.values(), ids=LATE)
def test_a_late_decorator_gets_one_warning_with_its_place(run, caplog, statement):
    place = run(statement)
    (warning,) = warnings(caplog)
    assert warning.startswith(f"The declaration at {place} has no effect")


@pytest.mark.parametrize("statement", EFFECTIVE.values(), ids=EFFECTIVE)
def test_a_decorator_that_has_an_effect_gets_none(run, caplog, statement):
    run(statement)
    assert not warnings(caplog)


def test_a_decorator_that_names_the_running_registry_gets_a_warning(webapps, registry, caplog):
    op = webapps()
    op.drain()
    opkit.reconcile("secrets", registry=registry)(lambda: None)
    op.advance(5)
    assert len(warnings(caplog)) == 1


@pytest.mark.parametrize("kill", [False, True])
def test_a_handler_that_is_added_before_the_next_compilation_gets_none(webapps, registry, caplog, kill):
    op, names = webapps(), []
    op.add("secrets", "key")
    op.drain()
    opkit.reconcile("secrets", registry=registry)(lambda name: names.append(name))
    op.drain()
    op.restart(kill=kill)
    op.advance(5)
    assert names == ["key"] and not warnings(caplog)


def test_a_handler_for_a_second_operator_gets_none(webapps, event_injector, default_registry, caplog):
    first = webapps()
    first.drain()
    opkit.reconcile("secrets")(lambda: None)
    first.drain()
    event_injector(default_registry).drain()
    assert not warnings(caplog)
