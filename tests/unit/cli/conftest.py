"""Provide a working directory for CLI tests, and restore process-wide state."""

import functools
import logging
import sys
from pathlib import Path

import click.testing
import pytest

from opkit._cli import logs, main
from opkit._generate.image import opkit_source
from opkit._registry import loader


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """Change to an empty directory, and unload the modules imported from it afterwards."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    loader.forget_last()
    before = dict(sys.modules)
    yield tmp_path
    loader.forget_last()
    for name in set(sys.modules) - set(before):
        # Keep libraries loaded: code that uses one would break with a second copy.
        if _is_from(tmp_path, sys.modules[name]):
            del sys.modules[name]
    sys.modules.update(before)


def _is_from(folder, module):
    """Return whether a module or package was loaded from below a folder."""
    # Avoid `getattr`: some objects in `sys.modules` return a value for any name.
    facts = getattr(module, "__dict__", {})
    places = [facts.get("__file__"), *facts.get("__path__", ())]
    return any(Path(place).is_relative_to(folder) for place in places if place)


@pytest.fixture
def write(folder):
    """Return a function that writes files, given as a dict of paths or as keywords: `a__b="..."` is `a/b.py`."""

    def write(paths=(), **names):
        by_name = {f"{name.replace('__', '/')}.py": text for name, text in names.items()}
        for name, text in {**dict(paths), **by_name}.items():
            path = folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    return write


@pytest.fixture(autouse=True)
def logs_as_before():
    """Restore the logging configuration that commands change, because other tests assert on logs."""
    root = logging.getLogger()
    levels = {one: one.level for one in (root, *map(logging.getLogger, ("asyncio", *logs._NOISY)))}
    handlers = list(root.handlers)
    yield
    root.handlers[:] = handlers
    for logger, level in levels.items():
        logger.setLevel(level)


@pytest.fixture
def opkit_command(folder):
    """Return a function that runs `opkit` in this process."""
    return lambda *args: click.testing.CliRunner().invoke(main, args, prog_name="opkit")


cached_wheel = functools.cache(opkit_source.build_wheel)


@pytest.fixture(autouse=True)
def one_wheel(monkeypatch):
    """Build opkit's wheel once per session. It takes longer than the rest of `opkit generate`, and never differs."""
    monkeypatch.setattr(opkit_source, "build_wheel", cached_wheel)
