"""Test `opkit run --until-idle` with the kinds of a group, and with tasks."""

import json
import subprocess
import sys

from tests.unit.runtime.wildcards.kinds import ALL, GROUP, crd

HANDLERS = f"""
import opkit

@opkit.reconcile("{ALL}")
def compose(resource):
    if resource.kind == "Blog":
        raise opkit.PermanentError("no template")

@opkit.task()
def consume(stopping):
    stopping.wait()

@opkit.task()
async def connect():
    raise ConnectionError("no broker")
"""


def test_it_ends_despite_a_task_and_tells_the_kinds_apart(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    kinds = ("Site", "Blog")
    objects = [{"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": {"name": "a"}} for kind in kinds]
    (tmp_path / "objects.yaml").write_text("\n---\n".join(map(json.dumps, [*map(crd, kinds), *objects])))
    command = [
        sys.executable,
        "-m",
        "opkit",
        "run",
        "handlers.py",
        "--embedded",
        "--apply=objects.yaml",
        "--until-idle",
    ]

    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)

    rows = [line.split()[1:6] for line in result.stdout.splitlines() if line.startswith("compose")]
    assert rows == [["Blog", "default/a", "compose", "1", "failure"], ["Site", "default/a", "compose", "1", "success"]]
    assert "Failed: the task connect is failing: ConnectionError: no broker" in result.stdout
    assert (result.returncode, "did not end" in result.stderr) == (1, False)
