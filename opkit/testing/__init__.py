"""Test unmodified handlers in virtual time, against a simulated API server."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from opkit.testing import _developer  # noqa: F401  # reads the environment before any test changes it

if TYPE_CHECKING:
    from opkit.testing._conformance.backlogs import BacklogConformance
    from opkit.testing._conformance.queues import QueueConformance
    from opkit.testing._embedded import EmbeddedCluster
    from opkit.testing._failures import NotSettled, WebhookFailed
    from opkit.testing._injector import FakeEventInjector
    from opkit.testing._kube import KubeServer
    from opkit.testing._replicas.group import Overlap, ReplicaGroup, Town
    from opkit.testing._replicas.random_faults import disturb

__all__ = [
    "BacklogConformance",
    "EmbeddedCluster",
    "FakeEventInjector",
    "KubeServer",
    "NotSettled",
    "Overlap",
    "QueueConformance",
    "ReplicaGroup",
    "Town",
    "WebhookFailed",
    "disturb",
]

_MODULES = {
    "BacklogConformance": "_conformance.backlogs",
    "EmbeddedCluster": "_embedded",
    "FakeEventInjector": "_injector",
    "KubeServer": "_kube",
    "NotSettled": "_failures",
    "Overlap": "_replicas.group",
    "QueueConformance": "_conformance.queues",
    "ReplicaGroup": "_replicas.group",
    "Town": "_replicas.group",
    "WebhookFailed": "_failures",
    "disturb": "_replicas.random_faults",
}


def __getattr__(name: str) -> Any:
    # Import lazily: every pytest session in the environment imports this package for the plugin.
    if name in _MODULES:
        return getattr(importlib.import_module(f"opkit.testing.{_MODULES[name]}"), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
