"""
What the server makes up itself: times, UIDs, and the ends of generated names.

Takes a clock and a source of randomness; gives texts as they stand in metadata. Never asks the system for either, so
that the same test writes the same objects each time.
"""

from __future__ import annotations

import datetime
import random
import uuid
from collections.abc import Callable

# No vowels and no digits that look like letters, as on a real server.
_NAME_LETTERS = "bcdfghjklmnpqrstvwxz2456789"


class Stamps:
    """Stamps for writes. `clock` gives times with a time zone."""

    def __init__(self, clock: Callable[[], datetime.datetime], rng: random.Random) -> None:
        self._clock = clock
        self._rng = rng
        self._last: tuple[datetime.datetime | None, str] = (None, "")

    def time(self) -> str:
        """The time as Kubernetes writes it: whole seconds, UTC."""
        now = self._clock().replace(microsecond=0)
        if now != self._last[0]:  # formatted once a second, and asked for twice a write
            self._last = (now, now.astimezone(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ"))
        return self._last[1]

    def uid(self) -> str:
        return str(uuid.UUID(int=self._rng.getrandbits(128), version=4))

    def name_suffix(self) -> str:
        """What a generated name ends with."""
        return "".join(self._rng.choice(_NAME_LETTERS) for _ in range(5))
