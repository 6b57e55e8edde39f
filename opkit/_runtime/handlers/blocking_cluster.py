"""Implement the `cluster` argument of synchronous handlers."""

import asyncio
import builtins
import datetime
from collections.abc import Coroutine, Iterable, Mapping, Sequence
from typing import Any, Literal, cast, overload

from opkit._core.api.body import Body
from opkit._core.api.children import CreateOnly, Recreated, Retained
from opkit._core.api.protocol import PatchType, Propagation
from opkit._core.api.selector import AnyLabelSelector
from opkit._crd.library_objects import KubernetesModel
from opkit._crd.objects import Object, ResourceClass
from opkit._redaction.frames import hides_variables
from opkit._runtime.children.rules.manifests import as_list
from opkit._runtime.handlers.cluster import LOG_LIMIT, AnyBody, AnyResource, Cluster, Manifest, ResourceName
from opkit._runtime.handlers.copying import share_with_copies
from opkit._runtime.handlers.invoker import in_loop_thread, wait_for


class BlockingCluster:
    """
    Access the Kubernetes API from a synchronous handler. The methods are those of `Cluster`, but they block.

    Blocking in the event loop's thread would deadlock. In that thread, the methods return coroutines if the handler has
    returned one, as a decorated async function does, and raise `RuntimeError` otherwise.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(name: str, cluster: opkit.BlockingCluster, patch: opkit.Patch):
        deployment = cluster.get("deployments", name)
        patch.status["ready"] = deployment.status.get("readyReplicas", 0)
    ```
    """

    __deepcopy__ = share_with_copies

    def __init__(self, access: Cluster, loop: asyncio.AbstractEventLoop) -> None:
        self._access = access
        self._loop = loop

    def _wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        if in_loop_thread(self._loop):
            if self._access._calls.may_await:
                return cast(T, coroutine)
            # Avoid a misleading "never awaited" warning.
            coroutine.close()
            raise RuntimeError(
                "a synchronous handler's `cluster` can't be used in the event loop; make the handler async"
            )
        return wait_for(coroutine, self._loop)

    @overload
    def get[Typed: Object | KubernetesModel](
        self,
        resource: type[Typed],
        name: str,
        namespace: str | None = None,
        *,
        missing_ok: Literal[False] = False,
        subresource: None = None,
    ) -> Typed: ...

    @overload
    def get[Typed: Object | KubernetesModel](
        self,
        resource: type[Typed],
        name: str,
        namespace: str | None = None,
        *,
        missing_ok: bool,
        subresource: None = None,
    ) -> Typed | None: ...

    @overload
    def get(
        self,
        resource: ResourceName,
        name: str,
        namespace: str | None = None,
        *,
        missing_ok: Literal[False] = False,
        subresource: str | None = None,
    ) -> Body: ...

    @overload
    def get(
        self,
        resource: ResourceName,
        name: str,
        namespace: str | None = None,
        *,
        missing_ok: bool,
        subresource: str | None = None,
    ) -> Body | None: ...

    @overload
    def get(
        self,
        resource: ResourceClass,
        name: str,
        namespace: str | None = None,
        *,
        missing_ok: Literal[False] = False,
        subresource: str,
    ) -> Body: ...

    @overload
    def get(
        self, resource: ResourceClass, name: str, namespace: str | None = None, *, missing_ok: bool, subresource: str
    ) -> Body | None: ...

    @hides_variables
    def get(
        self,
        resource: Any,
        name: str,
        namespace: str | None = None,
        *,
        missing_ok: bool = False,
        subresource: str | None = None,
    ) -> Any:
        return self._wait(self._access.get(resource, name, namespace, missing_ok=missing_ok, subresource=subresource))

    def logs(
        self,
        name: str,
        namespace: str | None = None,
        *,
        container: str | None = None,
        tail_lines: int | None = None,
        since_seconds: int | None = None,
        previous: bool = False,
        timestamps: bool = False,
        limit_bytes: int = LOG_LIMIT,
    ) -> str:
        return self._wait(
            self._access.logs(
                name,
                namespace,
                container=container,
                tail_lines=tail_lines,
                since_seconds=since_seconds,
                previous=previous,
                timestamps=timestamps,
                limit_bytes=limit_bytes,
            )
        )

    @overload
    def list[Typed: Object | KubernetesModel](
        self,
        resource: type[Typed],
        namespace: str | None = None,
        label_selector: AnyLabelSelector | None = None,
        field_selector: str | Mapping[str, str] | None = None,
        *,
        all_namespaces: bool | None = None,
    ) -> builtins.list[Typed]: ...

    @overload
    def list(
        self,
        resource: ResourceName,
        namespace: str | None = None,
        label_selector: AnyLabelSelector | None = None,
        field_selector: str | Mapping[str, str] | None = None,
        *,
        all_namespaces: bool | None = None,
    ) -> builtins.list[Body]: ...

    @hides_variables
    def list(
        self,
        resource: Any,
        namespace: str | None = None,
        label_selector: AnyLabelSelector | None = None,
        field_selector: str | Mapping[str, str] | None = None,
        *,
        all_namespaces: bool | None = None,
    ) -> builtins.list[Any]:
        listing = self._access.list(resource, namespace, label_selector, field_selector, all_namespaces=all_namespaces)
        found: builtins.list[Any] = self._wait(listing)
        return found

    @hides_variables
    def create(
        self,
        body: Manifest,
        owner: AnyBody | None = None,
        *,
        subresource: str | None = None,
        resource: AnyResource | None = None,
    ) -> Body:
        return self._wait(self._access.create(body, owner, subresource=subresource, resource=resource))

    @overload
    def sync(
        self,
        children: Iterable[Manifest | CreateOnly | Recreated | Retained],
        *,
        group: str | None = None,
        adopt: bool | None = None,
    ) -> builtins.list[Body]: ...

    @overload
    def sync(
        self,
        children: Iterable[Manifest | CreateOnly | Recreated | Retained | None] | Sequence[object],
        *,
        group: str | None = None,
        adopt: bool | None = None,
    ) -> builtins.list[Body | Any]: ...

    @hides_variables
    def sync(
        self,
        children: Iterable[Any],
        *,
        group: str | None = None,
        adopt: bool | None = None,
    ) -> builtins.list[Any]:
        # A generator must run in this thread, because it may call `cluster` too.
        stored: builtins.list[Any] = self._wait(self._access.sync(as_list(children), group=group, adopt=adopt))
        return stored

    @hides_variables
    def apply(
        self,
        body: Manifest,
        owner: AnyBody | None = None,
        force: bool = False,
        manager: str | None = None,
        *,
        adopt: bool | None = None,
    ) -> Body:
        return self._wait(self._access.apply(body, owner, force, manager, adopt=adopt))

    @hides_variables
    def patch(
        self,
        resource: AnyResource,
        name: str,
        namespace: str | None,
        patch: Any,
        type: PatchType = "merge",
        *,
        subresource: str | None = None,
    ) -> Body:
        return self._wait(self._access.patch(resource, name, namespace, patch, type, subresource=subresource))

    @hides_variables
    def patch_status(
        self, resource: AnyResource, name: str, namespace: str | None, patch: Any, type: PatchType = "merge"
    ) -> Body:
        return self._wait(self._access.patch_status(resource, name, namespace, patch, type))

    @hides_variables
    def replace(self, body: Manifest) -> Body:
        return self._wait(self._access.replace(body))

    def delete(
        self,
        resource: AnyResource,
        name: str,
        namespace: str | None = None,
        uid: str | None = None,
        propagation: Propagation = "background",
        *,
        missing_ok: bool = False,
        grace_period: float | datetime.timedelta | None = None,
        resource_version: str | None = None,
    ) -> None:
        return self._wait(
            self._access.delete(
                resource,
                name,
                namespace,
                uid,
                propagation,
                missing_ok=missing_ok,
                grace_period=grace_period,
                resource_version=resource_version,
            )
        )

    def attach_finalizer(self, name: str) -> None:
        return self._wait(self._access.attach_finalizer(name))

    def detach_finalizer(self, name: str) -> None:
        return self._wait(self._access.detach_finalizer(name))
