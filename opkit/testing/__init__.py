"""Test unmodified handlers in virtual time, against a simulated API server."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from opkit.testing import _developer  # noqa: F401  # reads the environment before any test changes it

if TYPE_CHECKING:
    from opkit._apiserver.faults import RequestFailure, WatchFailure
    from opkit.testing._call_log import CallLog
    from opkit.testing._conformance.backends import QueueBackendConformance
    from opkit.testing._conformance.queues import QueueConformance
    from opkit.testing._embedded import EmbeddedCluster
    from opkit.testing._failures import MissingPermission, NotSettled, WebhookFailed
    from opkit.testing._injector import FakeEventInjector
    from opkit.testing._kube import KubeServer, KubeServerError
    from opkit.testing._observations import Filtered, Scheduled
    from opkit.testing._references import Handle
    from opkit.testing._replicas.group import Overlap, ReplicaGroup
    from opkit.testing._replicas.leases import Lease
    from opkit.testing._replicas.random_faults import disturb
    from opkit.testing._replicas.replica import Replica
    from opkit.testing._virtual_time import Endless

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

_MODULES = {
    "CallLog": "_call_log",
    "EmbeddedCluster": "_embedded",
    "Endless": "_virtual_time",
    "FakeEventInjector": "_injector",
    "Filtered": "_observations",
    "Handle": "_references",
    "KubeServer": "_kube",
    "KubeServerError": "_kube",
    "Lease": "_replicas.leases",
    "MissingPermission": "_failures",
    "NotSettled": "_failures",
    "Overlap": "_replicas.group",
    "QueueBackendConformance": "_conformance.backends",
    "QueueConformance": "_conformance.queues",
    "Replica": "_replicas.replica",
    "ReplicaGroup": "_replicas.group",
    "RequestFailure": "_cluster_edits",
    "Scheduled": "_observations",
    "WatchFailure": "_injector",
    "WebhookFailed": "_failures",
    "disturb": "_replicas.random_faults",
}


def __getattr__(name: str) -> Any:
    # Import lazily: every pytest session in the environment imports this package for the plugin.
    if name in _MODULES:
        return getattr(importlib.import_module(f"opkit.testing.{_MODULES[name]}"), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
