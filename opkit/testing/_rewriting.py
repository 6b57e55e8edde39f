"""Keep pytest from rewriting opkit's assertions, as it does in every distribution that has a plugin."""

import contextlib
import sys
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

# Users read these assertions when their own queue fails them.
_REWRITTEN = "opkit.testing._conformance."


class _Finder:
    """Find opkit's modules before pytest does, so that they load from the bytecode that their installer has written."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name.startswith("opkit.") and not name.startswith(_REWRITTEN):
            return PathFinder.find_spec(name, path, target)
        return None


@contextlib.contextmanager
def plain_assertions() -> Iterator[None]:
    """Import opkit's modules unchanged within the block. pytest's import hook must already be installed."""
    finder = _Finder()
    sys.meta_path.insert(0, finder)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # a test has replaced the list
            sys.meta_path.remove(finder)
