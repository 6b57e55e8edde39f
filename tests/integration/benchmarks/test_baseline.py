"""Test running opkit at another git revision as a peer."""

import asyncio
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from benchmarks.baseline import exported
from benchmarks.operators import NotBuilt
from benchmarks.options import Options
from benchmarks.process import ROOT, result_of

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="needs git")


@pytest.fixture
def revision(tmp_path: Path) -> str:
    """Return a tree with an empty opkit, in a repository in `tmp_path`."""
    for package in ("opkit", "samples"):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").touch()
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    subprocess.run(["git", "add", "."], cwd=tmp_path, check=True)
    return subprocess.check_output(["git", "write-tree"], cwd=tmp_path, text=True).strip()


def test_each_peer_imports_its_own_compiled_copy(revision: str, tmp_path: Path) -> None:
    program = "import json, benchmarks, opkit; print(json.dumps([opkit.__file__, opkit.__spec__.cached]))"
    with exported(revision, tmp_path) as baseline:
        commands = Options(baseline=baseline).revisions((sys.executable, "-B", "-c", program))
        for peer, folder in (("opkit", ROOT), (baseline.name, baseline.folder)):
            source, bytecode = asyncio.run(result_of(*commands[peer]))
            assert Path(source) == folder / "opkit/__init__.py"
            assert Path(bytecode).exists()


@pytest.mark.usefixtures("revision")
def test_unknown_revision_is_named(tmp_path: Path) -> None:
    with pytest.raises(NotBuilt, match="no-such-tag"), exported("no-such-tag", tmp_path):
        pass
