"""Find an operator's modules by their import statements, and what they have declared. Nothing is imported here."""

import ast
import contextlib
import functools
import importlib.util
import inspect
import sys
from collections.abc import Collection, Iterable, Iterator
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType

from opkit._registry.declarations.declarations import Declaration
from opkit._registry.declarations.from_kopf import kopf_declarations
from opkit._registry.loader.source_files import file_of, is_user_module, is_user_path, parsed, source_of
from opkit._registry.registry import Registry, default_registry

# A module that uses these imports dynamically, so all loaded modules of its package are included.
_DYNAMIC = frozenset({"import_module", "iter_modules", "walk_packages"})


_IMPORT_FUNCTIONS = frozenset({"import_module", "__import__"})


def reached(roots: Iterable[str]) -> dict[str, ModuleType]:
    """Return the named modules, their parent packages and the user modules that they import, transitively."""
    found: dict[str, ModuleType] = {}
    for root in roots:
        waiting = [root]
        while waiting:
            name = waiting.pop()
            module = sys.modules.get(name)
            # The user's own package may be installed in site-packages.
            is_of_package = name.partition(".")[0] == root.partition(".")[0]
            if isinstance(module, ModuleType) and name not in found and (is_of_package or is_user_module(module)):
                found[name] = module
                waiting += [name.rpartition(".")[0], *imports_of(module)]
    return found


def reached_lazily(modules: Iterable[ModuleType]) -> dict[str, ModuleType]:
    """Return the loaded user modules that the `lazy` imports of these modules lead to."""
    names: list[str] = []
    for module in modules:
        statements = [node for node in _import_statements(source_of(module))[0] if node.is_lazy]
        names += _names_in(statements, vars(module).get("__package__") or "")
    return reached(name for name in names if is_user_module(sys.modules.get(name)))


def files_with_imports(modules: Collection[ModuleType]) -> set[str]:
    """Return the files of these modules, and of the user modules that they may import later, transitively."""
    files = {file for module in modules if (file := file_of(module))}
    waiting = [name for module in modules for name in imports_of(module)]
    seen = {""}
    while waiting:
        name = waiting.pop()
        if name in seen:
            continue
        seen.add(name)
        package = name.rpartition(".")[0]
        waiting.append(package)
        spec = _find(name)
        if spec is not None and (file := spec.origin) and file.endswith(".py") and is_user_path(file):
            files.add(file)
            waiting += _imports_in(parsed(Path(file)), package if spec.submodule_search_locations is None else name)
    return files


def _find(name: str) -> ModuleSpec | None:
    """Find a module. Unlike `importlib.util.find_spec`, this does not import its package."""
    package, _, child = name.rpartition(".")
    if not package:
        try:
            return importlib.util.find_spec(name)
        except ValueError:  # a module without a spec, such as `__main__`
            return None
    parent = _find(package)
    if parent is None or parent.submodule_search_locations is None:
        return None
    return PathFinder.find_spec(child, list(parent.submodule_search_locations))


def imports_of(module: ModuleType) -> Iterator[str]:
    """Yield the names in a module's import statements. Some may not be modules."""
    return _imports_in(source_of(module), vars(module).get("__package__") or "")


def _imports_in(tree: ast.Module, package: str) -> Iterator[str]:
    nodes, is_dynamic = _import_statements(tree)
    if package and is_dynamic:
        yield from (name for name in list(sys.modules) if name.startswith(f"{package}."))
    yield from _names_in(nodes, package)


def _names_in(statements: Iterable[ast.Import | ast.ImportFrom], package: str) -> Iterator[str]:
    for node in statements:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        else:
            with contextlib.suppress(ImportError):  # a relative import outside a package, in a branch that never ran
                base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                yield from (base, *(f"{base}.{alias.name}" for alias in node.names))


@functools.lru_cache(maxsize=64)
def _import_statements(tree: ast.Module) -> tuple[list[ast.Import | ast.ImportFrom], bool]:
    """Return a module's import statements, and whether it also imports dynamically."""
    nodes = list(ast.walk(tree))
    is_dynamic = any(getattr(node, "id", getattr(node, "attr", "")) in _DYNAMIC for node in nodes)
    return [node for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)], is_dynamic


def shadows_imported_package(file: Path, sources: Iterable[Path | str]) -> bool:
    """
    Return whether `shop.py` has a package `shop/` beside it that the sources import, directly or through a sibling.

    The answer is needed before the file runs. A file whose package is unused keeps its name, on which its loggers,
    pickles and shard keys depend.
    """
    folder = file.parent
    if not (folder / file.stem / "__init__.py").is_file():
        return False
    waiting = [name for one in sources for name in (_top_level_imports(one) if isinstance(one, Path) else [_top(one)])]
    seen = set()
    while waiting:
        name = waiting.pop()
        if name not in seen and name.isidentifier():
            seen.add(name)
            for sibling in (folder / f"{name}.py", *(folder / name).rglob("*.py")):
                waiting += _top_level_imports(sibling)
    return file.stem in seen


def _top_level_imports(file: Path) -> Iterator[str]:
    """Yield the top-level names that a file may import. In a file with dynamic imports, any string counts."""
    nodes = list(ast.walk(parsed(file)))
    is_dynamic = any(getattr(node, "id", getattr(node, "attr", "")) in _IMPORT_FUNCTIONS for node in nodes)
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (_top(alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield _top(node.module)
        elif is_dynamic and isinstance(node, ast.Constant) and isinstance(node.value, str) and len(node.value) < 200:
            yield _top(node.value)


def _top(name: str) -> str:
    return name.partition(".")[0]


def declared_by(modules: Collection[ModuleType]) -> Registry:
    """Return a registry of the handlers that these modules declared. For a reloaded module, the last import counts."""
    registry, files = Registry(), {file_of(module) for module in modules}
    everything = (*default_registry().declarations, *kopf_declarations())
    declarations = [one for one in everything if is_declared_by(one, modules, files)]
    registry._changes.replaces_default = True
    latest = {_statement(one): _code(one) for one in declarations}
    for one in declarations:
        if _code(one) is latest[_statement(one)]:
            registry.add(one)
    for mistake in default_registry().mistakes:
        if mistake.place.file in files:
            registry.add_mistake(mistake)
    return registry


def is_declared_by(declaration: Declaration, modules: Collection[ModuleType], files: Collection[str | None]) -> bool:
    """Return whether a declaration comes from one of these modules, which have these files."""
    scope = getattr(inspect.unwrap(declaration.function), "__globals__", {})
    names = {module.__name__ for module in modules}
    if scope.get("__file__") in files or scope.get("__name__") in names:
        return any(scope is vars(module) for module in modules)  # a dropped module may have the same file or name
    return declaration.place.file in files or getattr(declaration.function, "__module__", None) in names


def _statement(declaration: Declaration) -> object:
    """Return a key that identifies a decorator in the source, so that it stays equal when its module is reloaded."""
    return type(declaration), declaration.place, getattr(declaration.function, "__qualname__", None)


def _code(declaration: Declaration) -> object:
    function = declaration.function
    return function if isinstance(function, type) else getattr(inspect.unwrap(function), "__code__", None)
