"""Suggest `real_io` or `load_once` when a test fails in a way that one of them may prevent."""

import asyncio
import traceback
from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import FunctionType, ModuleType
from typing import Any

from opkit._apiserver.webhooks.exchange import TIMED_OUT
from opkit._runtime.handlers.stacks import frames_of_task, is_opkit_code
from opkit.errors import ApiError
from opkit.testing._callers import is_user_code, module_of, user_line
from opkit.testing._fakes import reachable
from opkit.testing._loading.load_once import remedy, second_load_hint
from opkit.testing._time.loop import VirtualLoop
from opkit.testing._time.sockets import REAL_IO_REMEDY

_AWAITS = f"awaits a library's thread or other real work, {REAL_IO_REMEDY}"


def with_causes(errors: Iterable[BaseException | None]) -> list[BaseException]:
    found: dict[int, BaseException] = {}
    waiting = list(errors)
    while waiting:
        error = waiting.pop()
        if error is not None and id(error) not in found:
            found[id(error)] = error
            waiting += [error.__cause__, error.__context__]
            waiting += error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    return list(found.values())


def about_threads(loops: Sequence[VirtualLoop], errors: Sequence[BaseException]) -> list[str]:
    """Return advice if a handler may have awaited a thread while virtual time passed."""
    hints = [hint for loop in loops for task in loop.handler_calls if (hint := about_task(task))]
    if any(map(_is_timeout, errors)):
        hints.append(f"if a handler {_AWAITS}")
    return hints[:1]


def _is_timeout(error: BaseException) -> bool:
    is_of_webhook = isinstance(error, ApiError) and TIMED_OUT in str(error)
    return is_of_webhook or isinstance(error, TimeoutError)


def about_task(task: asyncio.Task[Any]) -> str:
    """Return advice with the line at which a handler waits, or "" if it waits for the clock, opkit or kopf."""
    frames = frames_of_task(task)
    caller = next((frame for frame in frames if not module_of(frame).startswith("asyncio.")), None)
    if caller is None or is_opkit_code(caller) or module_of(caller).startswith("kopf."):
        return ""
    return "" if frames[0].f_code.co_name == "sleep" else f"if {user_line(frames) or 'a handler'} {_AWAITS}"


def about_loads(modules: Mapping[str, ModuleType], errors: Sequence[BaseException]) -> list[str]:
    """Return advice if a module has failed to run again, or if a class from an earlier execution is still in use."""
    hints = [hint for error in errors if (hint := second_load_hint(error))]
    outdated = {kind.__module__: kind for kind in _classes_in_use(modules, errors) if _is_outdated(kind, modules)}
    hints += [
        f"the class {name}.{kind.__qualname__} has been defined again, so `except` and `isinstance` don't match the "
        f"earlier one; if a mock uses that class, {remedy(name)}"
        for name, kind in outdated.items()
    ]
    return list(dict.fromkeys(hints))


def _classes_in_use(modules: Mapping[str, ModuleType], errors: Sequence[BaseException]) -> Iterator[type]:
    """Yield the classes that the handlers' globals, their mocks and the variables of failed code lead to."""
    scopes: dict[object, Mapping[str, Any]] = {name: vars(module) for name, module in modules.items()}
    for error in errors if modules else ():
        # The failure of an earlier process rightly has that process's classes.
        frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
        user_frames = [frame for frame in frames if is_user_code(frame.f_code.co_filename)]
        scopes |= {frame: dict(frame.f_locals) for frame in user_frames if module_of(frame) not in modules}
        if frames and module_of(frames[-1]) not in modules:
            yield type(error)
    for member in reachable(scopes, {}):
        values = [member.value]
        if type(member.value) is FunctionType:
            values += map(member.value.__globals__.get, member.value.__code__.co_names)
            values += member.value.__defaults__ or ()
        yield from (value if issubclass(type(value), type) else type(value) for value in values)


def _is_outdated(kind: type, modules: Mapping[str, ModuleType]) -> bool:
    current: object = modules.get(getattr(kind, "__module__", ""))
    for name in kind.__qualname__.split("."):
        current = getattr(current, "__dict__", {}).get(name)
    return isinstance(current, type) and current is not kind and current.__module__ == kind.__module__
