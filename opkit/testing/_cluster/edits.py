"""
Let a test read and modify the simulated cluster as another client would.

Writes are validated and admitted as by the API server. The operator sees them when the test next calls `drain`,
`advance` or `settle`.
"""

import contextlib
import dataclasses
import datetime
import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, cast, get_args, overload

from opkit._apiserver.faults import FaultPlan, RequestFailure
from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.webhooks.exchange import ADMIN, Exchange
from opkit._apiserver.writes import payloads
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._core.api.body import Body, Raw, clone, metadata, serialize
from opkit._core.api.protocol import Propagation
from opkit._core.api.resource import Resource
from opkit._crd.library_objects import KubernetesModel, LibraryObject, is_library_object, is_typed_model
from opkit._crd.objects import Object, as_json, read_object
from opkit._registry.plan.plan import Plan
from opkit.errors import ApiError, NotFound
from opkit.testing._cluster import statuses
from opkit.testing._cluster.history import recorded
from opkit.testing._cluster.manifests import Manifests, apply_patch, read_manifests
from opkit.testing._cluster.recorder import Recorder
from opkit.testing._cluster.references import Handle, NameResolver, Reference, ResourceName, Target
from opkit.testing._cluster.state import EVENT_KINDS
from opkit.testing._crds.guesses import PlaceholderCrds
from opkit.testing._requests.hooks import Hooks

# The names and references for which a read returns a dict.
_DictName = str | Sequence[str] | Resource | type[Object]
_DictReference = Handle | tuple[type[Object], str] | tuple[type[Object], str, str]

# A separate field manager, so that the test's fields conflict with the operator's as they would in a cluster.
_OTHER_CLIENT = Options(manager="someone-else")


class ClusterEdits:
    """Read and modify a test's simulated cluster as a client other than the operator, such as kubectl."""

    def __init__(self, store: ClusterStore, plan: Plan, recorder: Recorder) -> None:
        self.store = store
        self._plan = plan
        self._hooks = Hooks()
        self._faults = FaultPlan()
        self._recorder = recorder
        self._guesses = PlaceholderCrds(store, plan)
        self._names = NameResolver(store, plan, self._guesses)
        self._applied: dict[str, Raw] = {}
        """The manifest that `apply` has last stored, by UID. An annotation, as in kubectl, would change the objects."""
        self._user = ADMIN
        self._bypasses_webhooks = False

    @recorded
    def _act_as(self, user: Raw, bypasses_webhooks: bool) -> None:
        self._user, self._bypasses_webhooks = user, bypasses_webhooks

    def _request[T](self, request: Callable[[], T]) -> T:
        """Run one of the test's requests on the store, with the webhooks that it needs."""
        dispatcher = self.store.webhooks.dispatcher
        if dispatcher.transport is None:
            return request()
        exchange = Exchange(dispatcher, request, self._user, is_bypassing=self._bypasses_webhooks)
        if not exchange.attempt():
            self._finish(exchange)
        return exchange.result()

    def _finish(self, exchange: Exchange[Any]) -> None:
        """Run the operator until a request that waits for its webhooks has ended."""
        raise NotImplementedError

    def _wall(self) -> datetime.datetime:
        raise NotImplementedError

    def _on_crd_replaced(self) -> None:
        """Make the operator use a CRD that the test has put in the place of a guessed one."""
        raise NotImplementedError

    @contextlib.contextmanager
    def _following_crds(self) -> Iterator[None]:
        before = len(self._guesses.successors)
        try:
            yield
        finally:
            if len(self._guesses.successors) != before:
                self._on_crd_replaced()

    def _create(self, endpoint: Endpoint, raw: Raw, namespace: str | None) -> Record:
        with self._following_crds():
            return self._request(functools.partial(self.store.create, endpoint, raw, namespace, _OTHER_CLIENT))

    def _patch(self, target: Target, patch: Raw, options: Options) -> None:
        endpoint = self.store.endpoint_for(target.resource)
        self._request(lambda: self.store.patch(endpoint, target.name, target.namespace, patch, "merge", options))

    @recorded
    def add(
        self,
        resource: ResourceName | Mapping[str, Any] | LibraryObject | Object,
        name: str | None = None,
        namespace: str = "default",
        *,
        labels: Mapping[str, str] | None = None,
        annotations: Mapping[str, str] | None = None,
        finalizers: Sequence[str] | None = None,
        **body: Any,
    ) -> Handle:
        """
        Create an object and return a handle to it. A missing namespace is created too.

        `body` holds the top-level fields, such as `spec`, `data` and `status`. In place of a resource and a name,
        a whole manifest can be passed, as a dict, an `opkit.Object` or a model of the `kubernetes` client.
        """
        if isinstance(resource, Mapping | Object) or is_library_object(resource):
            (manifest,) = read_manifests([cast(Manifests, resource)])
            resource = self._names.endpoint_for(manifest).resource()
            name = name or manifest["metadata"]["name"]
            namespace = manifest["metadata"].pop("namespace", None) or namespace
            if resource.kind_key == crds.KEY:
                manifest.pop("status", None)  # generators write an empty one
            body = {**manifest, **body}
        if name is None:
            raise TypeError('add() needs the name of the object, as in add("webapps", "shop")')
        found = self._names.resource(cast(ResourceName, resource))
        place = namespace if found.namespaced else None
        if place is not None:
            self._ensure_namespace(place)
        meta = {**as_json(body.pop("metadata", None) or {}), "name": name}
        given = {"labels": labels, "annotations": annotations, "finalizers": finalizers}
        meta.update({key: value for key, value in given.items() if value is not None})
        raw = as_received({"apiVersion": found.api_version, "kind": found.kind, "metadata": meta, **body})
        endpoint = self.store.endpoint_for(found)
        record = self._create(endpoint, raw, place)
        handle = Handle(found, name, place, record.uid)
        self._recorder.note("added", handle)
        # The API server drops the status of a new object, so it needs a second write.
        if body.get("status") and "status" in found.subresources:
            try:
                self.modify_status(handle, body["status"])
            except ApiError:
                if self.store.webhooks.admission:  # a denied call stores nothing
                    self.store.discard(endpoint, name, place)
                raise
        return handle

    @recorded
    def apply(self, *paths: Manifests) -> None:
        """
        Create or update the objects in these files, directories, manifests and lists: CRDs, namespaces, then the rest.

        As with `kubectl apply`, an update removes the fields that only the previous call had, and keeps those of other
        clients. A CRD is replaced as a whole. If it was guessed, the operator is restarted if it has run.
        """
        for raw in read_manifests(paths):
            endpoint = self._names.endpoint_for(raw)
            namespace = (metadata(raw).get("namespace") or "default") if endpoint.kind.namespaced else None
            if namespace is not None:
                self._ensure_namespace(namespace)
            name, manifest = raw["metadata"]["name"], clone(raw)
            existing = self.store.find(endpoint, name, namespace)
            is_crd = crds.is_crd(endpoint.kind)
            if existing is None or (is_crd and self._guesses.is_placeholder(name)):
                self._applied[self._create(endpoint, raw, namespace).uid] = manifest
                self._recorder.note("added", f"{raw.get('kind')} {name}")
                continue
            if is_crd:
                raw["metadata"]["resourceVersion"] = str(existing.version)
                self._request(functools.partial(self.store.replace, endpoint, name, None, raw, _OTHER_CLIENT))
            else:
                patch, type = apply_patch(endpoint, self._applied.get(existing.uid, {}), raw)
                self._request(
                    functools.partial(self.store.patch, endpoint, name, namespace, patch, type, _OTHER_CLIENT)
                )
            self._applied[existing.uid] = manifest
            self._recorder.note("modified", f"{raw.get('kind')} {name}")

    def _ensure_namespace(self, name: str) -> None:
        namespaces = self.store.endpoint("", "v1", "namespaces")
        if self.store.find(namespaces, name) is None:
            self._create(namespaces, {"metadata": {"name": name}}, None)

    @recorded
    def modify(self, ref: Reference, merge_patch: Mapping[str, Any] | KubernetesModel) -> None:
        """Update an object with a JSON merge patch."""
        target = self._target(ref)
        shown = dict(merge_patch) if isinstance(merge_patch, Mapping) else as_json(merge_patch)
        self._recorder.note("modified", f"{describe(target)} {shown}")
        self._patch(target, as_received(merge_patch, nulls=True), _OTHER_CLIENT)

    @recorded
    def modify_status(self, ref: Reference, patch: Mapping[str, Any] | KubernetesModel) -> None:
        """Update an object's status with a JSON merge patch, given as the contents of `status`."""
        target = self._target(ref)
        given = as_received(patch, nulls=True)
        body = given if "status" in given and len(given) == 1 else {"status": given}
        options = _OTHER_CLIENT
        if "status" in target.resource.subresources:
            options = dataclasses.replace(_OTHER_CLIENT, subresource="status")
        self._recorder.note("status", f"{describe(target)} {body}")
        self._patch(target, clone(body), options)

    @recorded
    def make_ready(self, ref: Reference) -> None:
        """
        Write the status that Kubernetes gives an object once it is ready with its current spec.

        A Deployment, StatefulSet, DaemonSet or ReplicaSet finishes its rollout, a Job completes, a Pod runs, a
        PersistentVolumeClaim is bound, and a LoadBalancer Service or an Ingress gets an address. Other Services are
        ready already. Raises `ValueError` for other kinds, a failed Job or Pod, and a suspended Job.
        """
        self._write_status(ref, "ready", statuses.READY)

    @recorded
    def make_failed(self, ref: Reference) -> None:
        """
        Write the status of a Job that has reached its backoff limit, or of a Pod whose containers exited with code 1.

        Raises `ValueError` for other kinds, a Job or Pod that has succeeded, and a suspended Job.
        """
        self._write_status(ref, "failed", statuses.FAILED)

    def _write_status(self, ref: Reference, state: str, kinds: Mapping[tuple[str, str], statuses.StatusPatch]) -> None:
        target = self._target(ref)
        action = f"can't mark {describe(target)} as {state}"
        compute = kinds.get((target.resource.group, target.resource.kind))
        if compute is None:
            supported = ", ".join(kind for _, kind in kinds)
            raise ValueError(
                f"{action}: make_{state}() supports only the built-in kinds {supported}; use modify_status() for others"
            )
        endpoint = self.store.endpoint_for(target.resource)
        record = self.store.find(endpoint, target.name, target.namespace)
        if record is None:
            raise NotFound(f"{action}: it does not exist; if the operator creates it, call drain() first")
        try:
            patch = compute(endpoint.decode(record), f"{self._wall().astimezone(datetime.UTC):%Y-%m-%dT%H:%M:%SZ}")
        except statuses.Unreachable as problem:
            raise ValueError(f"{action}: {problem}") from None
        self._recorder.note("status", f"{describe(target)} {state}")
        if patch:
            self._patch(target, {"status": patch}, dataclasses.replace(_OTHER_CLIENT, subresource="status"))

    @recorded
    def delete(self, ref: Reference, propagation: Propagation = "background") -> None:
        """
        Delete an object as `kubectl delete` does. An object with finalizers only gets a deletion timestamp.

        Its children are deleted after it (`"background"`), before it (`"foreground"`), or kept (`"orphan"`).
        """
        if propagation not in get_args(Propagation):
            raise ValueError(f"propagation must be one of {', '.join(get_args(Propagation))}, not {propagation!r}")
        target = self._target(ref)
        self._recorder.note("deleted", describe(target))
        endpoint = self.store.endpoint_for(target.resource)
        options = DeleteOptions(uid=target.uid, propagation=propagation.capitalize())
        self._request(lambda: self.store.delete(endpoint, target.name, target.namespace, options))

    @recorded
    def set_log(self, pod: Reference, text: str | bytes, container: str | None = None, previous: bool = False) -> None:
        """
        Set the log that `cluster.logs` returns for a Pod's container. All its lines have the current time.

        `container` is required if the Pod has several. With `previous`, set the log from before its last restart.
        """
        target = self._target(pod)
        if target.resource.kind_key != ("", "pods"):
            raise ValueError(f"can't set the log of {describe(target)}: only Pods have logs")
        record = self.store.get(self.store.endpoint_for(target.resource), target.name, target.namespace)
        self.store.logs.set(record.body(), text.encode() if isinstance(text, str) else text, container, previous)
        self._recorder.note("log", describe(target))

    def fail(self, verb: str, resource: ResourceName = "*", subresource: str | None = None) -> RequestFailure:
        """
        Select the operator's API requests that are to fail.

        Call a method on the result to choose how they fail, such as `.once(status=409)`.
        """
        plural = resource if resource == "*" else self._names.resource(resource).plural
        self._recorder.note("fault", f"{verb} {plural}{f'/{subresource}' if subresource else ''}")
        if verb == "patch_status":
            subresource = subresource or "status"
        return self._faults.fail(verb, str(plural), subresource)

    @overload
    def get[Model: KubernetesModel](self, resource: type[Model], name: str, namespace: str = "default") -> Model: ...

    @overload
    def get[Model: KubernetesModel](  # type: ignore[overload-overlap]
        self, resource: tuple[type[Model], str] | tuple[type[Model], str, str]
    ) -> Model: ...

    @overload
    def get(
        self, resource: _DictName | _DictReference, name: str | None = None, namespace: str = "default"
    ) -> Body: ...

    def get(
        self, resource: ResourceName | Reference, name: str | None = None, namespace: str = "default"
    ) -> Body | Any:
        """
        Return an object from the simulated cluster, not from the operator's cache. Raises `NotFound`.

        The result is a dict, unless a model class of the `kubernetes` client names the resource.
        """
        named = resource[0] if isinstance(resource, tuple) and resource else resource
        return _as_named(named, self._get(self._named(resource, name, namespace)))

    def _get(self, target: Target) -> Body:
        endpoint = self.store.endpoint_for(target.resource)
        record = self.store.get(endpoint, target.name, target.namespace)
        return self._shown(Body.of(self._request(lambda: endpoint.decode(record))))

    def _shown(self, body: Body) -> Body:
        return self._hooks.on_read(f"body {body.get('kind')} {body.namespace}/{body.name}", body)

    @overload
    def list[Model: KubernetesModel](self, resource: type[Model], namespace: str | None = None) -> Sequence[Model]: ...

    @overload
    def list(self, resource: _DictName, namespace: str | None = None) -> Sequence[Body]: ...

    def list(self, resource: ResourceName, namespace: str | None = None) -> Sequence[Body | Any]:
        """Return the objects of a resource, in one namespace or in all, in the same form as `get`."""
        return [_as_named(resource, body) for body in self._list(self._names.resource(resource), namespace)]

    def _list(self, resource: Resource, namespace: str | None) -> Sequence[Body]:
        endpoint = self.store.endpoint_for(resource)
        selection = Selection(namespace)
        bodies = self._request(
            lambda: [Body.of(endpoint.decode(record)) for record in self.store.list(endpoint, selection).records]
        )
        if resource.kind_key in EVENT_KINDS:
            return self._hooks.on_read("events", bodies)
        return [self._shown(body) for body in bodies]

    def exists(self, resource: ResourceName | Reference, name: str | None = None, namespace: str = "default") -> bool:
        """Return whether an object exists. If it is given as the handle that `add` returned, its UID must match too."""
        target = self._named(resource, name, namespace)
        endpoint = self.store.endpoint_for(target.resource)
        record = self.store.find(endpoint, target.name, target.namespace)
        return record is not None and target.uid in (None, record.uid)

    def _named(self, resource: ResourceName | Reference, name: str | None, namespace: str) -> Target:
        if isinstance(resource, Handle):
            return self._names.target(resource)
        if name is None:
            assert not isinstance(resource, Resource)
            return self._names.target(resource)
        found = self._names.resource(cast(ResourceName, resource))
        return Target(found, name, namespace if found.namespaced else None)

    def _target(self, ref: Reference) -> Target:
        return self._names.target(ref)

    def _uid(self, ref: Reference | None) -> str | None:
        """
        Return the UID of the object that `ref` names.

        If no such object exists now, return the UID of the last reconciled object with that name.
        """
        if ref is None:
            return None
        target = self._target(ref)
        if target.uid is not None:
            return target.uid
        endpoint = self.store.endpoint_for(target.resource)
        record = self.store.find(endpoint, target.name, target.namespace)
        if record is not None:
            return str(record.uid)
        named = [c.uid for c in self._recorder.calls if (c.name, c.namespace) == (target.name, target.namespace)]
        return named[-1] if named else ""


def _as_named(resource: Any, body: Body) -> Any:
    """Return a body as the `kubernetes` model that named its resource, if one did."""
    return read_object(resource, body) if is_typed_model(resource) else body


def as_received(value: Any, *, nulls: bool = False) -> Any:
    """
    Round-trip a body through JSON, so that it looks as if the API server had received it over HTTP.

    Raises `TypeError`, or `ApiError` with status 400, if the body is not valid JSON data.
    """
    return payloads.decode(serialize(as_json(value, nulls=nulls)))


def describe(target: Target) -> str:
    return f"{target.resource.plural} {f'{target.namespace}/' if target.namespace else ''}{target.name}"
