"""
The installation: under which names an operator is put into a cluster, and with which options it runs there.

A value, made from the command line. What it holds is not in the handlers, so manifests depend on it as well.
"""

from __future__ import annotations

import dataclasses

from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """One operator in one cluster."""

    name: str
    """That of the Deployment and the service account."""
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
    is_namespace_named: bool = False
    """Whether the user chose the namespace. Other workloads may use it then."""
    create_namespace: bool = True

    def metadata(self, namespace: str | None) -> Raw:
        """The metadata of an object of the operator's; without a namespace, of one that is in none."""
        place = {} if namespace is None else {"namespace": namespace}
        return {"name": self.name, **place, "labels": {**self.selector, "app.kubernetes.io/managed-by": "opkit"}}

    @property
    def has_default_namespace(self) -> bool:
        """Return whether the namespace is the one that is derived from the name."""
        return self.namespace == f"{self.name}-system"

    @property
    def role_name(self) -> str:
        """
        Return the name of the roles and their bindings, which is unique in the cluster.

        Roles need that too, since several installations may need one in the same namespace. Neither part can contain
        a dot, and only one installation of a name can be in the derived namespace.
        """
        return self.name if self.has_default_namespace else f"{self.name}.{self.namespace}"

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
