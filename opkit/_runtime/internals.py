"""Give the endpoints and the test tools read access to a running operator, outside its public API."""

import os
from collections.abc import Collection, Sequence

from opkit._core.api.resource import ResourceSelector
from opkit._core.config.switches import Switches
from opkit._crd.objects import resource_args_of
lazy from opkit._core.counters import Counters
lazy from opkit._runtime.kopf.host import KopfHost
lazy from opkit._runtime.manager.manager import Manager
lazy from opkit._runtime.manager.served_resource import ServedResource
lazy from opkit._runtime.manager.tasks import LeaderTask
lazy from opkit._runtime.webhooks.host import WebhookHost
lazy from opkit._sharedqueue.queue_client import QueueClient

ResourceName = str | Collection[str] | type
"""A resource as decorators name it: a string such as `"deployments.apps"`, a tuple of its parts, or a typed class."""


class Internals(Switches):
    """Expose an operator's components. Read them in the event loop's thread, and don't modify them."""

    def __init__(self, counters: Counters) -> None:
        super().__init__()
        self.counters = counters
        self.manager: Manager | None = None
        """The manager that runs the operator's components, or `None` until `Operator.run` is called."""
        self.webhooks: WebhookHost | None = None
        """The host of the operator's admission and conversion webhooks, if it has any."""
        self.installation = os.environ.get("OPKIT_INSTALLATION") or None
        """The name from a generated Deployment, which tells operators named `opkit` apart."""
        self.is_outdated = False
        """Whether `opkit dev` has failed to start a newer version of the code."""

    @property
    def queue_client(self) -> QueueClient | None:
        runtime = self.manager.runtime if self.manager is not None else None
        return runtime.queue_client if runtime is not None else None

    @property
    def kopf(self) -> KopfHost | None:
        """Return the host of the operator's kopf handlers, if it has any and opkit's startup handlers have finished."""
        return self.manager.kopf if self.manager is not None else None

    def resources(self) -> list[ServedResource]:
        return list(self.manager.watches or ()) if self.manager is not None else []

    def polls(self, *, is_public: bool) -> dict[str, str]:
        """Return the state of each poll handler by name. With `is_public`, an unexpected exception has no text."""
        watches = self.manager.watches if self.manager is not None else None
        return {one.name: one.state(is_public=is_public) for one in watches.pollers()} if watches is not None else {}

    @property
    def tasks(self) -> Sequence[LeaderTask]:
        return self.manager.leading.tasks if self.manager is not None else ()

    def resource(self, resource: ResourceName) -> ServedResource | None:
        """Return the watched resource with this name. Raises `TypeError` if it is not a valid resource name."""
        selector = selector_of(resource)
        watches = self.manager.watches if self.manager is not None else None
        return watches.find(selector) if watches is not None else None


def selector_of(resource: ResourceName) -> ResourceSelector:
    """Parse a resource name, in any form that the decorators accept."""
    if isinstance(resource, type):
        return ResourceSelector.parse(*resource_args_of(resource))
    return ResourceSelector.parse(*((resource,) if isinstance(resource, str) else resource))
