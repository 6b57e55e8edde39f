"""
The `cluster` argument of handlers in threads.
"""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import Coroutine, Mapping
from typing import Any, TypeVar, cast, overload

from opkit._core.api.body import Body
from opkit._core.api.protocol import PatchType, Propagation
from opkit._runtime.handlers.cluster import AnyBody, AnyResource, Cluster, ResourceName, Typed
from opkit._runtime.handlers.threads import in_loop_thread, wait_for

T = TypeVar("T")


class BlockingCluster:
    """
    The API, for handlers in threads: the methods of `Cluster`, which wait for the answer.

    Waiting in the event loop's own thread would deadlock. There, the methods return coroutines if the handler has
    returned one, as a decorated async function does, and raise `RuntimeError` otherwise.
    """

    def __init__(self, access: Cluster, loop: asyncio.AbstractEventLoop) -> None:
        self._access = access
        self._loop = loop

    def _wait(self, coroutine: Coroutine[Any, Any, T]) -> T:
        if in_loop_thread(self._loop):
            if self._access._calls.may_await:
                return cast(T, coroutine)
            # Else Python would complain that it was never awaited, which is true and beside the point.
            coroutine.close()
            raise RuntimeError("this cluster object belongs to a handler in a thread; it can't be used in the loop")
        return wait_for(coroutine, self._loop)

    @overload
    def get(self, resource: type[Typed], name: str, namespace: str | None = None) -> Typed: ...

    @overload
    def get(self, resource: ResourceName, name: str, namespace: str | None = None) -> Body: ...

    def get(self, resource: Any, name: str, namespace: str | None = None) -> Any:
        return self._wait(self._access.get(resource, name, namespace))

    @overload
    def list(
        self,
        resource: type[Typed],
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
    ) -> builtins.list[Typed]: ...

    @overload
    def list(
        self,
        resource: ResourceName,
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
    ) -> builtins.list[Body]: ...

    def list(
        self,
        resource: Any,
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
    ) -> builtins.list[Any]:
        found: builtins.list[Any] = self._wait(self._access.list(resource, namespace, label_selector, field_selector))
        return found

    def create(self, body: Mapping[str, Any], owner: AnyBody | None = None) -> Body:
        return self._wait(self._access.create(body, owner))

    def apply(
        self,
        body: Mapping[str, Any],
        owner: AnyBody | None = None,
        force: bool = False,
        manager: str | None = None,
    ) -> Body:
        return self._wait(self._access.apply(body, owner, force, manager))

    def patch(
        self, resource: AnyResource, name: str, namespace: str | None, patch: Any, type: PatchType = "merge"
    ) -> Body:
        return self._wait(self._access.patch(resource, name, namespace, patch, type))

    def patch_status(
        self, resource: AnyResource, name: str, namespace: str | None, patch: Any, type: PatchType = "merge"
    ) -> Body:
        return self._wait(self._access.patch_status(resource, name, namespace, patch, type))

    def replace(self, body: Mapping[str, Any]) -> Body:
        return self._wait(self._access.replace(body))

    def delete(
        self,
        resource: AnyResource,
        name: str,
        namespace: str | None = None,
        uid: str | None = None,
        propagation: Propagation = "background",
    ) -> None:
        return self._wait(self._access.delete(resource, name, namespace, uid, propagation))

    def attach_finalizer(self, name: str) -> None:
        return self._wait(self._access.attach_finalizer(name))

    def detach_finalizer(self, name: str) -> None:
        return self._wait(self._access.detach_finalizer(name))
