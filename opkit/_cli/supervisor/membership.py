"""
Detect whether this process is a child that `opkit run --processes` started.

The parent sets an environment variable, which is removed immediately so that subprocesses of handlers do not inherit
it. This module is separate so that an operator without `--processes` imports no other supervisor code.
"""

import functools
import os

lazy from opkit._cli.supervisor.worker import WorkerInfo, init_worker

VARIABLE = "OPKIT_PROCESS"


@functools.cache
def current_worker() -> WorkerInfo | None:
    """Return this process's description if it is a child of the supervisor, otherwise `None`."""
    text = os.environ.pop(VARIABLE, None)
    if text is None:
        return None
    return init_worker(text)
