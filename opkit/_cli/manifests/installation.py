"""Store the names and options with which an operator is installed in a cluster."""

from __future__ import annotations

import dataclasses

from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """Describe how an operator is deployed: its name, namespace, image, watched namespaces and leader election."""

    name: str
    """The name of the Deployment and the ServiceAccount."""
    namespace: str
    """The namespace that the operator runs in."""
    image: str
    handlers: tuple[str, ...]
    """The `opkit run` arguments that locate the handlers in the image."""
    served: tuple[str, ...] = ()
    """The names or patterns of the watched namespaces; empty for all."""
    election: LeaderElectionMode = LeaderElectionMode.NONE
    lease: str | None = None
    lease_namespace: str | None = None
    metrics_tls: str | None = None
    """The path in the container at which the metrics certificate is mounted."""
    is_namespace_named: bool = False
    """Whether the user chose the operator's namespace, in which case other workloads may share it."""
    create_namespace: bool = True

    def metadata(self, namespace: str | None) -> Raw:
        """Return the metadata for one of the operator's objects. `namespace` is `None` for a cluster-scoped one."""
        place = {} if namespace is None else {"namespace": namespace}
        return {"name": self.name, **place, "labels": {**self.selector, "app.kubernetes.io/managed-by": "opkit"}}

    @property
    def has_default_namespace(self) -> bool:
        """Return whether the operator runs in its default namespace, `NAME-system`."""
        return self.namespace == f"{self.name}-system"

    @property
    def role_name(self) -> str:
        """
        Return a cluster-wide unique name for the operator's roles and role bindings.

        Namespaced Roles need a unique name too, because several installations may each create a Role in the same
        namespace. The name is `NAME.NAMESPACE`, which is unambiguous because neither part can contain a dot. In the
        default namespace `NAME-system`, it is just `NAME`.
        """
        return self.name if self.has_default_namespace else f"{self.name}.{self.namespace}"

    @property
    def selector(self) -> Raw:
        """Return the labels that select the operator's pods."""
        return {"app.kubernetes.io/name": self.name}

    @property
    def metrics_secret(self) -> str:
        """Return the name of the Secret with the metrics certificate. The user creates it, e.g. with cert-manager."""
        return f"{self.name}-metrics-tls"

    @property
    def is_elected(self) -> bool:
        """Return whether leader election is enabled."""
        return self.election is not LeaderElectionMode.NONE

    @property
    def effective_lease_namespace(self) -> str:
        """Return the namespace of the leader election Leases."""
        return self.lease_namespace or self.namespace

    @property
    def has_patterns(self) -> bool:
        """Return whether a watched namespace is a pattern such as `team-*`, which requires watching Namespaces."""
        return any(mark in name for name in self.served for mark in "*?!,[")

    @property
    def role_scopes(self) -> tuple[str | None, ...]:
        """Return the namespaces in which the operator needs RBAC permissions; `None` means cluster-wide."""
        return (None,) if not self.served or self.has_patterns else tuple(sorted(set(self.served)))
