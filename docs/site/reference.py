"""
Fill the pages in docs/reference from the code.

A page has a marker such as `<!-- reference: metrics -->`, and may follow it with a quoted note for repository browsers.
Both are replaced with tables, or with directives for mkdocstrings. The unit tests use this module without MkDocs.
"""

import ast
import dataclasses
import enum
import functools
import importlib
import inspect
import json
import pkgutil
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import click

import opkit
from opkit._aliases.members import current_name
from opkit._cli import main
from opkit._endpoints.metrics.families import ALL
from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.declarations.signature import HandlerRole

# The section for a top-level class or function, by the module that defines it. `section` has the other cases.
SECTIONS = {
    "decorators": r"_registry\.\w*decorators",
    "errors": r"errors",
    "cluster": r"_runtime\.handlers\.(\w*cluster|external)",
    "operator": r"_runtime\.(?!handlers)|_registry|_leaderelection",
    "enums": r"_core\.config\.settings",
}
# The other members of these classes serve opkit itself, or are described elsewhere.
MEMBERS = {
    "Operator": "run stop trigger explain is_ready is_stopping statistics pending polls probe leadership owner",
    "Registry": "compile as_default declarations",
    "BlockingCluster": "",
    "Plan": "",
    "ApiError": "of",
    "Body": "of metadata spec status name namespace uid labels annotations",
    "PodIdentity": "pod container_id namespace address here",
    "Replica": "operator is_running is_leader calls cut heal pause resume drift set_clock stop kill restart",
    "QueueConformance": "make_queue",
    "QueueBackendConformance": "make_backend",
}
ROLES = {
    "reconcile, finalizer": HandlerRole.RECONCILE,
    "on_invalid": HandlerRole.INVALID,
    "delete": HandlerRole.DELETE,
    "mapper, references": HandlerRole.SECONDARY,
    "poll": HandlerRole.POLL,
    "poll with each": HandlerRole.POLL_EACH,
    "startup, shutdown, probe": HandlerRole.ACTIVITY,
    "validate": HandlerRole.VALIDATE,
    "mutate": HandlerRole.MUTATE,
    "convert": HandlerRole.CONVERT,
}


def on_page_markdown(markdown: str, **_: Any) -> str:
    """Replace the markers of a page."""

    def fill(marker: re.Match[str]) -> str:
        name, *arguments = marker[1].split()
        return "\n\n".join(MARKERS[name](*arguments))

    return re.sub(r"^<!-- reference: (.*) -->(\n>.*)*", fill, markdown, flags=re.MULTILINE)


# Names come from the source, because the imported modules and classes also have the legacy names.


@functools.cache
def _source(module: str) -> list[ast.stmt]:
    return ast.parse(inspect.getsource(importlib.import_module(module))).body


def _definitions(body: list[ast.stmt]) -> dict[str, tuple[ast.stmt, str]]:
    """Return the definitions and assignments of a module or class by name, each with its docstring."""
    found: dict[str, tuple[ast.stmt, str]] = {}
    for node, after in zip(body, [*body[1:], None], strict=True):
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            if not found.get(node.name, (node, ""))[1]:  # a property's setter has no docstring
                found[node.name] = node, ast.get_docstring(node) or ""
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            text = after.value.value if isinstance(after, ast.Expr) and isinstance(after.value, ast.Constant) else ""
            name = ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
            found[name] = node, inspect.cleandoc(str(text))
    return found


def _definition(module: str, name: str) -> tuple[ast.stmt, str]:
    """Follow a name through its imports, including those for type checkers, to its definition and docstring."""
    if found := _definitions(_source(module)).get(name):
        return found
    for node in (node for statement in _source(module) for node in ast.walk(statement)):
        if isinstance(node, ast.ImportFrom) and node.module and name in (alias.name for alias in node.names):
            return _definition(node.module, name)
    raise LookupError(f"{module} neither defines nor imports {name!r}")


@functools.cache
def exports() -> dict[str, Any]:
    """Return the objects in `__all__` of each public module, by path."""
    names = [module.name for module in pkgutil.iter_modules(opkit.__path__) if not module.name.startswith("_")]
    found = {}
    for module in ["opkit", *(f"opkit.{name}" for name in names)]:
        node, _ = _definitions(_source(module)).get("__all__", (None, ""))
        for name in ast.literal_eval(node.value) if isinstance(node, ast.Assign) else ():
            found[f"{module}.{name}"] = getattr(importlib.import_module(module), name)
    return {path: thing for path, thing in found.items() if not inspect.ismodule(thing) and "._" not in path}


def docstring(path: str) -> str:
    """Return the docstring of an export, which may be a type alias."""
    return _definition(*path.rsplit(".", 1))[1]


def members(cls: type) -> dict[str, str]:
    """Return the docstrings of the members that the reference shows, by name."""
    bases = [base for base in cls.__mro__ if base.__module__.startswith("opkit")]
    found: dict[str, str] = {}
    # An error's inherited members are listed with its base class.
    for base in bases[:1] if issubclass(cls, Exception) else bases:
        definition, _ = _definition(base.__module__, base.__name__)
        assert isinstance(definition, ast.ClassDef)
        has_fields = dataclasses.is_dataclass(base) or issubclass(base, enum.Enum | tuple)
        for name, (node, text) in _definitions(definition.body).items():
            is_shown = text or has_fields or not isinstance(node, ast.Assign | ast.AnnAssign)
            if is_shown and (not name.startswith("_") or name == "__call__"):
                found.setdefault(name, text)
    return {name: found[name] for name in MEMBERS[cls.__name__].split()} if cls.__name__ in MEMBERS else found


def docstrings(path: str) -> list[str]:
    """Return the docstrings of an export and of its members."""
    thing = exports()[path]
    return [docstring(path), *(members(thing).values() if inspect.isclass(thing) else ())]


def section(path: str) -> str:
    """Return the argument of the `api` marker that documents an export."""
    module, thing = path.rpartition(".")[0], exports()[path]
    if module == "opkit.settings" or thing is opkit.Settings:
        return "enums" if isinstance(thing, enum.EnumType) else "settings"
    if module != "opkit":
        return module
    default = "functions" if inspect.isfunction(thing) else "classes"
    return next(
        (name for name, source in SECTIONS.items() if re.match(rf"opkit\.({source})", thing.__module__)), default
    )


def first_path(path: str) -> str:
    """Return the path under which an object is documented, if several modules export it."""
    return next(other for other, thing in exports().items() if thing is exports()[path])


def _paths(name: str) -> list[str]:
    paths = [path for path in exports() if section(path) == name]
    return sorted(paths, key=lambda path: (path.startswith("opkit.Blocking"), path != "opkit.reconcile", path.lower()))


def _directive(path: str, **options: Any) -> str:
    return f"::: {path}\n    options: {json.dumps(options)}"


def _api(name: str, level: str = "2") -> Iterator[str]:
    if name.startswith("opkit."):
        yield _directive(name, members=False, show_root_heading=False, show_root_toc_entry=False)
    for path in _paths(name):
        thing, options = exports()[path], dict[str, Any](heading_level=int(level))
        # Other values are internal expressions, and a constructor's signature shows the defaults.
        options["show_attribute_values"] = isinstance(thing, enum.EnumType)
        if path != first_path(path):
            if name != "enums":
                yield f"## {path} {{#{path}}}\n\nThe same as [`{first_path(path)}`][]."
            continue
        if inspect.isclass(thing):
            is_error = issubclass(thing, Exception)
            # Show a constructor that the docstring calls or explains. The others take internal objects.
            is_created = re.search(rf"\b{thing.__name__}\(|\n- `\w+`: ", docstring(path)) is not None
            names = list(members(thing))
            options |= {"members": names, "inherited_members": names}
            options |= {"show_bases": is_error, "merge_init_into_class": is_created}
        else:
            options |= {"show_overloads": True, "overloads_only": True}
        yield _directive(path, **options)


def _index(name: str) -> Iterator[str]:
    yield " · ".join(f"[`{path.rpartition('.')[2]}`][{path}]" for path in _paths(name))


def _arguments() -> Iterator[str]:
    yield _table(("name", "type", "meaning"), [(f"`{a.name}`", f"`{a.type}`", a.meaning) for a in ARGUMENTS.values()])
    yield "Each kind of function can take these:"
    rows = [(f"`{name}`", *("yes" if name in role.known else "" for role in ROLES.values())) for name in ARGUMENTS]
    yield _table(("name", *ROLES), rows)


def _settings(group: Any = None, prefix: str = "settings") -> Iterator[str]:
    group = group or opkit.Settings()
    path = next(path for path, thing in exports().items() if thing is type(group))
    # Other pages link to the class, except where it has an entry in the API reference.
    yield f"[](){{#{path}}}" if section(path) == "settings" else ""
    yield _directive(path, members=False, show_root_heading=False, show_root_toc_entry=False)
    fields = {current_name(type(group), field.name): field for field in dataclasses.fields(group)}
    values = {name: getattr(group, name) for name in fields if name[0] != "_"}
    groups = {name: value for name, value in values.items() if dataclasses.is_dataclass(value)}
    for name in (name for name in values if name not in groups):
        level = prefix.count(".") + 2
        label = name if level > 2 else f"{prefix}.{name}"
        heading = {"heading": f"{prefix}.{name}", "toc_label": label, "heading_level": level}
        # A computed default is described in the docstring.
        is_constant = fields[name].default is not dataclasses.MISSING
        yield _directive(f"{path}.{name}", show_labels=False, show_attribute_values=is_constant, **heading)
    for name, value in groups.items():
        yield f"## {prefix}.{name}"
        yield from _settings(value, f"{prefix}.{name}")


def _cli() -> Iterator[str]:
    assert isinstance(main, click.Group)
    root = click.Context(main, info_name="opkit", **main.context_settings)
    commands = {name: command for name in main.list_commands(root) if (command := main.get_command(root, name))}
    for name, command in commands.items():
        context = click.Context(command, info_name=name, parent=root)
        yield f"## opkit {name}\n\n```text\nopkit {name} {' '.join(command.collect_usage_pieces(context))}\n```"
        for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
            # click does not wrap a paragraph that starts with \b.
            is_verbatim = paragraph.startswith(("\b", " ", "Example"))
            yield "```text\n" + paragraph.lstrip("\b\n") + "\n```" if is_verbatim else _escaped(paragraph)
        options = [option for option in command.params if isinstance(option, click.Option)]
        if name == "dev":
            yield "It takes the options and variables of [`opkit run`](#opkit-run), and these:"
            options = [option for option in options if option.name not in {one.name for one in commands["run"].params}]
        rows = [
            (f"`{record[0]}`", _escaped(record[1]) + "".join(f"<br>`{one}`" for one in _variables(name, option)))
            for option in options
            if (record := option.get_help_record(context))  # a hidden option has none
        ]
        yield _table(("option", "meaning"), rows) if rows else ""


def _variables(command: str, option: click.Option) -> list[str]:
    named = [option.envvar] if isinstance(option.envvar, str) else list(option.envvar or ())
    flag = next(flag for flag in option.opts if flag.startswith("--"))
    automatic = ["OPKIT_RUN_" + flag[2:].replace("-", "_").upper()] if command == "run" else []
    return automatic + [name for name in named if not name.startswith("OPKIT_RUN_")]


def _metrics(kind: str) -> Iterator[str]:
    rows = [
        (f"`{one.name}`", one.kind, ", ".join(f"`{label}`" for label in one.labels), _escaped(one.help))
        for one in ALL
        if one.name.startswith("opkit_") == (kind == "opkit")
    ]
    yield _table(("metric", "type", "labels", "meaning"), rows)


def _escaped(text: str) -> str:
    """Convert a help text to Markdown. Flags become code, so that they are not broken at a hyphen."""
    replacements = {"*": r"\*", "<": "&lt;", "|": r"\|"}
    pattern = r"`[^`]*`|(?<![\w-])--[a-z][\w-]*|[*<|]"
    return re.sub(pattern, lambda m: replacements.get(m[0]) or f"`{m[0].strip('`')}`", " ".join(text.split()))


def _table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in [head, ("---",) * len(head), *rows])


MARKERS: dict[str, Callable[..., Iterator[str]]] = {
    "api": _api,
    "index": _index,
    "arguments": _arguments,
    "settings": _settings,
    "cli": _cli,
    "metrics": _metrics,
}
