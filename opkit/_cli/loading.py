"""Load handlers for a command that only inspects them, and keep their side effects out of its result."""

import contextlib
import sys
from collections.abc import Iterator, Sequence

import click

from opkit._cli.offline import reporting_requests, without_cluster
from opkit._cli.output import owns_process, reserve_stdout
from opkit._registry.loader import LoadError, load
from opkit._registry.registry import Registry

# Never closed, because the handlers' threads and exit functions outlive the command.
_until_exit = contextlib.ExitStack()


def load_offline(paths: Sequence[str], modules: Sequence[str]) -> Registry:
    """Load the handlers, which can't reach a cluster from now on. Raises `LoadError`."""
    keep = _until_exit.enter_context if owns_process() else click.get_current_context().with_resource
    keep(without_cluster())
    with _printing_to_stderr(), reporting_requests():
        return load(paths, modules)


def load_online(paths: Sequence[str], modules: Sequence[str]) -> Registry:
    """
    Load the handlers for a command that contacts a cluster. Raises `LoadError`.

    Modules that fail are loaded again offline, because they may expect other credentials, such as those of a pod.
    """
    with _printing_to_stderr():
        try:
            return load(paths, modules)
        except LoadError:
            with contextlib.suppress(LoadError), without_cluster(), reporting_requests():
                return load(paths, modules)
            raise


@contextlib.contextmanager
def _printing_to_stderr() -> Iterator[None]:
    reserve_stdout()
    try:
        yield
    finally:
        # Their output must precede the command's own messages.
        with contextlib.suppress(AttributeError, OSError, ValueError):  # the handlers may have closed the stream
            sys.stdout.flush()
