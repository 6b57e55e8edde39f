"""Group what all `external` calls of an operator share."""

from __future__ import annotations

import asyncio
import dataclasses
import random

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.config.settings import Settings
from opkit._core.timing.clock import Clock
from opkit._runtime.external.attempts import Attempts
from opkit._runtime.external.peers import Peers
from opkit._runtime.recorder.recorder import EventRecorder


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class ExternalState:
    """Hold the components that `external` uses, and what it remembers between runs."""

    cluster: ClusterApi
    loop: asyncio.AbstractEventLoop
    clock: Clock
    random: random.Random
    settings: Settings
    events: EventRecorder
    attempts: Attempts = dataclasses.field(default_factory=Attempts)
    _peers: dict[Resource, Peers] = dataclasses.field(default_factory=dict)

    def peers(self, resource: Resource) -> Peers:
        """Return the reader of a resource's objects."""
        if resource not in self._peers:
            self._peers[resource] = Peers(resource, self.cluster, self.clock)
        return self._peers[resource]
