"""Show how far a long schema check has come."""

import contextlib
import os
import sys
from collections.abc import Callable

_INTERVAL = 10.0

without_capture: Callable[[], contextlib.AbstractContextManager[None]] = contextlib.nullcontext
"""Suspends pytest's output capture. The `event_injector` fixture sets it."""


class Progress:
    """Print the number of tried variants to standard error, every `_INTERVAL` real seconds."""

    def __init__(self, subject: str, total: int) -> None:
        self.tried = 0
        self._goal = f"{total} variants of {subject}"
        self._shown_at = os.times().elapsed  # tests often mock the clocks of `time`

    def show_if_due(self) -> None:
        """Print a line, unless the last one is recent."""
        now = os.times().elapsed
        if now - self._shown_at >= _INTERVAL:
            self._shown_at = now
            message = f"check_schema has tried {self.tried} of {self._goal}; lower limit= to try fewer"
            with without_capture():
                print(message, file=sys.stderr)
