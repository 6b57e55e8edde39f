"""What the tests of the command line share: a folder to work in, and a process as it was before."""

import logging
import sys
from pathlib import Path

import click.testing
import pytest

from opkit._cli import logs, main
from opkit._registry import loader


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """An empty current folder; what is imported from it is forgotten at the end."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    loader.forget_last()
    before = dict(sys.modules)
    yield tmp_path
    loader.forget_last()
    for name in set(sys.modules) - set(before):
        # Libraries stay: whoever has used one would not get on with another copy of it.
        if _is_from(tmp_path, sys.modules[name]):
            del sys.modules[name]
    sys.modules.update(before)


def _is_from(folder, module):
    """Whether a module or package was found below a folder."""
    # Not by `getattr`: some objects in `sys.modules` have an answer for any name.
    facts = getattr(module, "__dict__", {})
    places = [facts.get("__file__"), *facts.get("__path__", ())]
    return any(Path(place).is_relative_to(folder) for place in places if place)


@pytest.fixture
def write(folder):
    """Write Python files below the current folder: `a__b="..."` is `a/b.py`; or by path, in a dict."""

    def write(paths=(), **names):
        by_name = {f"{name.replace('__', '/')}.py": text for name, text in names.items()}
        for name, text in {**dict(paths), **by_name}.items():
            path = folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    return write


@pytest.fixture(autouse=True)
def logs_as_before():
    """Set back what a command sets for all logs of the process: other tests say what is logged, and what isn't."""
    root = logging.getLogger()
    levels = {one: one.level for one in (root, *map(logging.getLogger, ("asyncio", *logs._NOISY)))}
    handlers = list(root.handlers)
    yield
    root.handlers[:] = handlers
    for logger, level in levels.items():
        logger.setLevel(level)


@pytest.fixture
def opkit_command(folder):
    """Run `opkit` with these arguments."""
    return lambda *args: click.testing.CliRunner().invoke(main, args, prog_name="opkit")
