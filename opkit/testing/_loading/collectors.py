"""
Let handlers create their Prometheus metrics again in each test, and after each restart.

prometheus_client rejects duplicate metric names, but one test session simulates many operator processes. While handlers
run, a new metric therefore replaces the same metric of an earlier simulated process. A duplicate within one simulated
process still fails, as it does in production.
"""

import contextlib
import contextvars
import dataclasses
import functools
import sys
import traceback
import weakref
from collections.abc import Iterator
from typing import Any

from opkit.testing._loading.load_once import is_loaded_once

current_process: contextvars.ContextVar[object | None] = contextvars.ContextVar("opkit_test_process", default=None)

# The simulated process that created each collector after its modules were imported.
_created_by: weakref.WeakKeyDictionary[Any, object] = weakref.WeakKeyDictionary()


def process_context() -> contextvars.Context:
    """Return a `contextvars` context that marks asyncio tasks as belonging to a new simulated operator process."""
    context = contextvars.copy_context()
    context.run(current_process.set, object())
    return context


@functools.cache
def _registry_class() -> Any:
    try:
        from prometheus_client import CollectorRegistry
    except ImportError:
        return None
    return CollectorRegistry


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class _Registration:
    registry: Any
    collector: Any
    replaced: set[Any]
    importer: dict[str, Any] | None
    """The globals of the module that registered the Prometheus collector at import time, or `None`."""


class Collectors:
    def __init__(self, earlier: Collectors | None = None) -> None:
        """`earlier` belongs to another release. They replace each other's metrics, so one log must have the order."""
        self._class = _registry_class()
        self._log: list[_Registration] = [] if earlier is None else earlier._log
        self._first = len(self._log)
        self._imported: set[Any] = set()

    def restart(self) -> None:
        """Let the next import of the handler modules replace the Prometheus collectors that they registered before."""
        self._imported.clear()

    @contextlib.contextmanager
    def tracking(self) -> Iterator[None]:
        """Intercept the registration of Prometheus collectors during a `with` block."""
        if self._class is None:
            yield
            return
        before = self._class.register
        original = getattr(before, "original", before)

        def register(registry: Any, collector: Any) -> None:
            self._register(original, registry, collector)

        register.original = original  # type: ignore[attr-defined]
        self._class.register = register
        try:
            yield
        finally:
            self._class.register = before

    def _register(self, register: Any, registry: Any, collector: Any) -> None:
        importer, replaced = _importer(), set()
        try:
            register(registry, collector)
        except ValueError:
            # There is no public way to find the collector of a name.
            replaced = {registry._names_to_collectors.get(name) for name in registry._get_names(collector)} - {None}
            if not replaced or not all(self._is_outdated(one, importer is not None) for one in replaced):
                raise
            for one in replaced:
                registry.unregister(one)
            register(registry, collector)
        if importer is not None:
            self._imported.add(collector)
        else:
            _created_by[collector] = current_process.get()
        self._log.append(_Registration(registry, collector, replaced, importer))

    def _is_outdated(self, collector: Any, is_importing: bool) -> bool:
        """Return whether another simulated process has registered a collector, so that it may be replaced."""
        if is_importing:
            return collector not in self._imported
        return _created_by.get(collector, current_process.get()) is not current_process.get()

    @contextlib.contextmanager
    def temporary(self) -> Iterator[None]:
        """When the `with` block ends, restore the Prometheus collectors that were replaced during it."""
        start = len(self._log)
        try:
            yield
        finally:
            self.undo(start)

    def undo(self, start: int = 0) -> None:
        """Restore the replaced Prometheus collectors, and unregister those whose modules have been unloaded."""
        for entry in reversed(self._log[max(start, self._first) :]):
            if entry.replaced or _is_unloaded(entry.importer):
                self._log.remove(entry)
                with contextlib.suppress(KeyError, ValueError):  # the test has changed the registry since
                    entry.registry.unregister(entry.collector)
                    for one in entry.replaced:
                        entry.registry.register(one)


def _importer() -> dict[str, Any] | None:
    """Return the globals of the module whose top-level code is on the call stack, or `None` if no import is running."""
    for frame, _ in traceback.walk_stack(None):
        if frame.f_code.co_name == "<module>":
            return frame.f_globals
        if frame.f_globals.get("__name__") in ("opkit.testing._time.loop", "opkit.testing._time.jobs"):
            break  # the rest of the stack is the test session
    return None


def _is_unloaded(scope: dict[str, Any] | None) -> bool:
    if scope is None or is_loaded_once(scope):
        return False
    return getattr(sys.modules.get(scope.get("__name__", "")), "__dict__", None) is not scope
