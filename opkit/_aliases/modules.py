"""Keep legacy module paths, and the legacy names in modules, importable."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

from opkit._aliases.names import EMPTY_PACKAGES, EXPORTS, MODULES


class _AliasImporter:
    """Resolve an old module name to the current module object, so that patching either name affects both."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name in MODULES or name in EMPTY_PACKAGES:
            return ModuleSpec(name, self, is_package=name in EMPTY_PACKAGES)  # type: ignore[arg-type]
        return None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        if module.__name__ in MODULES:
            sys.modules[module.__name__] = importlib.import_module(MODULES[module.__name__])


def install() -> None:
    """
    Install the importer for old module names first on `sys.meta_path`.

    It must come first, because pip may have left the files of an older release under those names.
    """
    sys.meta_path.insert(0, _AliasImporter())


def export_legacy_names(name: str) -> None:
    """Add the legacy names to a module, also for `import *`. Call it at the end of that module."""
    module, renamed = sys.modules[name], EXPORTS[name]
    namespace = vars(module)
    if "__all__" in namespace:
        namespace["__all__"] = [*namespace["__all__"], *renamed]
    namespace.update({old: namespace[new] for old, new in renamed.items() if new in namespace})
    if (load := namespace.get("__getattr__")) is None:
        return

    def load_either(attribute: str) -> Any:
        if f"{name}.{attribute}" in MODULES:
            return importlib.import_module(f"{name}.{attribute}")
        return load(renamed.get(attribute, attribute))

    namespace["__getattr__"] = load_either
