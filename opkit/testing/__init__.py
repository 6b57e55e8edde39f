"""Test unmodified handlers in virtual time, against a simulated API server."""

from opkit.testing._libraries import developer  # noqa: F401  # reads the environment before any test changes it
lazy from opkit._apiserver.faults import RequestFailure, WatchFailure
lazy from opkit.testing._cluster.references import Handle
lazy from opkit.testing._conformance.backends import QueueBackendConformance
lazy from opkit.testing._conformance.queues import QueueConformance
lazy from opkit.testing._failures import MissingPermission, NotSettled, WebhookFailed
lazy from opkit.testing._fakes import CallLog
lazy from opkit.testing._injector import FakeEventInjector
lazy from opkit.testing._operator.observations import Filtered, Scheduled
lazy from opkit.testing._replicas.group import Overlap, ReplicaGroup
lazy from opkit.testing._replicas.leases import Lease
lazy from opkit.testing._replicas.random_faults import disturb
lazy from opkit.testing._replicas.replica import Replica
lazy from opkit.testing._servers.embedded import EmbeddedCluster
lazy from opkit.testing._servers.kube import KubeServer, KubeServerError
lazy from opkit.testing._time.loop import Endless

__all__ = [
    "CallLog",
    "EmbeddedCluster",
    "Endless",
    "FakeEventInjector",
    "Filtered",
    "Handle",
    "KubeServer",
    "KubeServerError",
    "Lease",
    "MissingPermission",
    "NotSettled",
    "Overlap",
    "QueueBackendConformance",
    "QueueConformance",
    "Replica",
    "ReplicaGroup",
    "RequestFailure",
    "Scheduled",
    "WatchFailure",
    "WebhookFailed",
    "disturb",
]
