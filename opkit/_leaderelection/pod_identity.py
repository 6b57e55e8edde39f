"""Identify this process to other replicas, from the environment variables of its pod."""

from __future__ import annotations

import dataclasses
import os
import random
import socket
from collections.abc import Mapping

# Random bits that distinguish two processes with the same name.
_SUFFIX_BITS = 40


@dataclasses.dataclass(frozen=True, slots=True)
class PodIdentity:
    """Describe where a process runs."""

    pod: str
    """The pod name, or the host name outside Kubernetes."""
    place: str | None = None
    """The pod UID and container name. A Lease holder with the same value is this container's previous, dead process."""
    namespace: str | None = None
    address: str | None = None
    """The address of this process's HTTP trigger endpoint, to which other replicas forward triggers."""

    @classmethod
    def here(cls, environment: Mapping[str, str] = os.environ, port: int | None = None) -> PodIdentity:
        """
        Return the identity of this process. `port` is its trigger port.

        `POD_NAME`, `POD_NAMESPACE`, `POD_UID` and `POD_IP` come from the downward API. `CONTAINER_NAME` is a literal in
        the manifest.
        """
        uid, container, ip = (environment.get(name) for name in ("POD_UID", "CONTAINER_NAME", "POD_IP"))
        host = f"[{ip}]" if ip and ":" in ip else ip
        return cls(
            pod=environment.get("POD_NAME") or socket.gethostname(),
            place=f"{uid}/{container}" if uid and container else None,
            namespace=environment.get("POD_NAMESPACE") or None,
            address=f"{host}:{port}" if host and port else None,
        )

    def identity(self, rng: random.Random, name: str | None = None) -> str:
        """Return a unique holder identity: the pod name or `name`, with a random suffix."""
        return f"{name or self.pod}_{rng.getrandbits(_SUFFIX_BITS):010x}"
