"""Keep the import paths of earlier releases working."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType

ALIASES = {
    "opkit.choices": "opkit._core.config.settings",
    "opkit.cli": "opkit._cli",  # the console script of an editable install
    "opkit.conditions": "opkit._core.api.conditions",
    "opkit.flow.queue": "opkit._workqueue.queue",
    "opkit.flow.requests": "opkit._workqueue.requests",
    "opkit.flow.workqueue.queue": "opkit._workqueue.queue",
    "opkit.flow.workqueue.requests": "opkit._workqueue.requests",
    "opkit.operator": "opkit._runtime.operator",
    "opkit.results": "opkit._core.reconcile.results",
    "opkit.retry": "opkit._core.reconcile.retry",
    "opkit.settings_group": "opkit._core.config.settings",
    "opkit.triggers": "opkit._core.reconcile.triggers",
}
_EMPTY_PACKAGES = ("opkit.flow", "opkit.flow.workqueue")


class _AliasImporter:
    """Resolve an old module name to the current module object, so that patching either name affects both."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name in ALIASES or name in _EMPTY_PACKAGES:
            return ModuleSpec(name, self, is_package=name in _EMPTY_PACKAGES)  # type: ignore[arg-type]
        return None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        if module.__name__ in ALIASES:
            sys.modules[module.__name__] = importlib.import_module(ALIASES[module.__name__])


def install() -> None:
    """
    Install the importer for old module names first on `sys.meta_path`.

    It must come first, because pip may have left the files of an older release under those names.
    """
    sys.meta_path.insert(0, _AliasImporter())
