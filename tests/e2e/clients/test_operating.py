"""Run the commands in docs/operations/troubleshooting.md against the sample operator."""

import contextlib
import os
import re
import shlex
import shutil
import subprocess
import sys

import pytest

from tests.e2e.requirements import missing
from tests.support import ROOT
from tests.support.client import eventually
from tests.support.internals import free_port
from tests.support.transcripts import sources

from . import programs

GUIDE = (ROOT / "docs/operations/troubleshooting.md").read_text().replace("\\\n", "")
BLOCKS = sources(GUIDE, "sh")
START = shlex.split(BLOCKS[0])
# Commands that refer to a Deployment need an operator that runs in a cluster.
COMMANDS = [line for block in BLOCKS[1:] for line in block.splitlines() if "deploy/" not in line]


@pytest.fixture(scope="module")
def environment(tmp_path_factory):
    """Start the guide's operator on a free port, and yield the environment for the commands."""
    folder = tmp_path_factory.mktemp("operating")
    for name, command in {"opkit": f"{sys.executable} -m opkit", "kubectl": f"{programs.go_clients()} kubectl"}.items():
        (folder / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (folder / name).chmod(0o755)
    environment = {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}", "PYTHONPATH": str(ROOT)}
    port = str(free_port())
    log = folder / "log"
    with log.open("wb") as output, contextlib.ExitStack() as stack:
        command = [word.replace(":8080", f":{port}") for word in START]
        started = subprocess.Popen(command, cwd=ROOT, env=environment, stdout=output, stderr=output)
        stack.callback(started.wait, 30)
        stack.callback(started.terminate)
        eventually(lambda: "Caches synced" in log.read_text(), 30)
        kubeconfig = re.search(r"KUBECONFIG=(\S+)", log.read_text())[1]
        yield {**environment, "KUBECONFIG": kubeconfig, "PORT": port, "OPERATOR": str(started.pid)}


@pytest.mark.parametrize("line", COMMANDS)
def test_documented_command_succeeds_and_prints_output(environment, line):
    for name in ("curl", "jq"):
        if name in line and shutil.which(name) is None:
            missing(f"{name} is not installed")
    line = line.replace(":8080", f":{environment['PORT']}")
    # Other operators may be running on this machine.
    line = re.sub(r"^opkit \w+", rf"\g<0> --pid {environment['OPERATOR']}", line)
    done = subprocess.run(["bash", "-euo", "pipefail", "-c", line], env=environment, capture_output=True, text=True)
    assert done.returncode == 0 and done.stdout, done.stderr
