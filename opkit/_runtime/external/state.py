"""Group what all `external` calls of an operator share."""

import asyncio
import dataclasses
import random

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.config.settings import Settings
from opkit._core.config.switches import Switches
from opkit._core.timing.clock import Clock
from opkit._runtime.external.attempts import Attempts
from opkit._runtime.external.peers import Peers
from opkit._runtime.recorder.recorder import EventRecorder
from opkit._runtime.writer.outages import Outages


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
        """Return the shared lists of a resource's objects, for one status field."""
        if (resource, field) not in self._peers:
            self._peers[resource, field] = Peers(
                resource, field, self.cluster, self.clock, self.forbidden_lists, self.switches
            )
        return self._peers[resource, field]
