"""Make kopf's imports lazy, and keep lazy imports from hiding handlers or from being resolved by accident."""

import importlib
import sys
import types

_postponed: list[str] = []


def make_imports_eager() -> None:
    """Turn off `PYTHON_LAZY_IMPORTS=all`, with which a module that is imported but never used declares no handlers."""
    if sys.get_lazy_imports() == "all":
        sys.set_lazy_imports("normal")
        _postponed.extend(sorted(name for name in sys.lazy_modules if name.partition(".")[0] != "opkit"))


def run_postponed_imports() -> None:
    """
    Run the imports that were postponed before opkit was imported.

    That can't be done earlier: the module that first uses opkit is incomplete, and the others may need it.
    """
    while _postponed:
        name = _postponed.pop(0)
        try:
            importlib.import_module(name)
        except ModuleNotFoundError as error:
            # The names include optional modules, and the attributes in `from` statements.
            if not f"{name}.".startswith(f"{error.name}."):
                raise


def import_kopf() -> None:
    """
    Import kopf so that each of its names is imported on first use, unless it is already imported.

    kopf would import its HTTP server and every client library that is installed. It imports those libraries in `try`
    blocks, where no import is lazy, so it is the two imports of that module that have to be postponed.
    """
    mode, previous = sys.get_lazy_imports(), sys.get_lazy_imports_filter()
    # The filter also applies to other threads, so it is the first to be set and the last to be restored.
    sys.set_lazy_imports_filter(lambda importer, *_: (importer or "").partition(".")[0] == "kopf")
    sys.set_lazy_imports("all")
    try:
        # One of the two imports is in the package, and the other in the module of this name.
        _ = importlib.import_module("kopf").FieldSpec
    finally:
        sys.set_lazy_imports(mode)
        sys.set_lazy_imports_filter(previous)


def hide_lazy_names(module: types.ModuleType) -> None:
    """
    Make `dir()` omit the lazy imports that are not in `__all__`, for a module and for each module below it.

    freezegun reads all attributes of all modules. It would import kopf and the client libraries with a fake `datetime`.
    """
    scope = vars(module)
    public = scope.get("__all__", ())
    scope["__dir__"] = lambda: [
        name for name, value in scope.copy().items() if name in public or type(value) is not types.LazyImportType
    ]
    if "__path__" in scope:
        module.__class__ = _Package
        for name, value in scope.copy().items():
            _hide_in_submodule(module, name, value)


class _Package(types.ModuleType):
    """Notice each new submodule, which the import system assigns to its package."""

    def __setattr__(self, name: str, value: object) -> None:
        _hide_in_submodule(self, name, value)
        super().__setattr__(name, value)


def _hide_in_submodule(package: types.ModuleType, name: str, value: object) -> None:
    if type(value) is types.ModuleType and value.__name__ == f"{package.__name__}.{name}":
        hide_lazy_names(value)
