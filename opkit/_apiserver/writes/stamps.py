"""Generate timestamps, UIDs and name suffixes from an injected clock and random source, so tests are reproducible."""

import datetime
import random
import uuid
from collections.abc import Callable

# The alphabet of kube-apiserver: no vowels, and no digits that resemble letters.
_NAME_LETTERS = "bcdfghjklmnpqrstvwxz2456789"


class Stamps:
    """Generate timestamps, UIDs and `generateName` suffixes. `clock` must return timezone-aware times."""

    def __init__(self, clock: Callable[[], datetime.datetime], rng: random.Random) -> None:
        self._clock = clock
        self._rng = rng
        self._last: tuple[datetime.datetime | None, str] = (None, "")

    def time(self) -> str:
        """Return the current time in Kubernetes format: whole seconds, UTC."""
        now = self._clock().replace(microsecond=0)
        if now != self._last[0]:  # cached, because each write needs it twice
            self._last = (now, now.astimezone(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ"))
        return self._last[1]

    def uid(self) -> str:
        return str(uuid.UUID(int=self._rng.getrandbits(128), version=4))

    def name_suffix(self) -> str:
        """Return a random suffix for `generateName`."""
        return "".join(self._rng.choice(_NAME_LETTERS) for _ in range(5))
