"""Warn when the handler of a namespaced object lists all namespaces without asking for them."""

from __future__ import annotations

import logging
import weakref

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource

logger = logging.getLogger("opkit.objects")

# By connection, which the reconciles, polls and webhooks of one operator share.
_warned = weakref.WeakKeyDictionary[ClusterApi, set[tuple[str, str]]]()


def warn_of_all_namespaces(server: ClusterApi, manager: str, resource: Resource, namespace: str) -> None:
    """Log the warning once for each resource and controller. `manager` is the controller's field manager."""
    warned = _warned.setdefault(server, set())
    if (manager, resource.kind_name) not in warned:
        warned.add((manager, resource.kind_name))
        logger.warning(
            "cluster.list() without a namespace returns the %s of all namespaces, not only those in %s. Pass "
            "namespace=namespace for the handled object's namespace, or all_namespaces=True if you mean all.",
            resource.kind_name,
            namespace,
        )
