"""
Run a real Redis server in its own directory.

It uses the installed binary, or the one that `prepare.py` has unpacked.
"""

import contextlib
import os
import shutil
import signal
import subprocess

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.e2e.requirements import unpacked
from tests.support.client import eventually
from tests.support.internals import free_port


def program():
    """Return the server binary and the environment variables that it needs."""
    if found := shutil.which("redis-server"):
        return found, {}
    package = unpacked("redis-server")
    libraries = {str(path.parent) for path in package.rglob("*.so*")}
    return str(package / "usr/bin/redis-server"), {"LD_LIBRARY_PATH": ":".join(sorted(libraries))}


class RedisServer:
    """Manage a server that can be stopped, killed, frozen and restarted at the same address."""

    def __init__(self, folder, *options):
        self._folder, self._options = folder, options
        self._process = None
        self.port = free_port()
        self.url = f"redis://127.0.0.1:{self.port}"

    def start(self):
        """Start the server with its saved data, and wait until it responds."""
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
            return self.execute("PING")
        except redis.AuthenticationError:
            return True
        except redis.ConnectionError:  # also while it loads its data
            return False

    def execute(self, *command):
        """Run a command and return its reply."""
        # By default, the client retries a refused connection or password for seconds.
        with redis.Redis(port=self.port, retry=Retry(NoBackoff(), 0)) as client:
            return client.execute_command(*command)

    def stop(self, how=signal.SIGTERM):
        """Stop the server with this signal."""
        self._process.send_signal(how)
        self._process.wait(30)

    @contextlib.contextmanager
    def frozen(self):
        """Suspend the server, leaving its connections open."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def append_only_file(self):
        """Return the path of the append-only file."""
        return next(self._folder.rglob("*.incr.aof"), self._folder / "appendonly.aof")

    def end(self):
        """Kill the server, whatever its state."""
        if self._process is not None:
            self._process.kill()
            self._process.wait(30)


@contextlib.contextmanager
def redis_server(folder, *options):
    """Yield a running server, and kill it afterwards."""
    server = RedisServer(folder, *options)
    try:
        server.start()
        yield server
    finally:
        server.end()
