"""
Tracebacks of the author's code: where it has failed, without the frames of opkit that have called it.
"""

from __future__ import annotations

import logging
import os
import re
import sysconfig
import traceback
from pathlib import Path
from typing import Any

from opkit._core.safe_text import escape_controls

_OPKIT = os.path.join(Path(__file__).parent.parent, "")
_STANDARD = os.path.join(sysconfig.get_path("stdlib"), "")


class AuthorsTraceback(logging.Formatter):
    """Format records with control characters escaped, and with only the user's part of a traceback."""

    is_whole = False
    """Show all frames nevertheless."""

    def format(self, record: logging.LogRecord) -> str:
        return escape_controls(super().format(record))

    def formatMessage(self, record: logging.LogRecord) -> str:  # logging's name for it
        return _indented(super().formatMessage(record))

    def formatException(self, ei: Any) -> str:  # logging's name for it
        shown = traceback.TracebackException(*ei)
        if not self.is_whole:
            shorten(shown)
        # Only the separators between chained exceptions start with a line break.
        return "".join(part if part.startswith("\n") else _indented(part) for part in shown.format()).rstrip("\n")


def _indented(text: str) -> str:
    """Indent continuation lines, so that text from an object cannot pass for a log record."""
    return re.sub(r"\n(?=\S)", "\n  ", text)


def shorten(shown: traceback.TracebackException) -> None:
    """
    Begin with the first frame of the author's, and leave out opkit's.

    If there is none of the author's, it is opkit that has failed, and all frames matter.
    """
    frames = [frame for frame in shown.stack if not frame.filename.startswith(_OPKIT)]
    while frames and _is_standard(frames[0].filename):
        del frames[0]
    if frames:
        shown.stack[:] = frames
    for other in (shown.__cause__, shown.__context__, *(getattr(shown, "exceptions", None) or ())):
        if other is not None:
            shorten(other)


def _is_standard(file: str) -> bool:
    # Where packages are installed can be a folder of the standard library's.
    return file.startswith("<") or (file.startswith(_STANDARD) and "-packages" not in file)
