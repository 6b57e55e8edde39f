"""Read the handlers in kopf's default registry as declarations. kopf is used only if other code has imported it."""

import functools
import inspect
import sys
from typing import Any

from opkit import _kopf_version as kopf_version
from opkit._registry.declarations.declarations import KopfDeclaration, SourceLocation
lazy from opkit._client.transport import kopf_adapter


def kopf_declarations() -> list[KopfDeclaration]:
    if (kopf := imported_kopf()) is None:
        return []
    kopf_version.require_supported()
    found = kopf_adapter.registered(kopf.get_default_registry())
    return [KopfDeclaration(function=one.handler.fn, place=_place(one.handler.fn), source=one) for one in found]


def imported_kopf() -> Any:
    """Return kopf if it has been imported. A user's module may have the same name."""
    kopf = sys.modules.get("kopf")
    return kopf if hasattr(kopf, "get_default_registry") else None


def _place(function: Any) -> SourceLocation:
    """Return where a function is defined, since kopf does not record where its decorators are used."""
    function = inspect.unwrap(function)
    while isinstance(function, functools.partial):
        function = inspect.unwrap(function.func)
    code = getattr(function, "__code__", None)
    # The files that declare handlers are executed again for each test, which kopf's own modules must not be.
    if code is None or (getattr(function, "__module__", None) or "").startswith("kopf."):
        return SourceLocation("<kopf>", 0)
    return SourceLocation(code.co_filename, code.co_firstlineno)
