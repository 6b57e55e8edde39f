"""Test the names that `opkit` exports, and the cost of importing it."""

import inspect
import subprocess
import sys

import pytest

import opkit


def test_public_names_match_dunder_all():
    names = {name for name in dir(opkit) if not name.startswith("_") and not inspect.ismodule(getattr(opkit, name))}
    assert names | {"filter", "schema"} == set(opkit.__all__)


def test_dir_has_the_public_names_before_they_are_used():
    script = """
import opkit.metrics, opkit.schema, opkit.testing
modules = (opkit, opkit.metrics, opkit.schema, opkit.testing)
print([name for module in modules for name in module.__all__ if name not in dir(module)])
"""
    assert subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout == "[]\n"


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("module", ["opkit.filter", "opkit._registry.plan.compiler", "opkit._registry.plan.printing"])
def test_import_loads_no_event_loop_client_or_test_tool(module):
    heavy = ["asyncio", "aiohttp", "kopf", "click", "pytest", "yaml", "kubernetes", "pykube", "pydantic", "re2", "cel"]
    script = f"import sys, {module}; print(*sorted(set({heavy!r}) & set(sys.modules)))"
    result = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True)
    assert result.stdout.strip() == ""


@pytest.mark.full
def test_the_package_and_the_injector_need_no_unix_only_names(tmp_path):
    code = """
import os, signal, socket, sys, time
import asyncio, concurrent.futures.thread, logging, random, ssl, subprocess, uuid  # these are built for this platform
for module, names in {
    os: "fork register_at_fork getuid geteuid getgid killpg setsid getpgid uname fchmod chown sched_getaffinity",
    signal: "SIGKILL SIGHUP SIGALRM SIGUSR1 SIGQUIT SIGCHLD SIGPIPE pthread_sigmask setitimer alarm",
    socket: "AF_UNIX SO_REUSEPORT SO_PEERCRED TCP_USER_TIMEOUT",
    time: "clock_gettime CLOCK_MONOTONIC CLOCK_BOOTTIME tzset",
}.items():
    for name in names.split():
        vars(module).pop(name, None)
socket.socketpair = lambda pair=socket.socketpair: pair(1)
sys.modules.update(dict.fromkeys(["fcntl", "resource", "pwd", "grp", "termios"]))

import opkit
import opkit.testing.plugin
from opkit.testing import FakeEventInjector

registry = opkit.Registry()

@opkit.reconcile("example.com", "v1", "widgets", registry=registry)
def reconcile(patch):
    patch.status["seen"] = True

with FakeEventInjector(registry) as op:
    widget = op.add("widgets", "one")
    op.restart()
    op.settle()
    print(op.get(widget).status)
"""
    done = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert done.stdout == "{'seen': True}\n", done.stderr
