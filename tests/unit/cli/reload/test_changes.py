"""Files that change, with real files and no waiting."""

import asyncio
import os

import pytest

from opkit._cli.reload import changes
from opkit._cli.reload.changes import FileWatcher


@pytest.fixture(autouse=True)
def at_once(monkeypatch):
    monkeypatch.setattr(changes, "_POLL_INTERVAL", 0)


@pytest.fixture
def files(tmp_path):
    """A folder with two files of long ago."""
    for name in ("a.py", "b.py"):
        (tmp_path / name).write_text(name)
        os.utime(tmp_path / name, ns=(1000, 1000))
    return tmp_path


async def _changed(watched):
    """The names of the files that have changed; `None` if there are none."""
    try:
        async with asyncio.timeout(0.05):
            return [path.name for path in await watched.change()]
    except TimeoutError:
        return None


@pytest.mark.parametrize(
    ("change", "told"),
    [
        pytest.param(lambda folder: None, None, id="nothing"),
        pytest.param(lambda folder: (folder / "b.py").write_text("x"), ["b.py"], id="written"),
        pytest.param(lambda folder: os.utime(folder / "a.py"), ["a.py"], id="touched"),
        pytest.param(lambda folder: (folder / "a.py").unlink(), ["a.py"], id="gone"),
        pytest.param(lambda folder: (folder / "c.py").write_text(""), ["c.py"], id="new"),
    ],
)
def test_a_change_is_told_once(files, change, told):
    """By the name of the file."""

    async def watch():
        watched = FileWatcher(lambda: files.glob("*.py"))
        change(files)
        return [await _changed(watched), await _changed(watched)]

    assert asyncio.run(watch()) == [told, None]


def test_what_was_written_meanwhile_has_changed(files):
    """Whoever has begun to read at that moment may have read what was there before."""
    os.utime(files / "b.py", ns=(3000, 3000))
    assert asyncio.run(_changed(FileWatcher(lambda: files.glob("*.py"), since=2000))) == ["b.py"]
