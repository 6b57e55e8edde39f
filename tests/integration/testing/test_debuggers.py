"""Test that a handler can wait in a debugger for longer than any real-time limit."""

import contextlib
import itertools
import json
import os
import pty
import select
import socket
import subprocess
import sys
import termios
import time

import pytest

from tests.support.sizes import exhaustive

HANDLERS = """
import anyio, kopf, opkit

def inspect(name):
    breakpoint()

{}
"""
KINDS = {
    "thread": "@opkit.reconcile('configmaps')\ndef reconcile(name): inspect(name)",
    "library": "@opkit.reconcile('configmaps')\nasync def run(name): await anyio.to_thread.run_sync(inspect, name)",
    "async": "@opkit.reconcile('configmaps')\nasync def reconcile(name): inspect(name)",
    "kopf": "@kopf.on.create('configmaps')\ndef create(name, **_): inspect(name)",
}
TEST = """
def test_it(event_injector):
    op = event_injector("handlers.py")
    op.add("configmaps", "menu")
    op.drain()
    assert [(call.outcome, call.duration) for call in op.calls()] == [("success", 0)]
"""
LIMIT = 4
ENVIRONMENT = {"PATH": os.environ["PATH"], "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "KUBECONFIG": os.devnull}


@pytest.fixture(params=exhaustive(list(KINDS), keep=slice(2)))
def arguments(request, tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS.format(KINDS[request.param]))
    (tmp_path / "test_it.py").write_text(TEST)
    options = [f"-oopkit_real_timeout={LIMIT}", f"-oopkit_real_io={request.param == 'library'}"]
    return ["-m", "pytest", "-p", "opkit", *options]


@contextlib.contextmanager
def terminal(folder, *arguments):
    """Run Python as the foreground job of a terminal, and yield the terminal."""
    ours, theirs = pty.openpty()
    login = "import os, sys; os.login_tty(0); os.execv(sys.executable, [sys.executable, *sys.argv[1:]])"
    with subprocess.Popen([sys.executable, "-c", login, *arguments], stdin=theirs, cwd=folder, env=ENVIRONMENT) as job:
        try:
            yield ours
        finally:
            job.terminate()
    os.close(theirs)
    os.close(ours)


def expect(screen, text):
    output = ""
    while text not in output:
        assert select.select([screen], [], [], 120)[0], output
        output += os.read(screen, 65536).decode(errors="replace")


@pytest.mark.full(keep=1)
def test_pdb_can_wait(tmp_path, arguments):
    with terminal(tmp_path, *arguments) as screen:
        expect(screen, "(Pdb)")
        time.sleep(LIMIT + 1)
        os.write(screen, b"continue\n")
        expect(screen, "1 passed")


class Editor:
    """Speak the Debug Adapter Protocol, as VS Code does."""

    def __init__(self, stream):
        self.stream = stream
        self.numbers = itertools.count(1)

    def send(self, command, **arguments):
        text = json.dumps({"seq": next(self.numbers), "type": "request", "command": command, "arguments": arguments})
        self.stream.write(f"Content-Length: {len(text)}\r\n\r\n{text}".encode())
        self.stream.flush()

    def wait_for(self, event):
        while True:
            length = int(self.stream.readline().split()[1])
            self.stream.readline()
            message = json.loads(self.stream.read(length))
            if message.get("event") == event:
                return message.get("body")


@pytest.mark.full
@pytest.mark.timeout(300)
def test_debugpy_can_wait(tmp_path, arguments):
    handlers = tmp_path / "handlers.py"
    handlers.write_text(handlers.read_text().replace("breakpoint()", "print(name)"))
    ours, theirs = socket.socketpair()
    adapter = subprocess.Popen([sys.executable, "-m", "debugpy.adapter"], stdin=theirs, stdout=theirs, env=ENVIRONMENT)
    with adapter, ours, theirs, ours.makefile("rwb") as stream:
        editor = Editor(stream)
        editor.send("initialize", adapterID="debugpy", pathFormat="path")
        editor.send("launch", module="pytest", args=arguments[2:], cwd=str(tmp_path), console="internalConsole")
        editor.wait_for("initialized")
        editor.send("setBreakpoints", source={"path": str(handlers)}, breakpoints=[{"line": 5}])
        editor.send("configurationDone")
        thread = editor.wait_for("stopped")["threadId"]
        time.sleep(LIMIT + 1)
        editor.send("continue", threadId=thread)
        assert editor.wait_for("exited") == {"exitCode": 0}


def test_a_breakpoint_works_in_opkit_dev_and_a_reload_restores_the_terminal(tmp_path):
    handlers = tmp_path / "handlers.py"
    handlers.write_text(HANDLERS.format(KINDS["thread"]))
    (tmp_path / "menu.yaml").write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: menu}}")
    with terminal(tmp_path, "-m", "opkit", "dev", "--apply", "menu.yaml", "--ui", "127.0.0.1:0") as screen:
        expect(screen, "(Pdb)")
        os.write(screen, b"p name * 2\n")
        expect(screen, "menumenu")
        handlers.write_text(handlers.read_text().replace("breakpoint()", "print(name * 3)"))
        expect(screen, "menumenumenu")
        assert termios.tcgetattr(screen)[3] & termios.ECHO
