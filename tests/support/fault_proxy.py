"""
The road to a server: a TCP proxy that can be cut in either direction, as a network can.

    with Road(server.port) as road:
        road.cut()                  # both directions; connections stay open
        road.held.wait(5)           # something is under way
        road.heal()                 # it arrives, unless its sender has reset the connection

An orderly end travels behind what was sent before it, as the kernel does it. A reset takes back what has not arrived.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
import threading

_AT_ONCE = struct.pack("ii", 1, 0)


class _Way:
    """One direction."""

    def __init__(self):
        self.is_open = asyncio.Event()
        self.is_open.set()


class Road:
    """A context manager, with a thread of its own. All methods can be called from any thread."""

    def __init__(self, port: int):
        self.port = 0
        """Where clients find it, on loopback."""
        self.held = threading.Event()
        """Set when something has come to a cut."""
        self._target = ("127.0.0.1", port)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="road", daemon=True)
        self._ready = threading.Event()

    def __enter__(self) -> Road:
        self._thread.start()
        assert self._ready.wait(10)
        return self

    def __exit__(self, *_) -> None:
        self._loop.call_soon_threadsafe(self._end.set)
        self._thread.join(10)

    def cut(self, *, requests: bool = True, replies: bool = True) -> None:
        """Let nothing pass in these directions."""
        self.held.clear()
        self._call(lambda: [way.is_open.clear() for way in [self._requests] * requests + [self._replies] * replies])

    def heal(self) -> None:
        """Let everything pass."""
        self._call(lambda: [way.is_open.set() for way in (self._requests, self._replies)])

    def _call(self, function) -> None:
        async def call():
            function()

        asyncio.run_coroutine_threadsafe(call(), self._loop).result(10)

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._listen())

    async def _listen(self) -> None:
        self._requests, self._replies, self._end = _Way(), _Way(), asyncio.Event()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.setblocking(False)
            self.port = listener.getsockname()[1]
            self._ready.set()
            async with asyncio.TaskGroup() as connections:
                accepting = connections.create_task(self._accept(listener, connections))
                await self._end.wait()
                accepting.cancel()
                for task in asyncio.all_tasks() - {asyncio.current_task()}:
                    task.cancel()

    async def _accept(self, listener: socket.socket, connections: asyncio.TaskGroup) -> None:
        while True:
            client, _ = await self._loop.sock_accept(listener)
            client.setblocking(False)
            connections.create_task(self._connect(client))

    async def _connect(self, client: socket.socket) -> None:
        with client, socket.socket() as server:
            server.setblocking(False)
            try:
                await self._pass(self._requests)
                await self._loop.sock_connect(server, self._target)
                async with asyncio.TaskGroup() as ways:
                    ways.create_task(self._carry(client, server, self._requests))
                    ways.create_task(self._carry(server, client, self._replies))
            except (OSError, ExceptionGroup):
                for end in (client, server):
                    with contextlib.suppress(OSError):
                        end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _AT_ONCE)

    async def _carry(self, source: socket.socket, target: socket.socket, way: _Way) -> None:
        data = b"something"
        while data:
            data = await self._loop.sock_recv(source, 2**16)
            await self._pass(way)
            if source.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise ConnectionResetError
            await self._loop.sock_sendall(target, data)
        target.shutdown(socket.SHUT_WR)

    async def _pass(self, way: _Way) -> None:
        if not way.is_open.is_set():
            self.held.set()
            await way.is_open.wait()
