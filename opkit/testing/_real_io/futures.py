"""Record what each future stands for and which task awaits it, because asyncio keeps neither fact."""

import asyncio
import dataclasses
import enum
import itertools
import sys
import traceback
from collections.abc import Iterator, Sequence
from types import FrameType
from typing import Any

from opkit._runtime.handlers.stacks import frames_of_task, is_opkit_code
from opkit.testing._callers import is_library_code, module_of, user_line
from opkit.testing._loading.collectors import current_process
from opkit.testing._time.loop import NumberedTask, VirtualLoop

_CREATE_TASK = VirtualLoop.create_task.__code__


class Kind(enum.Enum):
    """Say what completes a future."""

    SIMULATED = "opkit, kopf or the simulated server"
    SLEEP = "the clock"
    JOIN = "other futures, as in `gather` or a task group"
    LOCK = "the task that holds a lock"
    UNKNOWN = "any code, as for an event or a queue"
    REAL = "a socket, a subprocess or a thread"


@dataclasses.dataclass(frozen=True, slots=True)
class Origin:
    module: str = "opkit"
    """The innermost module outside asyncio."""
    is_framework: bool = True
    is_library: bool = False
    line: str = ""
    """The innermost line of user code."""
    watches_socket: bool = False
    """Whether that module has asked the loop to watch a socket for this task, as anyio and psycopg do."""


class Recorded(asyncio.Future[Any]):
    """Tell the current task when it starts and stops waiting for this future."""

    origin = Origin()
    kind = Kind.SIMULATED
    number = 0
    process: object = None

    def record(self, number: int, creator: FrameType) -> None:
        frames = _frames_in_loop(creator)
        self.number = number
        self.process = current_process.get()
        self.origin = _origin_of(frames, running_task())
        self.kind = _kind_of(frames, self.origin)

    def add_done_callback(self, callback: Any, /, **options: Any) -> None:
        # Other code adds callbacks to keep track of background tasks.
        if (task := running_task()) is not None and module_of(sys._getframe(1)).startswith(("asyncio.", "anyio.")):
            task.awaited.add(self)
        super().add_done_callback(callback, **options)

    def remove_done_callback(self, callback: Any, /) -> int:
        if (task := running_task()) is not None:
            task.awaited.discard(self)
        return super().remove_done_callback(callback)


class RecordedTask(Recorded, NumberedTask):
    """Keep the futures that a task awaits, also through `gather`, `wait` or a task group."""

    def __init__(self, number: int, coroutine: Any, **options: Any) -> None:
        self.awaited: set[Recorded] = set()
        self.socket_watches: dict[asyncio.Handle, str] = {}
        """The readers and writers that the task has added, with the modules that asked for them."""
        # opkit's own task factory may lie between this and `create_task`.
        callers = (frame for frame, _ in traceback.walk_stack(sys._getframe()) if not is_opkit_code(frame))
        self.record(number, next(callers))
        super().__init__(number, coroutine, **options)

    def add_socket_watch(self, handle: asyncio.Handle, caller: FrameType) -> None:
        self.socket_watches = {known: module for known, module in self.socket_watches.items() if not known.cancelled()}
        self.socket_watches[handle] = _origin_of(_frames_in_loop(caller), self).module


def running_task() -> RecordedTask | None:
    """Return the task whose code is running in this thread, if any."""
    task = asyncio.current_task() if asyncio._get_running_loop() is not None else None
    return task if isinstance(task, RecordedTask) else None


def _frames_in_loop(innermost: FrameType) -> list[FrameType]:
    """Return a stack without the event loop and the test that runs it."""
    frames = (frame for frame, _ in traceback.walk_stack(innermost) if frame.f_code is not _CREATE_TASK)
    return list(itertools.takewhile(lambda frame: module_of(frame) != "asyncio.events", frames))


def _origin_of(frames: Sequence[FrameType], task: RecordedTask | None) -> Origin:
    """Describe a stack. In a task such as that of `wait_for(event.wait())`, the task's own origin completes it."""
    inherited = Origin() if task is None else task.origin
    caller = next((frame for frame in frames if not module_of(frame).startswith("asyncio.")), None)
    if caller is None:
        return inherited
    module = module_of(caller)
    if is_opkit_code(caller) or module.startswith("kopf."):
        return Origin()
    watches = {} if task is None else task.socket_watches
    return Origin(
        module,
        is_framework=False,
        is_library=is_library_code(caller.f_code.co_filename),
        line=user_line(frames) or inherited.line,
        watches_socket=any(watcher == module and not handle.cancelled() for handle, watcher in watches.items()),
    )


def _kind_of(frames: Sequence[FrameType], origin: Origin) -> Kind:
    if origin.is_framework:
        return Kind.SIMULATED
    if not frames:  # a task with a compiled coroutine
        return Kind.REAL
    module = module_of(frames[0])
    function = frames[0].f_code.co_name
    if module == "asyncio.tasks":
        return Kind.SLEEP if function == "sleep" else Kind.JOIN
    if module == "asyncio.taskgroups" or function == "__aexit__":
        return Kind.JOIN
    if function == "acquire":  # the protocol of locks, semaphores and rate limiters
        return Kind.LOCK
    if origin.watches_socket:
        return Kind.REAL
    if module in ("asyncio.locks", "asyncio.queues") or not is_library_code(frames[0].f_code.co_filename):
        return Kind.UNKNOWN
    return Kind.REAL


@dataclasses.dataclass(frozen=True, slots=True)
class Wait:
    future: asyncio.Future[Any]
    kind: Kind
    origin: Origin
    number: int


def waits_of(task: asyncio.Task[Any], seen: set[asyncio.Task[Any]]) -> Iterator[Wait]:
    """Yield what a task waits for, directly or through other tasks. Skip the tasks in `seen`, and add the others."""
    if task in seen:
        return
    seen.add(task)
    awaited = _awaited_by(task)
    for future in awaited:
        if isinstance(future, asyncio.Task):
            yield from waits_of(future, seen)
            continue
        wait = _describe(future, task)
        if wait.kind is not Kind.JOIN:
            yield wait
        elif len(awaited) == 1:  # it joins a future that the loop has not created
            yield dataclasses.replace(wait, kind=Kind.REAL if wait.origin.is_library else Kind.UNKNOWN)


def _awaited_by(task: asyncio.Task[Any]) -> set[asyncio.Future[Any]]:
    futures = [task._fut_waiter]  # type: ignore[attr-defined]
    if isinstance(task, RecordedTask):
        task.awaited = {future for future in task.awaited if not future.done()}
        futures += task.awaited - {task}
    return {part for future in futures if future is not None for part in _parts_of(future) if not part.done()}


def _parts_of(future: asyncio.Future[Any]) -> list[asyncio.Future[Any]]:
    """Return the futures of a `gather`, or else the future itself."""
    children = getattr(future, "_children", None)
    return [future] if children is None else [part for child in children for part in _parts_of(child)]


def _describe(future: asyncio.Future[Any], task: asyncio.Task[Any]) -> Wait:
    if isinstance(future, Recorded):
        return Wait(future, future.kind, future.origin, future.number)
    # `asyncio.Future()` bypasses the loop, so the code that awaits it stands in for its creator.
    frames = frames_of_task(task)
    origin = _origin_of(frames, task if isinstance(task, RecordedTask) else None)
    return Wait(future, _kind_of(frames, origin), origin, sys.maxsize)
