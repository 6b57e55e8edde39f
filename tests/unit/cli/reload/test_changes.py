"""Test the detection of file changes."""

import asyncio
import os

import pytest

from opkit._cli.reload import reloader
from opkit._cli.reload.reloader import FileWatcher


@pytest.fixture(autouse=True)
def at_once(monkeypatch):
    monkeypatch.setattr(reloader, "_POLL_INTERVAL", 0)


@pytest.fixture
def files(tmp_path):
    """Return a folder with two files that have old modification times."""
    for name in ("a.py", "b.py"):
        (tmp_path / name).write_text(name)
        os.utime(tmp_path / name, ns=(1000, 1000))
    return tmp_path


async def _changed(watched):
    """Return the names of the changed files, or `None` if there are none."""
    try:
        async with asyncio.timeout(0.05):
            return [path.name for path in await watched.change()]
    except TimeoutError:
        return None


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        pytest.param(lambda folder: None, None, id="nothing"),
        pytest.param(lambda folder: (folder / "b.py").write_text("x"), ["b.py"], id="written"),
        pytest.param(lambda folder: os.utime(folder / "a.py"), ["a.py"], id="touched"),
        pytest.param(lambda folder: (folder / "a.py").unlink(), ["a.py"], id="gone"),
        pytest.param(lambda folder: (folder / "c.py").write_text(""), ["c.py"], id="new"),
    ],
)
def test_change_is_reported_once(files, change, expected):

    async def watch():
        watched = FileWatcher(lambda: files.glob("*.py"))
        change(files)
        return [await _changed(watched), await _changed(watched)]

    assert asyncio.run(watch()) == [expected, None]


def test_file_modified_after_since_counts_as_changed(files):
    """A process that started loading at that time may have read the old contents."""
    os.utime(files / "b.py", ns=(3000, 3000))
    assert asyncio.run(_changed(FileWatcher(lambda: files.glob("*.py"), since=2000))) == ["b.py"]
