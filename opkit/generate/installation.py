"""
The installation: under which names an operator is put into a cluster, and with which options it runs there.

A value, made from the command line. What it holds is not in the handlers, so manifests depend on it as well.
"""

from __future__ import annotations

import dataclasses

from opkit.choices import LeaderElectionMode
from opkit.cluster.body import Raw


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """One operator in one cluster."""

    name: str
    """That of the Deployment, the service account and the roles."""
    namespace: str
    """Where the operator itself is."""
    image: str
    handlers: tuple[str, ...]
    """What `opkit run` is given to find the handlers in the image."""
    served: tuple[str, ...] = ()
    """Namespaces whose objects it reconciles, by names and patterns; none means all."""
    election: LeaderElectionMode = LeaderElectionMode.NONE
    lease: str | None = None
    lease_namespace: str | None = None
    metrics_tls: str | None = None
    """The folder with the certificate of the metrics, in the container."""

    def metadata(self, namespace: str | None) -> Raw:
        """The metadata of an object of the operator's; without a namespace, of one that is in none."""
        place = {} if namespace is None else {"namespace": namespace}
        return {"name": self.name, **place, "labels": {**self.selector, "app.kubernetes.io/managed-by": "opkit"}}

    @property
    def selector(self) -> Raw:
        """The labels by which its pods are found."""
        return {"app.kubernetes.io/name": self.name}

    @property
    def metrics_secret(self) -> str:
        """The Secret with the certificate of the metrics, which somebody else makes, such as cert-manager."""
        return f"{self.name}-metrics-tls"

    @property
    def is_elected(self) -> bool:
        """Whether there are several replicas, which agree on who works."""
        return self.election is not LeaderElectionMode.NONE

    @property
    def lease_home(self) -> str:
        """The namespace of the Leases."""
        return self.lease_namespace or self.namespace

    @property
    def has_patterns(self) -> bool:
        """Whether namespaces have to be watched to know which are served. The marks are those of kopf's patterns."""
        return any(mark in name for name in self.served for mark in "*?!,[")

    @property
    def places(self) -> tuple[str | None, ...]:
        """The namespaces in which rights are needed; `None` stands for the whole cluster."""
        return (None,) if not self.served or self.has_patterns else tuple(sorted(set(self.served)))
