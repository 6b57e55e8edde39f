"""
Provide a TCP proxy that simulates a network partition in either direction.

    with FaultProxy(server.port) as proxy:
        proxy.cut()         # both directions; connections stay open
        proxy.held.wait(5)  # data is in flight
        proxy.heal()        # it arrives, unless its sender has reset the connection

As in the kernel, a clean close follows the data sent before it, and a reset discards undelivered data.
"""

import asyncio
import contextlib
import socket
import struct
import threading

_AT_ONCE = struct.pack("ii", 1, 0)


class _Way:
    """Hold the state of one direction."""

    def __init__(self):
        self.is_open = asyncio.Event()
        self.is_open.set()


class FaultProxy:
    """Run the proxy in its own thread, as a context manager. All methods are thread-safe."""

    def __init__(self, port: int, listen_port: int = 0):
        self.port = listen_port
        """The loopback port that clients connect to."""
        self.held = threading.Event()
        """Set when traffic is held back by a cut."""
        self._target = ("127.0.0.1", port)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="fault-proxy", daemon=True)
        self._ready = threading.Event()

    def __enter__(self) -> FaultProxy:
        self._thread.start()
        assert self._ready.wait(10)
        return self

    def __exit__(self, *_) -> None:
        self._loop.call_soon_threadsafe(self._end.set)
        self._thread.join(10)

    def cut(self, *, requests: bool = True, replies: bool = True) -> None:
        """Hold back all traffic in these directions."""
        self.held.clear()
        self._call(lambda: [way.is_open.clear() for way in [self._requests] * requests + [self._replies] * replies])

    def heal(self) -> None:
        """Resume traffic in both directions."""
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
        with socket.create_server(("127.0.0.1", self.port)) as listener:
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
            except OSError, ExceptionGroup:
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
