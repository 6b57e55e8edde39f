"""
Undo `PYTHON_LAZY_IMPORTS=all`.

A module declares its handlers when it runs, so one that is imported but never used would declare none.
"""

import importlib
import sys

_postponed: list[str] = []


def make_imports_eager() -> None:
    """From now on, postpone only the imports that are marked as lazy."""
    if sys.get_lazy_imports() == "all":
        sys.set_lazy_imports("normal")
        _postponed.extend(sorted(name for name in sys.lazy_modules if name.partition(".")[0] != "opkit"))


def run_postponed_imports() -> None:
    """
    Run the imports that were postponed before opkit was imported.

    That can't be done earlier: the module that first uses opkit is incomplete, and the others may need it.
    """
    while _postponed:
        name = _postponed.pop(0)
        try:
            importlib.import_module(name)
        except ModuleNotFoundError as error:
            # The names include optional modules, and the attributes in `from` statements.
            if not f"{name}.".startswith(f"{error.name}."):
                raise
