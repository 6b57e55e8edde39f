"""Attribute the handlers in kopf's global registry to the files that are being loaded."""

import contextlib
from collections.abc import Iterator

from opkit._registry.declarations.from_kopf import imported_kopf, kopf_declarations
from opkit._registry.registry import Registry


@contextlib.contextmanager
def collecting(registry: Registry) -> Iterator[None]:
    """Add the kopf handlers that are registered within the block to an opkit registry."""
    before = {id(one.source.handler): one for one in kopf_declarations()}
    yield
    for declaration in kopf_declarations():
        if id(declaration.source.handler) not in before:
            registry.add(declaration)


@contextlib.contextmanager
def isolated() -> Iterator[None]:
    """Give kopf a temporary default registry, so that the handlers registered within the block don't stay in it."""
    before = None
    if (kopf := imported_kopf()) is not None:
        before = kopf.get_default_registry()
        kopf.set_default_registry(type(before)())
    try:
        yield
    finally:
        if (kopf := imported_kopf()) is not None:
            kopf.set_default_registry(before or type(kopf.get_default_registry())())
