"""State: what a process may do by an election, in one word. Operators that take part in none know it too."""

from __future__ import annotations

import enum


class ElectionState(enum.StrEnum):
    """What a process may do, and what becomes of what it has."""

    STANDBY = "standby"
    """Another one works, or may do so at any time: nothing is kept for later."""
    LEADING = "leading"
    """Runs start, and writes are sent."""
    SUSPECT = "suspect"
    """Its last renewal is too long ago: nothing starts and nothing is sent, but nobody has succeeded it as yet."""
    STOPPED = "stopped"
    """It has given its Lease back, and takes none any more."""
