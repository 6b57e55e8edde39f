"""Keep the garbage collector from scanning objects that live as long as the process."""

import contextlib
import gc
from collections.abc import Iterator

import click

from opkit._cli.output import owns_process


def collect_rarely() -> None:
    """
    Raise the garbage collector's thresholds.

    Most allocations of an operator (modules and cached objects) are long-lived and form no cycles. With the default
    thresholds, scanning them repeatedly takes a third of the time of a large initial list.
    """
    gc.set_threshold(50_000, 20, 50)


@contextlib.contextmanager
def long_lived_objects() -> Iterator[None]:
    """
    Pause the collector during a block of imports, and move all objects that then exist to its oldest generation.

    It does nothing if another program has called the command.
    """
    if click.get_current_context(silent=True) is None or not owns_process():
        yield
        return
    was_enabled = gc.isenabled()
    gc.collect(1)  # the garbage of a handler module would otherwise wait for a full collection
    gc.disable()
    try:
        yield
    finally:
        # This moves them without a scan. If they stayed frozen, cycles would not be finalized at exit, and a file that
        # a handler module has opened could lose its buffer.
        gc.freeze()
        gc.unfreeze()
        if was_enabled:
            gc.enable()
