"""Check that the imports of earlier releases keep working."""

import shutil
from pathlib import Path

import opkit.flow.queue
import opkit.flow.requests
import opkit.flow.workqueue.queue
import pytest

import opkit.queue
from tests.compat import run_module


def test_the_queue_protocol_keeps_its_former_paths():
    for name in ("Added", "InMemoryQueue", "Queue", "QueueStatistics"):
        assert getattr(opkit.flow.queue, name) is getattr(opkit.queue, name)
        assert getattr(opkit.flow.workqueue.queue, name) is getattr(opkit.queue, name)
    assert (opkit.flow.requests.Request, opkit.flow.requests.merge) == (opkit.queue.Request, opkit.queue.merge)


def test_packages_left_by_the_former_distribution_hide_no_module(tmp_path):
    """pip installs `opkit-k8s` over the files of `opkit` without removing them."""
    packages = ("cli", "filter", "flow", "testing")
    for name in packages:
        (tmp_path / "opkit" / name).mkdir(parents=True)
        (tmp_path / "opkit" / name / "__init__.py").write_text("raise ImportError('stale')")
    shutil.copytree(Path(opkit.__file__).parent, tmp_path / "opkit", dirs_exist_ok=True)
    imports = "".join(f"import opkit.{name}\n" for name in packages)
    (tmp_path / "program.py").write_text(f"{imports}print(opkit.filter.__file__)")
    assert run_module("program", cwd=tmp_path).startswith(str(tmp_path))


@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("choices", "OnLeave"),
        ("conditions", "Conditions"),
        ("errors", "NotFound"),
        ("operator", "Operator"),
        ("results", "success"),
        ("retry", "Retry"),
        ("settings", "Settings"),
        ("triggers", "Trigger"),
    ],
)
@pytest.mark.full(keep=3)
def test_documented_modules_keep_their_paths(module, name, tmp_path):
    program = f"import opkit\nprint(opkit.{module}.{name} is opkit.{name})\n"
    program += f"from opkit.{module} import {name}\nprint({name} is opkit.{name})"
    (tmp_path / "program.py").write_text(program)
    assert run_module("program", cwd=tmp_path).split() == ["True", "True"]


def test_settings_groups_keep_their_base_class():
    from opkit.settings_group import Group

    assert isinstance(opkit.Settings().watch, Group)
