"""Remember what this process knows about its attempts to create external resources, beyond what objects record."""

from __future__ import annotations

import dataclasses
from typing import Any

# Forgetting an attempt only makes its outcome unknown, as after a restart.
_MAX_REMEMBERED = 100_000


@dataclasses.dataclass(eq=False, slots=True)
class Attempt:
    """Describe one attempt whose result is not in the status."""

    value: Any = None
    """The result, if it is known."""
    is_void: bool = False
    """Whether the attempt has certainly created nothing."""
    missing_since: float | None = None
    """When `find` first saw nothing. It is not stored in the object, because the clocks of replicas may differ."""


class Attempts:
    """Store the attempts by the value of their annotation, which is unique."""

    def __init__(self) -> None:
        self._attempts: dict[str, Attempt] = {}

    def of(self, intent: str) -> Attempt:
        """Return an attempt, which is added if it is unknown."""
        if intent not in self._attempts and len(self._attempts) >= _MAX_REMEMBERED:
            del self._attempts[next(iter(self._attempts))]
        return self._attempts.setdefault(intent, Attempt())

    def forget(self, intent: str | None) -> None:
        """Forget an attempt whose outcome is now stored in its object."""
        self._attempts.pop(intent or "", None)
