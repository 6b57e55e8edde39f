"""Detect handlers that were registered with kopf, which opkit does not run. kopf is never imported here."""

from __future__ import annotations

import functools
import sys
from collections.abc import Collection, Iterator
from types import ModuleType
from typing import Any

from opkit._registry.loader.source_files import file_of
from opkit._registry.plan.printing import short_path

_GUIDE = "docs/guides/migrating-from-kopf.md"


def hint(modules: Collection[ModuleType]) -> str | None:
    """Return a one-line hint about the kopf handlers in these modules, or `None` if there are none."""
    scopes = {id(vars(module)): module for module in modules}
    found = [scopes[id(scope)] for scope in _scopes() if id(scope) in scopes]
    if not found:
        return None
    files = sorted({short_path(file_of(module) or module.__name__) for module in found})
    verb = "registers" if len(files) == 1 else "register"
    what = "a kopf handler" if len(found) == 1 else f"{len(found)} kopf handlers"
    return f"{', '.join(files)} {verb} {what}, which opkit does not run; see {_GUIDE}"


def _scopes() -> Iterator[Any]:
    """Yield the globals of each function in kopf's default registry."""
    kopf = sys.modules.get("kopf")
    registry = kopf.get_default_registry() if kopf is not None else None
    for part in vars(registry).values() if registry is not None else ():
        for handler in part.get_all_handlers():
            function = handler.fn
            while isinstance(function, functools.partial):
                function = function.func
            yield getattr(function, "__globals__", None)
