"""Identify this process to other replicas, from the environment variables of its pod."""

import dataclasses
import os
import random
import socket
from collections.abc import Mapping

# Random bits that distinguish two processes with the same name.
_SUFFIX_BITS = 40


@dataclasses.dataclass(frozen=True, slots=True)
class PodIdentity:
    """Identify the pod and container in which this process runs, for leader election."""

    pod: str
    """The pod name, or the host name outside Kubernetes."""
    container_id: str | None = None
    """The pod UID and container name, by which a restarted container recognizes a Lease that it held before."""
    namespace: str | None = None
    address: str | None = None
    """The host and port of this process's HTTP endpoint for manual reconciles, to which other replicas forward them."""

    @classmethod
    def here(cls, environment: Mapping[str, str] = os.environ, port: int | None = None) -> PodIdentity:
        """
        Return the identity of this process. `port` is that of its HTTP endpoint for manual reconciles.

        `POD_NAME`, `POD_NAMESPACE`, `POD_UID` and `POD_IP` come from the downward API. `CONTAINER_NAME` is a literal in
        the manifest.
        """
        uid, container, ip = (environment.get(name) for name in ("POD_UID", "CONTAINER_NAME", "POD_IP"))
        host = f"[{ip}]" if ip and ":" in ip else ip
        return cls(
            pod=environment.get("POD_NAME") or socket.gethostname(),
            container_id=f"{uid}/{container}" if uid and container else None,
            namespace=environment.get("POD_NAMESPACE") or None,
            address=f"{host}:{port}" if host and port else None,
        )

    def identity(self, rng: random.Random, name: str | None = None) -> str:
        """Return a unique holder identity: the pod name or `name`, with a random suffix."""
        return f"{name or self.pod}_{rng.getrandbits(_SUFFIX_BITS):010x}"
