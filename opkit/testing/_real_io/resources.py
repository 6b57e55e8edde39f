"""
Track the connections, subprocesses and threads of a simulated process, and end them when it is killed.

libpq and gRPC open their sockets in C, so connections are found among the file descriptors: those that appear while
the event loop runs are the operator's, unless one of the test's threads has opened or accepted them.
"""

import concurrent.futures.thread
import contextlib
import functools
import os
import queue
import signal
import socket
import stat
import subprocess
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from opkit._runtime.handlers.stacks import frames_of_thread
from opkit.testing._loading.collectors import current_process
from opkit.testing._real_io.thread_pools import ThreadPools
from opkit.testing._time.jobs import THREAD_NAME, in_handler_thread
from opkit.testing._time.sockets import add_if_remote

# The functions in which a pool's thread waits for work. An executor's work is tracked by its futures.
_POOL_FUNCTIONS = (queue.Queue.get.__code__, concurrent.futures.thread._worker.__code__)

# A thread pool can outlast the test whose handlers started it.
_operator_threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()


class _Socket(NamedTuple):
    """Identify a socket, even if its file descriptor is reused."""

    descriptor: int
    inode: int


class Resources:
    def __init__(
        self, next_number: Callable[[], int], is_dead: Callable[[], bool], remote_hosts: set[str], pools: ThreadPools
    ) -> None:
        """Create the tracker. `is_dead` returns whether the caller belongs to a process that has ended."""
        self.has_used_service = False
        self._next_number = next_number
        self._is_dead = is_dead
        self._remote_hosts = remote_hosts
        self._pools = pools
        self._is_tracking = False
        self._sockets: set[_Socket] = set()
        self._foreign: set[_Socket] = set()
        self._connected: set[_Socket] = set()
        self._watched: set[_Socket] = set()
        self._subprocesses: dict[subprocess.Popen[Any], int] = {}
        self._threads: dict[threading.Thread, int] = {}
        self._submitted: dict[concurrent.futures.Future[Any], int] = {}

    @contextlib.contextmanager
    def tracking(self) -> Iterator[None]:
        """Record what the operator opens and starts during a `with` block."""
        self._foreign = _open_sockets() - self._sockets
        with (
            _wrapped(socket.socket, "connect", self._connect),
            _wrapped(socket.socket, "connect_ex", self._connect),
            _wrapped(subprocess.Popen, "_execute_child", self._spawn),
            _wrapped(threading.Thread, "start", self._start_thread),
            _wrapped(concurrent.futures.ThreadPoolExecutor, "submit", self._submit),
        ):
            self._is_tracking = True
            try:
                yield
            finally:
                self.find_connections()
                self._is_tracking = False

    def find_connections(self) -> None:
        if not self._is_tracking:
            return
        self._sockets = _open_sockets() - self._foreign
        self._connected &= self._sockets
        for found in self._sockets - self._connected:
            with contextlib.suppress(OSError), borrowed(found.descriptor) as sock:
                if peer := sock.getpeername():
                    self.has_used_service = True
                    add_if_remote(peer, self._remote_hosts)
                self._connected.add(found)

    def add_watched(self, descriptor: int) -> None:
        """Record that the event loop has watched a socket, which therefore belongs to an async client."""
        self._watched.add(_Socket(descriptor, os.fstat(descriptor).st_ino))

    def _connect(self, connect: Callable[..., Any], sock: socket.socket, address: Any) -> Any:
        add_if_remote(address, self._remote_hosts)
        if _is_operator():
            self._use_service()
        else:
            self._foreign.add(_Socket(sock.fileno(), os.fstat(sock.fileno()).st_ino))
        return connect(sock, address)

    def _spawn(self, spawn: Callable[..., None], child: subprocess.Popen[Any], *arguments: Any) -> None:
        if not _is_operator():
            spawn(child, *arguments)
            return
        self._use_service()
        spawn(child, *arguments)
        self._subprocesses[child] = self._next_number()

    def _use_service(self) -> None:
        if self._is_dead():  # its `finally` blocks still run, unlike those of a real process
            raise ConnectionAbortedError("the simulated operator process has ended")
        self.has_used_service = True

    def _start_thread(self, start: Callable[..., None], thread: threading.Thread) -> None:
        is_tracked = _is_operator() and thread.name != THREAD_NAME
        if _is_operator():
            _operator_threads.add(thread)
        if self._pools.is_submitting():
            thread.daemon = True  # a function that never returns must not keep pytest from exiting
        start(thread)
        if is_tracked:
            self._threads[thread] = self._next_number()

    def _submit(self, submit: Callable[..., Any], pool: Any, /, *arguments: Any, **options: Any) -> Any:
        future = submit(self._pools.current(pool) if _is_operator() else pool, *arguments, **options)
        if _is_operator():
            self._submitted[future] = self._next_number()
            future.add_done_callback(self._submitted.pop)
        return future

    def newest_work(self) -> int:
        """Return the number of the latest subprocess, thread or executor function that is still working, or -1."""
        for thread in [thread for thread in self._threads.copy() if not thread.is_alive()]:
            del self._threads[thread]
        for child in [child for child in self._subprocesses.copy() if child.returncode is not None]:
            del self._subprocesses[child]
        threads = [number for thread, number in self._threads.copy().items() if _is_working(thread)]
        return max([-1, *threads, *self._subprocesses.values(), *self._submitted.values()])

    def release(self, *, only_async: bool) -> bool:
        """Kill the subprocesses, and shut down the connections. Return whether there were any."""
        self.find_connections()
        children = [child for child in self._subprocesses.copy() if child.returncode is None]
        for child in children:
            _kill(child)
        sockets = _open_sockets()
        listening = {_port(found) for found in sockets - self._sockets if _is_listening(found)}
        connections = [found for found in self._sockets & sockets if _port(found) not in listening - {None}]
        for found in connections:
            if found in self._watched or not only_async:
                _shut_down(found.descriptor)
        self._foreign |= self._sockets
        self._sockets = set()
        return bool(children or connections)


def disconnect(values: Iterable[Any]) -> None:
    """Shut down those values that are connections with a `fileno` method, as in psycopg."""
    for value in values:
        if hasattr(type(value), "fileno"):
            with contextlib.suppress(Exception):  # each library has its own error for a closed connection
                _shut_down(value.fileno())


def _shut_down(descriptor: int) -> None:
    """End a connection. Its file descriptor stays open, because its owner will close it."""
    with contextlib.suppress(OSError), borrowed(descriptor) as sock:
        if sock.getpeername():  # a socket pair has no address, and may belong to the whole interpreter
            sock.shutdown(socket.SHUT_RDWR)


def _is_operator() -> bool:
    return current_process.get() is not None or in_handler_thread() or threading.current_thread() in _operator_threads


def _is_working(thread: threading.Thread) -> bool:
    return not any(frame.f_code in _POOL_FUNCTIONS for frame in frames_of_thread(thread.ident or 0))


@contextlib.contextmanager
def _wrapped(owner: Any, name: str, wrapper: Callable[..., Any]) -> Iterator[None]:
    """Replace a method during a `with` block, unless its class is mocked. `wrapper` also gets the original."""
    original = getattr(owner, name, None)
    if original is None or not isinstance(owner, type):
        yield
        return
    is_inherited = name not in vars(owner)

    @functools.wraps(original)
    def method(*arguments: Any, **options: Any) -> Any:
        return wrapper(original, *arguments, **options)

    setattr(owner, name, method)
    try:
        yield
    finally:
        if is_inherited:
            delattr(owner, name)
        else:
            setattr(owner, name, original)


def _open_sockets() -> set[_Socket]:
    sockets = set()
    for descriptor in map(int, os.listdir("/dev/fd") if os.name == "posix" else ()):
        with contextlib.suppress(OSError):  # it has been closed since
            status = os.fstat(descriptor)
            if stat.S_ISSOCK(status.st_mode):
                sockets.add(_Socket(descriptor, status.st_ino))
    return sockets


@contextlib.contextmanager
def borrowed(descriptor: int) -> Iterator[socket.SocketType]:
    """Yield a socket object for a file descriptor, and leave it open. Raises `OSError` if that is no socket."""
    # With this flag, Python does not apply `socket.setdefaulttimeout` to the descriptor.
    sock = socket.SocketType(type=socket.SOCK_STREAM | getattr(socket, "SOCK_NONBLOCK", 0), fileno=descriptor)
    try:
        yield sock
    finally:
        sock.detach()


def _is_listening(found: _Socket) -> bool:
    with contextlib.suppress(OSError), borrowed(found.descriptor) as sock:
        return bool(sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))
    return False


def _port(found: _Socket) -> int | None:
    with contextlib.suppress(OSError), borrowed(found.descriptor) as sock:
        if sock.family in (socket.AF_INET, socket.AF_INET6):
            return int(sock.getsockname()[1])
    return None


def _kill(child: subprocess.Popen[Any]) -> None:
    """Kill a subprocess and, on Linux, its descendants, as the end of a container does."""
    if child.poll() is not None:  # its PID may have been reused
        return
    descendants = _descendants(child.pid)
    with contextlib.suppress(PermissionError):
        child.kill()
        for pid in descendants:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        child.wait()


def _descendants(pid: int) -> list[int]:
    children: list[int] = []
    with contextlib.suppress(OSError):  # it has exited
        for file in Path(f"/proc/{pid}/task").glob("*/children"):
            children += map(int, file.read_text().split())
    return children + [descendant for child in children for descendant in _descendants(child)]
