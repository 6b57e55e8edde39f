"""Run the commands that `opkit run --until-idle` prints, with kubectl."""

import os
import shlex
import subprocess
import sys
import time

from tests.support import ROOT

from . import programs


def test_the_summary_lists_created_objects_and_its_commands_work(tmp_path):
    sample = ROOT / "samples/webapp"
    arguments = [sample / "handlers.py", "--embedded", "--apply", sample / "manifests", "--until-idle"]
    options = {"cwd": tmp_path, "capture_output": True, "text": True, "timeout": 60}
    summary = subprocess.run([sys.executable, "-m", "opkit", "run", *arguments], check=True, **options).stdout
    assert any(line.startswith("Deployment") and "WebApp/" in line for line in summary.splitlines())

    keep_running, _, kubectl = summary.splitlines()[-3:]
    with subprocess.Popen(shlex.split(keep_running), cwd=tmp_path) as operator:
        try:
            deadline, environment = time.monotonic() + 60, {**os.environ, "HOME": str(tmp_path)}
            while (
                "deployment.apps/"
                not in (
                    done := subprocess.run([programs.go_clients(), *shlex.split(kubectl)], env=environment, **options)
                ).stdout
            ):
                assert time.monotonic() < deadline, done.stderr
                time.sleep(0.5)
        finally:
            operator.terminate()
    assert operator.returncode == 0 and not (tmp_path / "opkit.kubeconfig").exists()
