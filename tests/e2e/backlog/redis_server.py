"""
A real Redis, in a folder of its own.

Uses this machine's program, or the one that `prepare.py` has unpacked.
"""

import contextlib
import os
import shutil
import signal
import subprocess

import redis

from opkit.testing._ports import free_port
from tests.e2e.requirements import unpacked
from tests.support.client import eventually


def program():
    """The server's program, and what its environment needs."""
    if found := shutil.which("redis-server"):
        return found, {}
    package = unpacked("redis-server")
    libraries = {str(path.parent) for path in package.rglob("*.so*")}
    return str(package / "usr/bin/redis-server"), {"LD_LIBRARY_PATH": ":".join(sorted(libraries))}


class RedisServer:
    """A server that can be stopped, killed, frozen and started again, at the same address."""

    def __init__(self, folder, *options):
        self._folder, self._options = folder, options
        self._process = None
        self.port = free_port()
        self.url = f"redis://127.0.0.1:{self.port}"

    def start(self):
        """Start it with what its folder holds, and wait until it answers."""
        command, environment = program()
        settings = {"port": self.port, "bind": "127.0.0.1", "dir": self._folder, "save": ""}
        settings |= {"appendonly": "yes", "appendfsync": "everysec"}
        words = [word for name, value in settings.items() for word in (f"--{name}", str(value))]
        log = self._folder / "redis.log"
        with log.open("ab") as output:
            self._process = subprocess.Popen(
                [command, *words, *self._options], env={**os.environ, **environment}, stdout=output, stderr=output
            )
        eventually(lambda: self._process.poll() is not None or self._answers(), 30)
        assert self._process.poll() is None, log.read_text()

    def _answers(self):
        try:
            return self.ask("PING")
        except redis.AuthenticationError:
            return True
        except redis.ConnectionError:  # also while it loads its data
            return False

    def ask(self, *command):
        """What it answers to a command."""
        with redis.Redis(port=self.port) as client:
            return client.execute_command(*command)

    def stop(self, how=signal.SIGTERM):
        """End it in good order, or not."""
        self._process.send_signal(how)
        self._process.wait(30)

    @contextlib.contextmanager
    def frozen(self):
        """It keeps its connections, and does nothing."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def decision_log(self):
        """The file that it writes each change to."""
        return next(self._folder.rglob("*.incr.aof"), self._folder / "appendonly.aof")

    def end(self):
        """Leave nothing, whatever state it is in."""
        if self._process is not None:
            self._process.kill()
            self._process.wait(30)


@contextlib.contextmanager
def redis_server(folder, *options):
    """A server that ends with the block."""
    server = RedisServer(folder, *options)
    try:
        server.start()
        yield server
    finally:
        server.end()
