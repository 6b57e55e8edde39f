"""
Recognize a pause or a rejected spec by English words, for the tests of operators without `use_defaults`.

Those tests were written without `checkpoint()`. Add no words: each can hide a bug.
"""

from __future__ import annotations

import re

from opkit.testing._cluster_state import MISSING, Difference, Path

_PAUSE = re.compile(r"\b(un|auto|is)?(pause[ds]?|suspend(s|ed|ing)?|hibernat(e[ds]?|ing|ion))\b")
_REJECTION = re.compile(
    r"\b(invalid(ated)?|(last)?error(s|ed)?|fail(s|ed|ing|ures?)?|refus(e[ds]?|ing|al)|reject(s|ed|ing|ion)?"
    r"|denied|unsupported|cannot|can't|must(n't)?|not ?allowed)\b"
)

_WORD = re.compile(r"[A-Z]?[a-z]+(?:'t\b|\d+[a-z]+)?|[A-Z]+(?![a-z])")
_TAGGED_IMAGE = re.compile(r"(?<![\w./-])[a-z\d./_-]+:(?:v?\d|latest)\S*")

_SWITCH_VALUES = frozenset({"true", "false", "yes", "no", "on", "off", "enabled", "disabled"})
# The last words in the names of phases, and of fields that do the job of a condition, such as `lastError`.
_PHASE_NAMES = frozenset({"phase", "state", "status", "mode", "reason", "message", "error", "errors"})


def is_pause(edit: Difference) -> bool:
    """Return whether the test's edit changes a switch or a phase that has a word such as "paused"."""
    if edit.path[0] == "metadata" and _PAUSE.search(_words(edit.path, "")):
        return True  # such a label or annotation often only has to exist
    return _is_switch_phase_or_condition(edit) and bool(_PAUSE.search(_words(edit.path, edit.found)))


def is_rejection(write: Difference) -> bool:
    """Return whether the operator has written a word such as "invalid" to a switch, a phase or a condition."""
    return _is_switch_phase_or_condition(write) and mentions_rejection(write)


def mentions_pause(edit: Difference) -> bool:
    """Return whether an edited field of any type has a word such as "paused" in its path or value."""
    if isinstance(edit.found, bool) and re.search("pause|suspend|hibernat", edit.path[-1]):
        return True  # a name in lower case, such as `pausereconcile`, does not show where its words end
    return bool(_PAUSE.search(_words(edit.path, edit.found)))


def mentions_rejection(write: Difference) -> bool:
    """Return whether a status field of any type has a word such as "invalid" in its name or value."""
    is_set = write.path[:1] == ("status",) and write.found not in (MISSING, "", False)
    return is_set and bool(_REJECTION.search(_words(write.path[-1:], write.found)))


def _is_switch_phase_or_condition(field: Difference) -> bool:
    if any(str(value).lower() in _SWITCH_VALUES for value in (field.wanted, field.found)):
        return True
    return "conditions" in field.path or _words(field.path[-1:], "").rpartition(" ")[2] in _PHASE_NAMES


def _words(path: Path, value: object) -> str:
    """Return the words of a path and a value in lower case. A tagged image, such as `pause:3.10`, has none."""
    text = " ".join([*path, _TAGGED_IMAGE.sub("", str(value))])
    return " ".join(_WORD.findall(text)).lower()
