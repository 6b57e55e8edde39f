"""
The reference: every decorator, argument, method and setting, taken from the code.

    python docs/reference.py > docs/reference.md

Also brings the tables of metrics in `docs/operating.md` up to date. `tests/test_reference.py` holds both pages against
what this gives.
"""

from __future__ import annotations

import ast
import dataclasses
import enum
import inspect
import re
import textwrap
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import opkit
from opkit._core.crd import string_types
from opkit._endpoints.metrics.families import ALL
from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.declarations.declarations import FromSettings
from opkit._registry.declarations.signature import Role

DECORATORS = (
    "reconcile",
    "finalizer",
    "delete",
    "secondary",
    "poll",
    "startup",
    "shutdown",
    "login",
    "probe",
    "rbac",
)

FILTERS = ("add", "update", "delete", "generic")

OPERATING = Path(__file__).parent / "operating.md"

# The roles of functions, as the columns of the table of arguments.
COLUMNS = {
    "handlers": Role.RECONCILE,
    "on_invalid": Role.INVALID,
    "delete": Role.DELETE,
    "mappers": Role.SECONDARY,
    "polls": Role.POLL,
    "polls of each": Role.POLL_EACH,
    "startup, shutdown, probe": Role.ACTIVITY,
}

# Methods of what programs use, beside the command line.
PROGRAMS = {
    "Operator": (
        "run",
        "stop",
        "trigger",
        "explain",
        "is_ready",
        "is_stopping",
        "statistics",
        "pending",
        "polls",
        "probe",
    ),
    "Registry": ("compile", "as_default", "declarations"),
}

HEAD = """\
# Reference

Every decorator, option, argument, method and setting. This page is generated from the code. The [guide](guide.md)
explains how it all fits together, and [semantics](semantics.md) defines the exact behavior.

- [Decorators](#decorators)
- [Filters](#filters)
- [Typed resources](#typed-resources)
- [Arguments of handlers](#arguments-of-handlers)
- [Methods of `cluster`](#methods-of-cluster)
- [Events and conditions](#events-and-conditions)
- [Results and errors](#results-and-errors)
- [Settings](#settings)
- [Running an operator from code](#running-an-operator-from-code)
"""


def page() -> str:
    """The whole page."""
    parts = [
        HEAD,
        *_decorators(),
        *_filters(),
        *_types(),
        *_arguments(),
        *_cluster(),
        *_status(),
        *_results(),
        *_settings(),
        *_operator(),
    ]
    return "\n".join(part.rstrip() + "\n" for part in parts)


def _decorators() -> Iterator[str]:
    yield """## Decorators

Each decorator returns the function unchanged. Positional arguments name the resource: `"webapps"`, or
`"example.com", "v1", "webapps"`. In the types below, a `ResourceName` is such a name, or its parts as a
tuple; `Seconds` are a number or a `timedelta`; and a filter is one of [those below](#filters) or a plain function with
the same arguments."""
    head = ("option", "type", "default", "meaning")
    for name in DECORATORS:
        decorator = getattr(opkit, name)
        text, meanings = _split(decorator)
        yield f"### `@opkit.{name}`\n\n{text}\n\n{_table(head, _options(decorator, meanings))}"


def _types() -> Iterator[str]:
    text, meanings = _split(opkit.resource)
    table = _table(("option", "type", "default", "meaning"), _options(opkit.resource, meanings))
    yield f"""## Typed resources

[Typed resources](typed.md) shows how they are used.

### `@opkit.resource`

{text}

{table}"""
    for name in ("column", "scale"):
        function = getattr(opkit, name)
        yield f"### `opkit.{name}`\n\n```python\n{_signature(name, function, skip=0)}\n```\n\n{_text(function)}"
    yield f"### `opkit.Object`\n\n{_text(opkit.Object)}"
    members = [name for name, one in vars(opkit.Object).items() if isinstance(one, property)]
    yield _table(("attribute", "meaning"), [(f"`{name}`", _doc(opkit.Object, name)) for name in members])
    yield """### `opkit.schema`

Markers stand in annotations, as in `Annotated[list[Port], opkit.schema.list_map("name")]`:"""
    schema = {name: getattr(opkit.schema, name) for name in opkit.schema.__all__}
    functions = {name: one for name, one in schema.items() if inspect.isfunction(one)}
    yield _table(
        ("marker", "meaning"),
        [
            (f"`{name}({', '.join(inspect.signature(one).parameters)})`", _doc(opkit.schema, name))
            for name, one in sorted(functions.items())
        ],
    )
    yield "And two types:"
    types = [("`Duration`", _texts_in(ast.parse(inspect.getsource(string_types)))["Duration"])]
    yield _table(("type", "meaning"), [*types, ("`Quantity`", _doc(opkit.schema, "Quantity"))])


def _split(function: Callable[..., Any]) -> tuple[str, dict[str, str]]:
    """The text of a docstring, and what its list says of each option."""
    meanings: dict[str, str] = {}
    paragraphs = []
    for paragraph in inspect.cleandoc(function.__doc__ or "").split("\n\n"):
        if not paragraph.startswith("- "):
            paragraphs.append(paragraph)
            continue
        for item in re.split(r"\n(?=- )", paragraph):
            names, _, meaning = item.removeprefix("- ").partition(": ")
            for name in re.findall(r"`(\w+)`", names):
                meanings[name] = _line(meaning[:1].upper() + meaning[1:])
    return "\n\n".join(paragraphs), meanings


def _options(decorator: Callable[..., Any], meanings: dict[str, str]) -> Iterator[tuple[str, ...]]:
    for name, parameter in inspect.signature(decorator).parameters.items():
        if parameter.kind is parameter.KEYWORD_ONLY:
            yield f"`{name}`", f"`{parameter.annotation}`", _default(parameter.default), meanings[name]


def _default(value: Any) -> str:
    if isinstance(value, FromSettings):
        return str(value.value)
    return f"`{type(value).__name__}.{value.name}`" if isinstance(value, enum.Enum) else f"`{value!r}`"


def _filters() -> Iterator[str]:
    yield """## Filters

Used without arguments, each decorator turns a function into a filter that you can combine with `&`, `|`, `~` and pass
as an option. With a resource, it declares a filter for all controllers of that resource, or only for the given
`controller`."""
    yield _table(("decorator", "meaning"), [(f"`@opkit.filter.{one}`", _doc(opkit.filter, one)) for one in FILTERS])


def _arguments() -> Iterator[str]:
    yield """## Arguments of handlers

A function declares what it needs by the names of its parameters. It gets its own copies, and may change them without
affecting opkit or other handlers. A parameter annotated with `kubernetes.client.ApiClient` or `pykube.HTTPClient`
receives that client, with the operator's credentials."""
    rows = [(f"`{one.name}`", f"`{one.type}`", one.meaning) for one in ARGUMENTS.values()]
    yield _table(("name", "type", "meaning"), rows)
    yield "The arguments of each kind of function; handlers are those of `@opkit.reconcile` and `@opkit.finalizer`:"
    marks = [(f"`{name}`", *("yes" if name in role.known else "" for role in COLUMNS.values())) for name in ARGUMENTS]
    yield _table(("name", *COLUMNS), marks)


def _cluster() -> Iterator[str]:
    yield f"## Methods of `cluster`\n\n{_text(opkit.Cluster)}"
    yield """In a plain `def` it is an `opkit.BlockingCluster`: the same methods, without `await`. A `ResourceName` is
`"deployments"`, or `("apps", "v1", "deployments")`."""
    yield from _methods("cluster", opkit.Cluster)


def _methods(argument: str, cls: type) -> Iterator[str]:
    for name, method in vars(cls).items():
        if inspect.isfunction(method) and not name.startswith("_"):
            yield f"### `{argument}.{name}`\n\n```python\n{_signature(name, method)}\n```\n\n{_text(method)}"


def _status() -> Iterator[str]:
    call = _signature("event", opkit.Event.__call__)
    yield f"## Events and conditions\n\n### `event`\n\n```python\n{call}\n```\n\n{_text(opkit.Event)}"
    yield f"### `conditions`\n\n{_text(opkit.Conditions)}"
    yield from _methods("conditions", opkit.Conditions)
    meanings = _below(opkit.Condition)
    fields = [(f"`{one.name}`", f"`{one.type}`", meanings[one.name]) for one in dataclasses.fields(opkit.Condition)]
    yield f"### `opkit.Condition`\n\n{_text(opkit.Condition)}\n\n{_table(('field', 'type', 'meaning'), fields)}"


def _signature(name: str, method: Callable[..., Any], skip: int = 1) -> str:
    """A method as it is called: without `self`, and with what an `await` gives."""
    signature = inspect.signature(method)
    parameters = []
    for one in list(signature.parameters.values())[skip:]:
        if one.kind is one.KEYWORD_ONLY and "*" not in parameters:
            parameters.append("*")
        default = "" if one.default is one.empty else f" = {one.default!r}"
        parameters.append(f"{one.name}: {one.annotation}{default}")
    returns = re.sub(r"Coroutine\[Any, Any, (.*)\]$", r"\1", str(signature.return_annotation)).replace("builtins.", "")
    line = f"{name}({', '.join(parameters)}) -> {returns}"
    return (
        line if len(line) <= 100 else f"{name}(\n" + "".join(f"    {one},\n" for one in parameters) + f") -> {returns}"
    )


def _results() -> Iterator[str]:
    yield "## Results and errors\n\nA handler returns `None` or one of these:"
    yield _table(("result", "meaning"), [(f"`opkit.{one}(...)`", _doc(opkit, one)) for one in ("success", "failure")])
    yield "It may raise:"
    errors = ("TemporaryError", "PermanentError", "NotSynced")
    yield _table(("error", "meaning"), [(f"`opkit.{one}`", _doc(opkit, one)) for one in errors])
    yield """Failed requests to the API server raise `opkit.ApiError` or a subclass, with `status`, `reason` and
`message`:"""
    kinds = sorted(
        name for name, one in vars(opkit).items() if inspect.isclass(one) and issubclass(one, opkit.ApiError)
    )
    yield _table(("error", "meaning"), [(f"`opkit.{name}`", _doc(opkit, name)) for name in kinds])
    yield from (_words(words) for words in (opkit.Trigger, opkit.DeleteReason))


def _words(words: type[enum.Enum]) -> str:
    """An enumeration, with what stands below each member in its source."""
    meanings = _below(words)
    lines = [f"- `{one.name}`" + (f": {meanings[one.name]}" if one.name in meanings else "") for one in words]
    return f"### `opkit.{words.__name__}`\n\n{_text(words)}\n\n" + "\n".join(lines)


def _below(cls: type) -> dict[str, str]:
    """The texts that stand below the fields of a class."""
    (body,) = ast.parse(textwrap.dedent(inspect.getsource(cls))).body
    assert isinstance(body, ast.ClassDef)
    return _texts_in(body)


def _texts_in(body: ast.ClassDef | ast.Module) -> dict[str, str]:
    found: dict[str, str] = {}
    for line, after in zip(body.body, body.body[1:], strict=False):
        targets = [line.target] if isinstance(line, ast.AnnAssign) else getattr(line, "targets", [None])
        if isinstance(targets[0], ast.Name) and isinstance(after, ast.Expr) and isinstance(after.value, ast.Constant):
            found[targets[0].id] = _line(str(after.value.value))
    return found


def _settings() -> Iterator[str]:
    yield """## Settings

Pass `opkit.Settings` to the operator, or change the `settings` argument in startup handlers; after those it is frozen.
All times are in seconds. `settings.kopf` is kopf's own settings object. Three of its fields apply:

- `networking.request_timeout` limits each request other than a watch (default: 300).
- `networking.connect_timeout` limits opening a connection (default: 30).
- `networking.trust_env` enables `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` (default: off). A login handler has to set
  `trust_env` on the credentials that it returns.

Changing any other field has no effect. A warning at startup names the field and opkit's counterpart."""
    defaults = opkit.Settings()
    fields = dataclasses.fields(defaults)
    groups = [field for field in fields if dataclasses.is_dataclass(getattr(defaults, field.name))]
    yield _fields("settings.", defaults, [field for field in fields if field not in groups])
    for field in groups:
        group = getattr(defaults, field.name)
        table = _fields(f"settings.{field.name}.", group, dataclasses.fields(group))
        yield f"### `settings.{field.name}`\n\n{_text(type(group))}\n\n{table}"
    yield from (
        _words(words) for words in (opkit.ReconcileStrategy, opkit.WatchStrategy, opkit.ConflictStrategy, opkit.OnLeave)
    )


def _fields(where: str, group: Any, fields: Iterable[Any]) -> str:
    meanings = _below(type(group))
    rows = []
    for field in fields:
        # What differs from machine to machine is told by its text alone.
        default = "" if field.default is dataclasses.MISSING else _default(field.default)
        rows.append((f"`{where}{field.name}`", f"`{field.type}`", default, meanings[field.name]))
    return _table(("field", "type", "default", "meaning"), rows)


def _operator() -> Iterator[str]:
    yield "## Running an operator from code"
    for name, methods in PROGRAMS.items():
        cls = getattr(opkit, name)
        yield f"### `opkit.{name}`\n\n{_text(cls)}"
        yield _table(("method", "meaning"), [(f"`{method}`", _doc(cls, method)) for method in methods])


def operating(text: str) -> str:
    """`docs/operating.md` with the tables of metrics as they are now, between the two marks."""
    marks = r"(<!-- metrics: .*? -->\n).*(<!-- end of metrics -->)"
    return re.sub(marks, lambda found: found[1] + "\n".join(_metrics()) + "\n" + found[2], text, flags=re.DOTALL)


def _metrics() -> Iterator[str]:
    """A table of those that controller-runtime has as well, and one of opkit's own."""
    for text, is_ours in (("As in controller-runtime:", False), ("opkit's own:", True)):
        rows = [
            (f"`{one.name}`", one.kind, ", ".join(f"`{label}`" for label in one.labels), one.help)
            for one in ALL
            if one.name.startswith("opkit_") == is_ours
        ]
        yield f"{text}\n\n{_table(('metric', 'type', 'labels', 'meaning'), rows)}\n"


def _doc(owner: Any, name: str) -> str:
    """The text of something in a module or a class, in one line."""
    return _line(inspect.getdoc(getattr(owner, name)) or "")


def _text(thing: Any) -> str:
    return inspect.cleandoc(thing.__doc__ or "")


def _line(text: str) -> str:
    return " ".join(inspect.cleandoc(text).split())


def _table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    lines = [head, ("---",) * len(head), *rows]
    return "\n".join("| " + " | ".join(cell.replace("|", "\\|") for cell in line) + " |" for line in lines)


if __name__ == "__main__":
    OPERATING.write_text(operating(OPERATING.read_text()))
    print(page(), end="")
