"""Describe the public modules, functions, classes, settings and handler arguments."""

import ast
import dataclasses
import enum
import functools
import importlib.metadata
import importlib.util
import inspect
import pkgutil
import re
import runpy
import subprocess
import sys
import typing

import opkit

RESOURCE = ("example.com", "v1", "webapps")
DUNDERS = "call enter exit aenter aexit iter len getitem setitem contains bool and or invert int float".split()  # noqa: SIM905
# Members of public classes whose values are internal objects: only their existence is recorded.
OPAQUE = {
    "clock",
    "cluster",
    "declarations",
    "exchange",
    "handlers",
    "history",
    "loop",
    "meters",
    "namespace_selector",
    "process",
    "room_of",
    "rooms",
    "selector",
    "store",
    "streams",
}
# Exported for annotations: users never create these, so only their documented members are recorded.
ONLY_RETURNED = {
    "CreateOnly",
    "Handle",
    "Lease",
    "Recreated",
    "Replica",
    "RequestFailure",
    "Retained",
    "Select",
    "WatchFailure",
}
MACHINE_DEPENDENT = {"settings.parallel.limit"}


def resolve(path):
    try:
        return pkgutil.resolve_name(path)
    except (ImportError, AttributeError):
        return None


def is_ours(cls):
    return inspect.isclass(cls) and cls.__module__.partition(".")[0] == "opkit"


def shown(value):
    """Format a default value, without the names of internal classes."""
    if isinstance(value, enum.Enum):
        return repr(value.value)
    if isinstance(value, tuple | list | set | frozenset):
        return f"[{', '.join(sorted(map(shown, value)))}]"
    return repr(value) if isinstance(value, str | int | float | dict | None) else "an object"


def read_documents(checkout):
    """Collect the names in the docs and samples. The snapshot stores them, so editing the docs hides nothing."""
    files = [
        checkout / "README.md",
        checkout / "CHANGELOG.md",
        *checkout.glob("docs/**/*.md"),
        *checkout.glob("samples/**/*.py"),
    ]
    # The site fills the reference pages from the code, so their text is not in the files.
    reference = runpy.run_path(str(checkout / "docs/site/reference.py"))
    texts = {file: reference["on_page_markdown"](file.read_text()) for file in files}
    for path, thing in reference["exports"]().items():
        members = reference["members"](thing) if inspect.isclass(thing) else ()
        parts = [f"`{name}`" for name in (path, *members)] + reference["docstrings"](path)
        texts[checkout / "docs/reference/api.md"] += "\n" + "\n".join(parts)
    code = "\n".join(
        text if file.suffix == ".py" else "\n".join(re.findall(r"```.*?```|`[^`\n]+`", text, re.DOTALL))
        for file, text in texts.items()
    )
    code = re.sub(r"\S+\.py::\S+", "", code)
    paths = set(re.findall(r"\bopkit(?:\.[A-Za-z]\w*)*", code))
    for module, names in re.findall(r"from (opkit[\w.]*) import ([\w, ]+)", code):
        paths |= {f"{module}.{name.split()[0]}" for name in names.split(",") if name.strip()}
    paths = {path for path in paths if resolve(path) is not None}
    paths |= {path.rpartition(".")[0] or path for path in paths}
    paths |= {f"{path}.{name}" for path in paths for name in getattr(resolve(path), "__all__", ())}
    paths = {path for path in paths if inspect.ismodule(resolve(path.rpartition(".")[0] or path))}
    words = set(re.findall(r"(?<=[.`])[a-z][a-z_]*\b(?![/-]|\.py)|\b[a-z][a-z_]*(?=[,)])", code))
    return {"paths": sorted(paths), "words": " ".join(sorted(words))}


@functools.cache
def syntax(module):
    return list(ast.walk(ast.parse(inspect.getsource(sys.modules[module]))))


@functools.cache
def imports_of(module):
    package = sys.modules[module].__package__
    return {
        alias.asname or alias.name: f"{importlib.util.resolve_name(source, package)}.{alias.name}"
        for node in syntax(module)
        if isinstance(node, ast.ImportFrom)
        for source in ["." * node.level + (node.module or "")]
        for alias in node.names
    }


def classes_in(annotation, module):
    """Yield the classes of opkit in an annotation, including those that are imported for type checkers only."""
    for name in re.findall(r"[A-Za-z_]\w*(?:\.\w+)*", str(annotation)):
        path = imports_of(module).get(name) or (name if name.startswith("opkit.") else f"{module}:{name}")
        if path.startswith("opkit") and is_ours(found := resolve(path)):
            yield found


@functools.cache
def attributes(cls):
    """Return the attributes that a class declares or assigns to `self`, each with a hint at its type."""
    found = {}
    for definition in syntax(cls.__module__):
        if isinstance(definition, ast.ClassDef) and definition.name == cls.__name__:
            for node in ast.walk(definition):
                if isinstance(node, ast.Assign | ast.AnnAssign):
                    hint = getattr(node, "annotation", None) or getattr(node.value, "func", None)
                    for target in getattr(node, "targets", None) or [node.target]:
                        for name in re.findall(r"\bself\.(\w+)(?![\w.\[])", ast.unparse(target)):
                            found.setdefault(name, ast.unparse(hint) if hint else "")
    return found | inspect.get_annotations(cls)


def parameters(function):
    """Describe how each parameter can be passed, and its default."""
    found = {}
    try:
        signature = inspect.signature(function)
    except (TypeError, ValueError):
        return found
    for position, one in enumerate(one for one in signature.parameters.values() if one.name not in ("self", "cls")):
        if one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            found["*args" if one.kind is one.VAR_POSITIONAL else "**kwargs"] = {"optional": True}
        elif not one.name.startswith("_"):
            facts = found[f"#{position}" if one.kind is one.POSITIONAL_ONLY else one.name] = {}
            facts |= {"position": position} if one.kind is not one.KEYWORD_ONLY else {}
            facts |= {"optional": True, "default": shown(one.default)} if one.default is not one.empty else {}
    for old, new in getattr(
        function.__init__ if inspect.isclass(function) else function, "legacy_keywords", {}
    ).items():
        found[old], found[new] = found[new], found[new] | {"replaces": old}
    for overload in typing.get_overloads(function) if "**kwargs" in found else ():
        found = {name: one for name, one in parameters(overload).items() if "default" in one} | found
    return found


def is_legacy(member):
    return type(member).__name__ == "LegacyAttribute"  # the recorder also runs with releases that lack that class


def definition(cls, name):
    """Return the class and the name that define a member, which differ from the given ones for a legacy name."""
    if not is_legacy(member := vars(cls).get(name)):
        return cls, name
    *path, name = member.current.split(".")
    for step in path:
        cls = next(classes_in(attributes(cls)[step], cls.__module__))
    return cls, name


@functools.cache
def runs_in_a_new_process(program):
    return subprocess.run([sys.executable, "-P", "-c", program], capture_output=True).returncode == 0


class Api:
    """Describe functions and classes. Each class appears once, under the first path that leads to it."""

    def __init__(self, documents):
        self.words = set(documents["words"].split())
        things = {path: thing for path in documents["paths"] if (thing := resolve(path)) is not None}
        self.exported = {
            one: path for path, one in things.items() if is_ours(one) and one.__name__ not in ONLY_RETURNED
        }
        self.names, self.classes = {}, {}
        self.imports = {path: self.describe(thing, path, follow=False) for path, thing in things.items()}

    def describe(self, thing, path, follow):
        if inspect.ismodule(thing):
            ways = [f"import {path}", f"import opkit; {path}"]
            works = {way: True for way in ways if runs_in_a_new_process(way)}
            return works | {"__all__": sorted(getattr(thing, "__all__", ()))}
        if is_ours(thing):
            return {"returns": [self.add(thing, path)]}
        if isinstance(thing, property | functools.cached_property):
            getter = self.describe(getattr(thing, "fget", None) or thing.func, path, follow)
            return {"callable": False} | {key: value for key, value in getter.items() if key == "returns"}
        thing = getattr(thing, "__func__", thing)
        if not inspect.isfunction(inspect.unwrap(thing)):
            return {"callable": False}
        returns = inspect.get_annotations(thing).get("return", "")
        awaited = inspect.iscoroutinefunction(thing) or bool(re.match(r"[\w.]*(Coroutine|Awaitable)\[", str(returns)))
        returned = self.returned(returns, thing.__module__, f"{path}()") if follow else {}
        return {"callable": True, "awaited": awaited, "parameters": parameters(thing)} | returned

    def returned(self, annotation, module, path):
        classes = dict.fromkeys(classes_in(annotation, module)) if module.startswith("opkit") else {}
        return {"returns": [self.add(cls, path + "'" * n) for n, cls in enumerate(classes)]} if classes else {}

    def add(self, cls, path):
        if cls in self.names:
            return self.names[cls]
        path = self.names[cls] = self.exported.get(cls, path)
        facts = self.classes[path] = {}
        if issubclass(cls, enum.Enum):
            facts["values"] = {name: member.value for name, member in cls.__members__.items()}
        elif cls in self.exported:
            facts["parameters"] = parameters(cls)
        bases = [base for base in cls.__mro__[1:-1] if base in self.exported or base.__module__ == "builtins"]
        facts["bases"] = [self.exported.get(base, base.__name__) for base in bases]
        members = facts["members"] = {}
        for base in filter(is_ours, cls.__mro__):
            declared = attributes(base)
            for name in sorted({*vars(base), *declared} - {*members, *facts.get("values", ())}):
                owner, current = definition(base, name)
                hints = declared if owner is base else attributes(owner)
                is_named = name in self.words or (name.startswith("__") and name.strip("_") in DUNDERS)
                is_offered = cls in self.exported or name in getattr(cls, "__dataclass_fields__", ())
                if is_named or (is_offered and not name.startswith(("_", "test_"))):
                    follow = is_named and name not in OPAQUE
                    members[name] = self.describe(vars(owner).get(current), f"{path}.{name}", follow)
                    if follow and current in hints and cls is not opkit.Plan:
                        members[name] |= self.returned(hints[current], owner.__module__, f"{path}.{name}")
        if cls in self.exported and (getattr(cls, "_is_protocol", False) or inspect.isabstract(cls)):
            facts["required"] = sorted(getattr(cls, "__abstractmethods__", ()) or members)
        return path


def settings(group, path="settings"):
    found = {}
    current = [member.current for member in vars(type(group)).values() if is_legacy(member)]
    for field in [*(one.name for one in dataclasses.fields(group)), *current]:
        if not field.startswith("_"):
            name, value = f"{path}.{field}", getattr(group, field)
            if dataclasses.is_dataclass(value) and is_ours(type(value)):
                found |= settings(value, name)
            else:
                found[name] = "depends on the machine" if name in MACHINE_DEPENDENT else shown(value)
    return found


@functools.cache
def handler_kinds():
    """Return, for each kind of handler, a function that registers one."""
    model = dataclasses.make_dataclass("Spec", [("size", int)])

    def typed(spec: model): ...

    def convert(function):
        for source, target in (("v1", "v2"), ("v2", "v1")):
            opkit.convert("example.com", "webapps", from_=source, to=target)(function)

    return {
        "reconcile": lambda f: opkit.reconcile(*RESOURCE)(f),
        "on_invalid": lambda f: opkit.reconcile(*RESOURCE, on_invalid=f)(typed),
        "finalizer": lambda f: opkit.finalizer(*RESOURCE)(f),
        "delete": lambda f: opkit.delete(*RESOURCE)(f),
        "secondary": lambda f: opkit.secondary("apps.example.com", "v1", "webapps", of=RESOURCE)(f),
        "poll each": lambda f: opkit.poll(of=RESOURCE, interval=60, each=True)(f),
        "poll": lambda f: opkit.poll(of=RESOURCE, interval=60)(f),
        "references": lambda f: opkit.references("secrets", of=RESOURCE)(f),
        "validate": lambda f: opkit.validate(*RESOURCE)(f),
        "mutate": lambda f: opkit.mutate(*RESOURCE)(f),
        "convert": convert,
        **{name: lambda f, name=name: getattr(opkit, name)()(f) for name in ("startup", "shutdown", "probe")},
    }


@functools.cache
def accepts(kind, names):
    """Return whether a kind of handler may have these parameters. The releases ask for mostly the same names."""
    try:
        exec(f"def handler({names}): pass", scope := {"__name__": __name__})
        with opkit.Registry().as_default() as registry:
            if kind not in ("reconcile", "on_invalid"):
                handler_kinds()["reconcile"](lambda body: None)
            handler_kinds()[kind](scope["handler"])
        registry.compile()
    except (opkit.RegistrationError, SyntaxError, TypeError, AttributeError):
        return False
    return True


def handler_arguments(words):
    """Return the parameter names that a registry accepts for each kind of handler."""

    def accepted(kind, words):
        # Next to a parameter that takes the object, no unknown name can pass for the object.
        first = "webapp, " if accepts(kind, "webapp") else ""
        return [word for word in words if accepts(kind, first + word)]

    known = sorted({word for kind in ("reconcile", "delete", "on_invalid", "mutate") for word in accepted(kind, words)})
    for_object = [
        name
        for name in ["webapp", "webapps", "web_app", "app", "obj", "object", "cr", "item"]
        if accepts("reconcile", name)
    ]
    return {kind: accepted(kind, known) for kind in handler_kinds()} | {"names for the object": for_object}
