"""Group what all `external` calls of an operator share."""

import asyncio
import dataclasses
import random
from typing import Any

from opkit._core.api.external_records import ExternalRecord
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.bounded_dict import BoundedDict
from opkit._core.config.settings import Settings
from opkit._core.config.switches import Switches
from opkit._core.timing.clock import Clock
from opkit._runtime.external.peers import Peers
from opkit._runtime.recorder.recorder import EventRecorder
from opkit._runtime.writer.outages import Outages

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


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class ExternalState:
    """Hold the components that `external` uses, and what it remembers between runs."""

    cluster: ClusterApi
    loop: asyncio.AbstractEventLoop
    clock: Clock
    random: random.Random
    settings: Settings
    events: EventRecorder
    forbidden_lists: Outages
    switches: Switches
    attempts: Attempts = dataclasses.field(default_factory=Attempts)
    crd_uids: dict[Resource, tuple[str | None, float]] = dataclasses.field(default_factory=dict)
    """The UID of each resource's CRD, and when to read it again."""
    _peers: dict[tuple[Resource, str], Peers] = dataclasses.field(default_factory=dict)

    def peers(self, resource: Resource, field: str) -> Peers:
        if (resource, field) not in self._peers:
            self._peers[resource, field] = Peers(
                resource, field, self.cluster, self.clock, self.forbidden_lists, self.switches
            )
        return self._peers[resource, field]
