"""Record the handlers in kopf's default registry as declarations. kopf is used only if other code has imported it."""

from __future__ import annotations

import contextlib
import functools
import inspect
import sys
from collections.abc import Iterator
from typing import Any

from opkit._registry.declarations.declarations import KopfDeclaration, SourceLocation
from opkit._registry.registry import Registry


def declarations() -> list[KopfDeclaration]:
    """Return a declaration for each handler in kopf's default registry."""
    if (kopf := _kopf()) is None:
        return []
    from opkit._client.transport import kopf_adapter

    found = kopf_adapter.registered(kopf.get_default_registry())
    return [KopfDeclaration(function=one.handler.fn, place=_place(one.handler.fn), source=one) for one in found]


@contextlib.contextmanager
def collecting(registry: Registry) -> Iterator[None]:
    """Add the kopf handlers that are registered within the block to an opkit registry."""
    before = {id(one.source.handler): one for one in declarations()}
    yield
    for declaration in declarations():
        if id(declaration.source.handler) not in before:
            registry.add(declaration)


@contextlib.contextmanager
def isolated() -> Iterator[None]:
    """Give kopf a temporary default registry, so that the handlers registered within the block don't stay in it."""
    before = None
    if (kopf := _kopf()) is not None:
        before = kopf.get_default_registry()
        kopf.set_default_registry(type(before)())
    try:
        yield
    finally:
        if (kopf := _kopf()) is not None:
            kopf.set_default_registry(before or type(kopf.get_default_registry())())


def _kopf() -> Any:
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
