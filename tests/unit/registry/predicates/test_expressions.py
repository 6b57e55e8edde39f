"""Test calling, composing and printing filters, and finding the part that decided."""

import asyncio
import functools

import pytest

import opkit
from opkit._registry.predicates.expressions import FunctionFilter
from opkit.filter import Filter, FilterKind

KINDS = [FilterKind.ADD, FilterKind.UPDATE, FilterKind.DELETE, FilterKind.GENERIC]


def constant(kind: str, name: str, value: object) -> Filter:
    """Return a named filter that always returns `value`."""

    def function(*args):
        return value

    function.__name__ = name
    return FunctionFilter(FilterKind(kind), function)


def yes(name="yes", kind="generic"):
    return constant(kind, name, True)


def no(name="no", kind="generic"):
    return constant(kind, name, False)


def broken(name="broken", error=None):
    def function(*args):
        raise error or ValueError("boom")

    function.__name__ = name
    return FunctionFilter(FilterKind.GENERIC, function)


@pytest.mark.parametrize(
    "value, accepted",
    [
        (True, True),
        (False, False),
        (1, True),
        (0, False),
        ("x", True),
        ("", False),
        (None, False),
        ([0], True),
    ],
    ids=repr,
)
def test_result_is_converted_to_a_bool(value, accepted):
    assert constant("generic", "f", value).accepts({}) is accepted


def test_update_filter_gets_new_then_old():
    seen = []
    opkit.filter.update(lambda new, old: seen.append((new, old))).accepts("new", "old")
    assert seen == [("new", "old")]


@pytest.mark.parametrize(
    "function, expected",
    [
        pytest.param(lambda body: [body], [1], id="body-only"),
        pytest.param(lambda body, unknown: [body, unknown], [1, 2], id="both"),
        pytest.param(lambda *args: list(args), [1, 2], id="varargs"),
        pytest.param(lambda body, unknown=None: [body, unknown], [1, 2], id="optional-second"),
        pytest.param(lambda body, *, strict=False: [body, strict], [1, False], id="keyword-only-is-not-passed"),
    ],
)
def test_delete_filter_gets_final_state_unknown_only_if_it_takes_it(function, expected):
    seen = []
    recording = functools.wraps(function)(lambda *args: seen.append(function(*args)))
    FunctionFilter(FilterKind.DELETE, recording).accepts(1, 2)
    assert seen == [expected]


def test_generic_part_of_an_update_filter_gets_the_new_body():
    seen = []
    part = opkit.filter.generic(lambda body: seen.append(body) or True)
    (opkit.filter.update(lambda new, old: True) & part).accepts("new", "old")
    assert seen == ["new"]


def test_accepts_propagates_exceptions():
    with pytest.raises(ValueError, match="boom"):
        (yes() & broken()).accepts({})


def test_returned_coroutine_is_an_error():
    """A coroutine is truthy, so it would accept every event."""

    async def answer():
        return False

    with pytest.raises(TypeError, match="sneaky returned a coroutine"):
        sneaky = FunctionFilter(FilterKind.GENERIC, lambda body: answer())
        sneaky.name = "sneaky"
        sneaky.accepts({})


@pytest.mark.parametrize("operator", ["&", "|"])
@pytest.mark.parametrize("kind", KINDS)
def test_generic_filter_composes_with_any_kind_into_that_kind(kind, operator):
    one, other = constant(kind, "one", True), yes("other")
    results = [one & other, other & one] if operator == "&" else [one | other, other | one]
    assert {result.kind for result in results} == {kind}


@pytest.mark.parametrize("left", KINDS[:3])
@pytest.mark.parametrize("right", KINDS[:3])
def test_different_specific_kinds_cannot_be_composed(left, right):
    one, other = constant(left, "one", True), constant(right, "other", True)
    if left == right:
        assert (one | other).kind == left
        return
    with pytest.raises(TypeError, match=r"the \w+ filter `one` and the \w+ filter `other` can't be combined"):
        _ = one & other
    with pytest.raises(TypeError, match="can't be combined"):
        _ = one | other


def test_composing_with_a_plain_function_suggests_the_decorator():
    with pytest.raises(TypeError, match=r"opkit\.filter\.update\(function\)"):
        _ = opkit.filter.update(lambda new, old: True) & (lambda new, old: True)


@pytest.mark.parametrize(
    "misuse",
    [
        pytest.param(lambda: yes() and no(), id="and"),
        pytest.param(lambda: yes() or no(), id="or"),
        pytest.param(lambda: not yes(), id="not"),
    ],
)
def test_boolean_operators_raise_type_error(misuse):
    """Otherwise `a and b` would silently evaluate to `b`."""
    with pytest.raises(TypeError, match="filters compose with `&`"):
        misuse()


@pytest.mark.parametrize(
    "expression, text",
    [
        pytest.param(lambda a, b, c: a & b & c, "a & b & c", id="and"),
        pytest.param(lambda a, b, c: a & (b & c), "a & b & c", id="and-is-associative"),
        pytest.param(lambda a, b, c: a | b | c, "a | b | c", id="or"),
        pytest.param(lambda a, b, c: a & (b | c), "a & (b | c)", id="or-within-and"),
        pytest.param(lambda a, b, c: a & b | c, "a & b | c", id="and-within-or"),
        pytest.param(lambda a, b, c: ~a & ~b, "~a & ~b", id="not"),
        pytest.param(lambda a, b, c: ~(a & b) | c, "~(a & b) | c", id="not-of-and"),
        pytest.param(lambda a, b, c: ~(a | b), "~(a | b)", id="not-of-or"),
        pytest.param(lambda a, b, c: ~~a, "a", id="double-not"),
    ],
)
def test_expression_prints_with_minimal_parentheses(expression, text):
    assert str(expression(yes("a"), yes("b"), yes("c"))) == text


def test_each_kind_of_callable_has_a_printed_name():

    class Threshold:
        def __call__(self, body):
            return True

    def named(body, extra):
        return True

    assert str(opkit.filter.generic(functools.partial(named, extra=1))) == "named"
    assert str(opkit.filter.generic(Threshold())) == "Threshold"
    assert str(opkit.filter.generic(len)) == "len"
    assert str(opkit.filter.generic(lambda body: True)).startswith("<lambda test_expressions.py:")


@pytest.mark.parametrize(
    "expression, accepted, by",
    [
        pytest.param(yes("a"), True, "a", id="one-accepts"),
        pytest.param(no("a"), False, "a", id="one-refuses"),
        pytest.param(yes("a") & no("b") & no("c"), False, "b", id="and-first-refusal"),
        pytest.param(yes("a") & yes("b"), True, "a & b", id="and-all"),
        pytest.param(no("a") | yes("b") | yes("c"), True, "b", id="or-first-acceptance"),
        pytest.param(no("a") | no("b"), False, "a | b", id="or-none"),
        pytest.param(~yes("a"), False, "~a", id="not"),
        pytest.param(~(yes("a") & no("b")), True, "~b", id="not-of-and-by-one"),
        pytest.param(~(yes("a") & yes("b")), False, "~(a & b)", id="not-of-and-by-all"),
        pytest.param(~(yes("a") | no("b")), False, "~a", id="not-of-or"),
        pytest.param(yes("a") & (no("b") | no("c")), False, "b | c", id="nested"),
        pytest.param(yes("a") & ~(no("b") | yes("c")), False, "~c", id="deeply-nested"),
    ],
)
def test_decision_names_the_part_that_decided(expression, accepted, by):
    decision = expression.decide({})
    assert (decision.accepted, str(decision.by), decision.error) == (accepted, by, None)
    assert expression.accepts({}) is accepted


@pytest.mark.parametrize(
    "expression",
    [
        pytest.param(broken("f"), id="alone"),
        pytest.param(~broken("f"), id="negated"),
        pytest.param(yes() & broken("f") & no(), id="in-and"),
        pytest.param(no() | broken("f"), id="in-or"),
    ],
)
def test_a_part_that_raises_accepts_the_event(expression):
    decision = expression.decide({})
    assert (decision.accepted, str(decision.by), str(decision.error)) == (True, "f", "boom")


def test_evaluation_short_circuits():
    assert not (no() & broken()).decide({}).accepted
    assert (yes() | broken()).decide({}).error is None


@pytest.mark.parametrize("error", [SystemExit(1), asyncio.CancelledError(), GeneratorExit()], ids=repr)
def test_decide_catches_base_exceptions(error):
    assert broken(error=error).decide({}).error is error


def test_decide_propagates_keyboard_interrupt():
    with pytest.raises(KeyboardInterrupt):
        broken(error=KeyboardInterrupt()).decide({})


def test_parts_are_the_functions_from_left_to_right():
    expression = yes("a") & ~(yes("b") | yes("c")) & yes("d")
    assert [part.name for part in expression.parts()] == ["a", "b", "c", "d"]


def test_a_filter_keeps_its_bound_arguments():
    def is_tier(body, tier):
        return body["tier"] == tier

    bound = functools.partial(is_tier, tier="gold")
    assert opkit.filter.delete(bound)({"tier": "gold"}, True)
    assert opkit.filter.delete(functools.update_wrapper(bound, is_tier))({"tier": "gold"}, True)


def test_a_class_names_the_resource_of_a_filter(event_injector, tmp_path):
    (tmp_path / "handlers.py").write_text("""
import opkit

@opkit.resource("widgets.v1.example.com")
class Widget(opkit.Object): ...

@opkit.filter.generic(Widget)
def is_wanted(body):
    return body.name == "wanted"

@opkit.reconcile(Widget)
def reconcile(): ...
""")
    op = event_injector(tmp_path / "handlers.py")
    wanted = op.add("widgets", "wanted")
    other = op.add("widgets", "other")
    op.drain()
    assert op.calls("reconcile", wanted) and not op.calls("reconcile", other)
