"""Check that a call could be sent to another process, and run it in this one, where it sees the test's mocks."""

import concurrent.futures
import io
import pickle
import socket
import sys
from collections.abc import Callable
from multiprocessing.connection import Connection
from types import FunctionType
from typing import Any

from opkit._registry.loader.source_files import file_of
from opkit._registry.plan.parts import Handler
from opkit.testing._callers import is_user_code
from opkit.testing._fakes import is_mock
from opkit.testing._loading.rerun import is_watched, replacements

_POOLS = (concurrent.futures.ProcessPoolExecutor, concurrent.futures.InterpreterPoolExecutor)


def pickles_calls(executor: object) -> bool:
    """Return whether an executor pickles its calls. A subclass with its own `submit` may serialize them otherwise."""
    kind: Any = type(executor)
    return any(issubclass(kind, pool) and kind.submit is pool.submit for pool in _POOLS)


def call_as_pickled[T](function: Callable[..., T], args: tuple[Any, ...], handler: Handler | None) -> T:
    """Call a function for a handler. Raises pickle's error if the call or its result can't be pickled."""
    pickler = _Pickler(handler.file if handler is not None else "")
    pickler.dump((function, args))
    result = function(*args)
    if not pickler.is_test_double(function):
        pickler.dump(result)
    return result


class _Pickler(pickle.Pickler):
    """Pickle values into nothing, and skip those that would be other ones, or be treated otherwise, in production."""

    def __init__(self, handler_file: str) -> None:
        super().__init__(io.BytesIO())
        self._handler_file = handler_file
        self._replacements = replacements()

    def reducer_override(self, value: Any) -> Any:
        # multiprocessing has its own way to send these.
        is_sendable = issubclass(type(value), socket.socket | Connection)
        if value is not int and (is_sendable or _is_top_level(value) or self.is_test_double(value)):
            return int, ()
        return NotImplemented

    def is_test_double(self, value: Any) -> bool:
        """Return whether a value is a mock, or a fake that the test has defined or patched in."""
        if is_mock(value) or any(value is replacement for replacement in self._replacements):
            return True
        definition = value if issubclass(type(value), FunctionType | type) else type(value)
        module = sys.modules.get(definition.__module__)
        file = file_of(module) or ""
        if is_watched(module) or not is_user_code(file):
            return False
        # A test that declares the handlers in its own file defines its fakes there too.
        return file != self._handler_file or ("<locals>" in definition.__qualname__ and _is_global(value))


def _is_top_level(value: object) -> bool:
    """Return whether pickle finds a function or class by its name, unless a restart or a patch has rebound that."""
    if type(value) is FunctionType:
        return "<" not in value.__code__.co_qualname
    return isinstance(value, type) and "<" not in value.__qualname__


def _is_global(value: object) -> bool:
    scopes = (vars(module) for module in list(sys.modules.values()) if type(module) is type(sys))
    return any(value is other for scope in scopes for other in list(scope.values()))
