"""
List the public names, and render them on the site with mkdocstrings.

The API and settings pages hold plain Markdown from generate.py. The site replaces it, to add links to the types in
signatures. The unit tests use this module without MkDocs.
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
from collections.abc import Iterator
from typing import Any, NamedTuple

import opkit

GENERATED = re.compile(r"^<!-- generated: (.*?) -->\n(.*?)^<!-- end generated -->$", re.MULTILINE | re.DOTALL)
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


def on_page_markdown(markdown: str, **_: Any) -> str:
    """Replace the generated API and settings of a page with directives for mkdocstrings."""

    def replace(block: re.Match[str]) -> str:
        name, *arguments = block[1].split()
        if name == "api":
            return "\n\n".join(_api(*arguments))
        return "\n\n".join(_settings()) if name == "settings" else block[2]

    return GENERATED.sub(replace, markdown)


@functools.cache
def _source(module: str) -> list[ast.stmt]:
    """Return a module's statements. Only the source has the docstrings of attributes."""
    return ast.parse(inspect.getsource(importlib.import_module(module))).body


class Definition(NamedTuple):
    module: str
    node: ast.stmt
    docstring: str


def _definitions(module: str, body: list[ast.stmt]) -> dict[str, Definition]:
    """Return the definitions and assignments of a module or class by name."""
    found: dict[str, Definition] = {}
    for node, after in zip(body, [*body[1:], None], strict=True):
        if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            if node.name not in found or not found[node.name].docstring:  # a property's setter has no docstring
                found[node.name] = Definition(module, node, ast.get_docstring(node) or "")
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            text = after.value.value if isinstance(after, ast.Expr) and isinstance(after.value, ast.Constant) else ""
            name = ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
            found[name] = Definition(module, node, inspect.cleandoc(str(text)))
    return found


def definition(module: str, name: str) -> Definition:
    """Follow a name through its imports, including those for type checkers, to its definition."""
    if found := _definitions(module, _source(module)).get(name):
        return found
    for node in (node for statement in _source(module) for node in ast.walk(statement)):
        if isinstance(node, ast.ImportFrom) and node.module and name in (alias.name for alias in node.names):
            return definition(node.module, name)
    raise LookupError(f"{module} neither defines nor imports {name!r}")


@functools.cache
def exports() -> dict[str, Any]:
    """Return the objects in `__all__` of each public module, by path."""
    names = [module.name for module in pkgutil.iter_modules(opkit.__path__) if not module.name.startswith("_")]
    found = {}
    for module in ["opkit", *(f"opkit.{name}" for name in names)]:
        _, node, _ = _definitions(module, _source(module)).get("__all__", (module, None, ""))
        for name in ast.literal_eval(node.value) if isinstance(node, ast.Assign) else ():
            found[f"{module}.{name}"] = getattr(importlib.import_module(module), name)
    return {path: thing for path, thing in found.items() if not inspect.ismodule(thing) and "._" not in path}


def docstring(path: str) -> str:
    """Return the docstring of an export, which may be a type alias."""
    return definition(*path.rsplit(".", 1)).docstring


def members(cls: type) -> dict[str, Definition]:
    """Return the members that the reference shows, by name."""
    bases = [base for base in cls.__mro__ if base.__module__.startswith("opkit")]
    found: dict[str, Definition] = {}
    # An error's inherited members are listed with its base class.
    for base in bases[:1] if issubclass(cls, Exception) else bases:
        module, statement, _ = definition(base.__module__, base.__name__)
        assert isinstance(statement, ast.ClassDef)
        has_fields = dataclasses.is_dataclass(base) or issubclass(base, enum.Enum | tuple)
        for name, member in _definitions(module, statement.body).items():
            is_shown = member.docstring or has_fields or not isinstance(member.node, ast.Assign | ast.AnnAssign)
            if is_shown and (not name.startswith("_") or name == "__call__"):
                found.setdefault(name, member)
    return {name: found[name] for name in MEMBERS[cls.__name__].split()} if cls.__name__ in MEMBERS else found


def docstrings(path: str) -> list[str]:
    """Return the docstrings of an export and of its members."""
    thing = exports()[path]
    shown = members(thing).values() if inspect.isclass(thing) else ()
    return [docstring(path), *(member.docstring for member in shown)]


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


def paths_of(name: str) -> list[str]:
    """Return the exports of a section, in the order of its page."""
    paths = [path for path in exports() if section(path) == name]
    return sorted(paths, key=lambda path: (path.startswith("opkit.Blocking"), path != "opkit.reconcile", path.lower()))


def has_public_constructor(path: str) -> bool:
    """Return whether the docstring of a class calls or explains its constructor. The others take internal objects."""
    return re.search(rf"\b{exports()[path].__name__}\(|\n- `\w+`: ", docstring(path)) is not None


class SettingsGroup(NamedTuple):
    name: str
    path: str
    fields: dict[str, dataclasses.Field[Any]]


def settings_groups(group: Any = None, name: str = "settings") -> Iterator[SettingsGroup]:
    """Yield the top-level settings, and then each group of settings."""
    group = group or opkit.Settings()
    path = next(path for path, thing in exports().items() if thing is type(group))
    fields = {field.name: field for field in dataclasses.fields(group)}
    public = [key for key in fields if not key.startswith("_")]
    nested = [key for key in public if dataclasses.is_dataclass(getattr(group, key))]
    yield SettingsGroup(name, path, {key: fields[key] for key in public if key not in nested})
    for key in nested:
        yield from settings_groups(getattr(group, key), f"{name}.{key}")


def has_constant_default(field: dataclasses.Field[Any]) -> bool:
    """Return whether a setting's default can be shown. The docstring describes any other."""
    return field.default is not dataclasses.MISSING


def _directive(path: str, **options: Any) -> str:
    return f"::: {path}\n    options: {json.dumps(options)}"


def _api(name: str, level: str = "2") -> Iterator[str]:
    if name.startswith("opkit."):
        yield _directive(name, members=False, show_root_heading=False, show_root_toc_entry=False)
    for path in paths_of(name):
        thing, options = exports()[path], dict[str, Any](heading_level=int(level))
        # Other values are internal expressions, and a constructor's signature shows the defaults.
        options["show_attribute_values"] = isinstance(thing, enum.EnumType)
        if path != first_path(path):
            if name != "enums":
                yield f"## {path} {{#{path}}}\n\nThe same as [`{first_path(path)}`][]."
            continue
        if inspect.isclass(thing):
            is_error = issubclass(thing, Exception)
            names = list(members(thing))
            options |= {"members": names, "inherited_members": names}
            options |= {"show_bases": is_error, "merge_init_into_class": has_public_constructor(path)}
        else:
            options |= {"show_overloads": True, "overloads_only": True}
        yield _directive(path, **options)


def _settings() -> Iterator[str]:
    for group in settings_groups():
        level = group.name.count(".") + 2
        yield f"## {group.name}" if level > 2 else ""
        # Other pages link to the class, except where it has an entry in the API reference.
        yield f"[](){{#{group.path}}}" if section(group.path) == "settings" else ""
        yield _directive(group.path, members=False, show_root_heading=False, show_root_toc_entry=False)
        for name, field in group.fields.items():
            title = f"{group.name}.{name}"
            heading = {"heading": title, "toc_label": name if level > 2 else title, "heading_level": level}
            is_constant = has_constant_default(field)
            yield _directive(f"{group.path}.{name}", show_labels=False, show_attribute_values=is_constant, **heading)
