"""Restore the terminal after an operator has been killed at a debugger's prompt, which turns off the echo."""

import contextlib
import os
import sys

if sys.platform != "win32":
    import termios

_STDIN = 0


class TerminalMode:
    """Save the mode of the terminal on the standard input, if there is one."""

    def __init__(self) -> None:
        self._saved = termios.tcgetattr(_STDIN) if _is_in_foreground() else None

    def restore(self) -> None:
        """Restore the saved mode."""
        if self._saved is not None and _is_in_foreground():
            with contextlib.suppress(termios.error):  # the terminal has been closed
                termios.tcsetattr(_STDIN, termios.TCSANOW, self._saved)


def _is_in_foreground() -> bool:
    """Return whether this process may change the terminal. A background job would be stopped for that."""
    try:
        return os.tcgetpgrp(_STDIN) == os.getpgrp()
    except OSError:
        return False
