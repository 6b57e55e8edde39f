"""
Whereabouts: where this process runs, and what others shall know it by.

Takes the environment that Kubernetes and the author's manifest give; gives names. What no other process can have tells
a container that was started again from a second replica.
"""

from __future__ import annotations

import dataclasses
import os
import random
import socket
from collections.abc import Mapping

# Random characters that tell two processes of one name apart.
_SUFFIX_BITS = 40


@dataclasses.dataclass(frozen=True, slots=True)
class PodIdentity:
    """The place of a process."""

    pod: str
    """The name of its pod, or else of its machine."""
    place: str | None = None
    """What only one living process can have: the UID of its pod with the name of its container."""
    namespace: str | None = None
    address: str | None = None
    """Where it takes triggers over HTTP, for replicas that are asked for an object of this one."""

    @classmethod
    def here(cls, environment: Mapping[str, str] = os.environ, port: int | None = None) -> PodIdentity:
        """
        Those of this process.

        `POD_NAME`, `POD_NAMESPACE`, `POD_UID` and `POD_IP` come by the downward API, `CONTAINER_NAME` is set by hand.
        `port` is where it takes triggers.
        """
        uid, container, ip = (environment.get(name) for name in ("POD_UID", "CONTAINER_NAME", "POD_IP"))
        host = f"[{ip}]" if ip and ":" in ip else ip
        return cls(
            pod=environment.get("POD_NAME") or socket.gethostname(),
            place=f"{uid}/{container}" if uid and container else None,
            namespace=environment.get("POD_NAMESPACE") or None,
            address=f"{host}:{port}" if host and port else None,
        )

    def identity(self, chance: random.Random, name: str | None = None) -> str:
        """A name for one process here, which no other one has: the pod's or the given one, and something random."""
        return f"{name or self.pod}_{chance.getrandbits(_SUFFIX_BITS):010x}"
