"""
Run a real PostgreSQL server that tests can stop, kill, freeze and roll back.

It uses the installed binaries, or those that `prepare.py` has unpacked.
"""

import contextlib
import os
import pwd
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from tests.e2e.prepare import installed_pgbouncer, installed_postgres
from tests.e2e.requirements import unpacked
from tests.support.client import eventually
from tests.support.internals import free_port

PASSWORD = "nobody-may-see"

# Skip fsync for speed, and keep tables without statistics, like new ones.
SETTINGS = {"fsync": "off", "autovacuum": "off"}


def programs(folder):
    """Return the directory with `initdb`, `pg_ctl` and `psql`, copying unpacked packages into `folder` if needed."""
    if found := installed_postgres():
        return found
    # The server's user may not be able to read the package directory.
    shutil.copytree(unpacked("postgresql"), folder / "package", symlinks=True)
    return next(folder.glob("package/usr/lib/postgresql/*/bin"))


class PostgresServer:
    """Manage a server on a free loopback port, which stays the same across restarts."""

    def __init__(self, folder):
        self._folder = folder
        self._data = folder / "data"
        # PostgreSQL refuses to run as root.
        names = {user.pw_name: user for user in pwd.getpwall()}
        self._user = None if os.getuid() else names.get("postgres") or names["nobody"]
        self._bin = programs(folder)
        self._port = free_port()

    def url(self, *, user="opkit", password=PASSWORD, database="postgres"):
        return f"postgresql://{user}:{password}@127.0.0.1:{self._port}/{database}"

    @property
    def port(self):
        return self._port

    @property
    def folder(self):
        """Return the directory of the Unix socket and of the data directory."""
        return self._folder

    @contextlib.contextmanager
    def pgbouncer(self, mode):
        """Run PgBouncer in front of this server, and yield its URL."""
        if not (program := installed_pgbouncer()):
            if not (package := self._folder / "pgbouncer").exists():
                shutil.copytree(unpacked("pgbouncer"), package, symlinks=True)
            program = package / "usr/sbin/pgbouncer"
        port = free_port()
        (self._folder / "users.txt").write_text(f'"opkit" "{PASSWORD}"\n')
        (self._folder / "pgbouncer.ini").write_text(
            f"[databases]\npostgres = host=127.0.0.1 port={self._port}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\npool_mode = {mode}\n"
            "auth_type = scram-sha-256\nauth_file = users.txt\nserver_login_retry = 1\n"
        )

        def is_listening():
            assert process.poll() is None, "PgBouncer did not start"
            with socket.socket() as sock:
                return sock.connect_ex(("127.0.0.1", port)) == 0

        with subprocess.Popen([program, "-q", "pgbouncer.ini"], **self._process_options()) as process:
            try:
                eventually(is_listening)
                yield self.url().replace(f":{self._port}/", f":{port}/")
            finally:
                process.kill()

    def _process_options(self):
        libraries = ":".join(str(path) for path in self._folder.glob("*/usr/lib/*-linux-*"))
        environment = {"PATH": os.environ["PATH"], "LC_ALL": "C", "LD_LIBRARY_PATH": libraries, "PGPASSWORD": PASSWORD}
        account = {} if self._user is None else {"user": self._user.pw_uid, "group": self._user.pw_gid}
        return {"env": environment, "cwd": self._folder, **account}

    def _run(self, program, *arguments):
        with (self._folder / "output").open("w+") as output:
            done = subprocess.run(
                [program, *map(str, arguments)], stdout=output, stderr=output, timeout=60, **self._process_options()
            )
            output.seek(0)
            text = output.read()
        assert done.returncode == 0, text
        return text.strip()

    def create(self):
        if self._user is not None:
            shutil.chown(self._folder, self._user.pw_uid, self._user.pw_gid)
        (self._folder / "password").write_text(PASSWORD)
        (self._folder / "password").chmod(0o644)
        how = ["--auth=scram-sha-256", f"--pwfile={self._folder / 'password'}", "--username=opkit", "--encoding=UTF8"]
        self._run(self._bin / "initdb", "--no-sync", *how, self._data)
        settings = {
            **SETTINGS,
            "port": self._port,
            "listen_addresses": "127.0.0.1",
            "unix_socket_directories": self._folder,
        }
        with (self._data / "postgresql.conf").open("a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in settings.items())

    def start(self):
        self._run(self._bin / "pg_ctl", "start", "-w", "-s", "-D", self._data, "-l", self._folder / "log")

    def stop(self):
        self._run(self._bin / "pg_ctl", "stop", "-w", "-s", "-m", "fast", "-D", self._data)

    def is_running(self):
        return (self._data / "postmaster.pid").exists()

    def processes(self):
        """Return the PID of the postmaster, followed by those of its children."""
        first = (self._data / "postmaster.pid").read_text().split()[0]
        return [int(pid) for pid in [first, *Path(f"/proc/{first}/task/{first}/children").read_text().split()]]

    def signal(self, number):
        for pid in self.processes():
            # Some processes exit on their own.
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def kill(self):
        """Kill the server without letting it write anything."""
        processes = self.processes()
        self.signal(signal.SIGKILL)
        while any(_lives(pid) for pid in processes):
            time.sleep(0.01)
        # The PID may soon be reused.
        (self._data / "postmaster.pid").unlink()
        (self._folder / f".s.PGSQL.{self._port}.lock").unlink()

    @contextlib.contextmanager
    def frozen(self):
        """Suspend the server, leaving its connections open."""
        self.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.signal(signal.SIGCONT)

    def execute(self, statement, database="postgres"):
        """Run SQL as the superuser and return its output."""
        where = ["-h", "127.0.0.1", "-p", self._port, "-U", "opkit", "-d", database]
        return self._run(self._bin / "psql", "-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", *where, "-c", statement)

    def dump(self, schema):
        """Return SQL that recreates a schema with its data, without comments and version-specific settings."""
        text = self._run(self._bin / "pg_dump", "--no-owner", "--column-inserts", "-n", schema, self.url())
        return "".join(f"{line}\n" for line in text.splitlines() if line and not line.startswith(("--", "SET", "\\")))

    def log(self):
        return (self._folder / "log").read_text()

    def save(self, is_running=True):
        """Copy the data directory, while the server is running or stopped."""
        if is_running:
            self.execute("CHECKPOINT")
        else:
            self.stop()
        self._run("rm", "-rf", self._folder / "copy")
        self._run("cp", "-a", self._data, self._folder / "copy")
        if not is_running:
            self.start()

    def set_back(self):
        """Restart from the saved copy, as if later writes had never reached the disk."""
        self.kill()
        self._run("rm", "-r", self._data)
        self._run("cp", "-a", self._folder / "copy", self._data)
        (self._data / "postmaster.pid").unlink(missing_ok=True)
        self.start()


def _lives(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError, ProcessLookupError:
        return False


@contextlib.contextmanager
def postgres_server():
    """Yield a running server, and remove it afterwards."""
    with tempfile.TemporaryDirectory(prefix="opkit-") as folder:
        server = PostgresServer(Path(folder))
        server.create()
        server.start()
        try:
            yield server
        finally:
            if server.is_running():
                server.kill()
