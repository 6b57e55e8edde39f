"""Run the commands of a page as a reader would, with servers and operators in other terminals."""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.support.internals import free_port
from tests.support.transcripts import matches

KEEPS_RUNNING = re.compile(r"(\w+=\S+ )*(opkit (dev|apiserver|run)|kopf run)\b(?!.*--until-idle)")
ONLY_READS = re.compile(r"(kubectl (get|describe)|opkit (explain|status)|cat|ls)\b")
CHANGES_THE_SHELL = re.compile(r"(cd|export) ")


class Terminal:
    def __init__(self, directory, stack):
        self.directory = directory
        self.stack = stack
        self.operator = None
        # `opkit explain` finds operators here. The path of a socket must be short.
        private = stack.enter_context(tempfile.TemporaryDirectory())
        self.variables = {
            name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "OPKIT_"))
        }
        self.variables.pop("CI", None)  # pytest would print more
        self.variables |= {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "KUBECONFIG": os.devnull,
            "XDG_RUNTIME_DIR": private,
            "TMPDIR": private,  # otherwise it also finds the operators of other tests, in /tmp
            "KUBECACHEDIR": private,
            "PYTHONUNBUFFERED": "1",
            "PYTHONDONTWRITEBYTECODE": "1",  # a file can be replaced within a second
            "COLUMNS": "80",
            "PYTEST_ADDOPTS": "-p no:asyncio",  # only opkit's own tests need that plugin, which prints a warning
        }

    def run(self, command, expected):
        """Run a command, and return its output once that matches, or can't be expected to."""
        if CHANGES_THE_SHELL.match(command):
            return self._change_the_shell(command)
        if KEEPS_RUNNING.match(command):
            log = self._start(command)
            return _wait_for(log.read_text, f"{expected}\n...")
        if ONLY_READS.match(command):
            return _wait_for(lambda: self._finish(command), expected)
        return self._finish(command)

    def check(self, script):
        """Run a script whose output the page does not show, and return that output. Each command must succeed."""
        process = self._open(f"set -eo pipefail\n{script}", subprocess.PIPE)
        output = process.communicate(timeout=120)[0]
        assert process.returncode == 0, f"$ {script}\n{output}"
        return output

    def write(self, file):
        """Write a file that a page shows."""
        path = self.directory / file.name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(file.text)

    def stop_operator(self):
        if self.operator:
            _stop(self.operator)

    def _open(self, command, output):
        options = {"cwd": self.directory, "env": self.variables, "start_new_session": True, "text": True}
        process = subprocess.Popen(
            ["bash", "-c", command], stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, **options
        )
        self.stack.callback(_stop, process)
        return process

    def _finish(self, command):
        return self._open(command, subprocess.PIPE).communicate(timeout=120)[0]

    def _change_the_shell(self, command):
        output = self._finish(f"{command} && env -0")
        if "\0" not in output:
            return output
        self.variables = dict(entry.split("=", 1) for entry in output.split("\0") if entry)
        self.directory = Path(self.variables["PWD"])
        return ""

    def _start(self, command):
        is_operator = "opkit apiserver" not in command
        if is_operator:
            self.stop_operator()
        log = self.stack.enter_context(tempfile.NamedTemporaryFile("w"))  # noqa: SIM115 (the stack closes it)
        # Tests run in parallel, and would compete for the usual port of the web UI.
        address = f"OPKIT_RUN_UI=127.0.0.1:{free_port()} " if command.startswith("opkit dev") else ""
        process = self._open(address + command, log)
        if is_operator:
            self.operator = process
        return Path(log.name)


def _wait_for(read, expected, timeout=30):
    deadline = time.monotonic() + timeout
    while not matches(expected, output := read()) and time.monotonic() < deadline:
        time.sleep(0.2)
    return output


def _stop(process):
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(30)
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
