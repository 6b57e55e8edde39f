"""
Imported: what an operator consists of where somebody else, as a test, has imported its modules already.

Takes names of modules, reads their import statements, gives modules out of `sys.modules`, and what these have declared
in the default registry. Never imports anything.
"""

from __future__ import annotations

import ast
import contextlib
import importlib.util
import inspect
import sys
from collections.abc import Collection, Iterable, Iterator
from types import ModuleType

from opkit._registry.declarations.declarations import Declaration
from opkit._registry.loader.source_files import file_of, is_own, source_of
from opkit._registry.registry import Registry, default_registry

# With one of these a module imports others by names that stand nowhere: all that is loaded of its package counts then.
_DYNAMIC = frozenset({"import_module", "iter_modules", "walk_packages"})


def reached(roots: Iterable[str]) -> dict[str, ModuleType]:
    """The modules by these names, their packages, and what they import, as far as it is the author's own."""
    found: dict[str, ModuleType] = {}
    for root in roots:
        waiting = [root]
        while waiting:
            name = waiting.pop()
            module = sys.modules.get(name)
            # A package may be installed, and be the author's all the same.
            is_of_package = name.partition(".")[0] == root.partition(".")[0]
            if isinstance(module, ModuleType) and name not in found and (is_of_package or is_own(module)):
                found[name] = module
                waiting += [name.rpartition(".")[0], *_imported(module)]
    return found


def _imported(module: ModuleType) -> Iterator[str]:
    """The names that a module's import statements may mean: not all are modules."""
    nodes = list(ast.walk(source_of(module)))
    package = vars(module).get("__package__") or ""
    if package and any(getattr(node, "id", getattr(node, "attr", "")) in _DYNAMIC for node in nodes):
        yield from (name for name in list(sys.modules) if name.startswith(f"{package}."))
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            with contextlib.suppress(ImportError):  # relative, without a package: in a branch that was not taken
                base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                yield from (base, *(f"{base}.{alias.name}" for alias in node.names))


def declared_by(modules: Collection[ModuleType]) -> Registry:
    """What these modules have declared when they were imported; of one that was run twice, the second time counts."""
    registry, files = Registry(), {file_of(module) for module in modules}
    declarations = [one for one in default_registry().declarations if _is_of(one, modules, files)]
    latest = {_statement(one): _code(one) for one in declarations}
    for one in declarations:
        if _code(one) is latest[_statement(one)]:
            registry.add(one)
    for mistake in default_registry().mistakes:
        if mistake.place.file in files:
            registry.add_mistake(mistake)
    return registry


def _is_of(declaration: Declaration, modules: Collection[ModuleType], files: Collection[str | None]) -> bool:
    scope = getattr(inspect.unwrap(declaration.function), "__globals__", {})
    if scope.get("__file__") in files:  # not if a module of this file is meant that is gone, or has another name
        return any(scope is vars(module) for module in modules)
    name = getattr(declaration.function, "__module__", None)
    return declaration.place.file in files or any(name == module.__name__ for module in modules)


def _statement(declaration: Declaration) -> object:
    """What is equal when one statement is run twice. The code that it decorates is another one then, but in a loop."""
    return type(declaration), declaration.place, getattr(declaration.function, "__qualname__", None)


def _code(declaration: Declaration) -> object:
    function = declaration.function
    return function if isinstance(function, type) else getattr(inspect.unwrap(function), "__code__", None)
