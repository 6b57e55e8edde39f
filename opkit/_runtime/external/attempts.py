"""Remember what this process knows about its attempts to create external resources, beyond what objects record."""

import dataclasses
from typing import Any

from opkit._core.api.external_records import ExternalRecord
from opkit._core.bounded_dict import BoundedDict

_Field = tuple[str, str]
"""The UID of an object, and the name of a status field."""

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
    """Store the attempts by their field and annotation. The annotation alone could be copied to another object."""

    def __init__(self) -> None:
        self._attempts: BoundedDict[tuple[_Field, ExternalRecord | None], Attempt] = BoundedDict(_MAX_REMEMBERED)

    def of(self, field: _Field, record: ExternalRecord | None) -> Attempt:
        """Return an attempt, which is added if it is unknown."""
        return self._attempts.setdefault((field, record), Attempt())

    def forget(self, field: _Field, record: ExternalRecord | None) -> None:
        """Forget an attempt whose outcome is now stored in its object."""
        self._attempts.pop((field, record), None)
