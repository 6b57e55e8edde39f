"""Define the public types of handler arguments, such as `opkit.Patch`, `opkit.Memo` and `opkit.Stopping`."""

from __future__ import annotations

import dataclasses
import threading
import types
from collections.abc import Container, Mapping, Sequence
from typing import Any, Protocol, TypeVar, overload

from opkit._core.api.body import Body, clone, map_at
from opkit._core.api.intents import is_set, stored_intent
from opkit._core.api.placeholder import dump_as_dict
from opkit._core.api.watch import Watch
from opkit._crd.objects import Object, is_model
from opkit._runtime.writer.own_writes import OwnWrite, as_known

Typed = TypeVar("Typed", bound=Object)


class Memo(dict[str, Any]):
    """
    Keep your own values in memory between reconciles. A memo is a dict whose keys are also attributes.

    Each object has its own memo, which starts as a shallow copy of the memo that startup handlers filled.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(memo: opkit.Memo):
        memo.runs = memo.get("runs", 0) + 1
    ```
    """

    def __getattr__(self, name: str) -> Any:
        try:
            return self[name]
        except KeyError as error:
            raise AttributeError(name) from error

    def __setattr__(self, name: str, value: Any) -> None:
        self[name] = value

    def __delattr__(self, name: str) -> None:
        try:
            del self[name]
        except KeyError as error:
            raise AttributeError(name) from error


class PatchMeta(dict[str, Any]):
    """
    Represent the metadata of a patch: a dict with kopf's `labels` and `annotations`, which are added on first write.
    """

    @property
    def labels(self) -> dict[str, str | None]:
        return map_at(self, "labels")

    @labels.setter
    def labels(self, value: dict[str, str | None]) -> None:
        self["labels"] = value

    @property
    def annotations(self) -> dict[str, str | None]:
        return map_at(self, "annotations")

    @annotations.setter
    def annotations(self, value: dict[str, str | None]) -> None:
        self["annotations"] = value


class Patch(dict[str, Any]):
    """
    Collect changes to the handled object, which opkit sends as a merge patch after the handler returns.

    `patch.spec`, `patch.status` and `patch.metadata` (also `patch.meta`) are created on first access. You can assign a
    model to `spec` or `status`: only its differences from the object are written, and fields that the model does not
    declare are kept. `patch.metadata.labels` and `patch.metadata.annotations` work as in kopf. The value `None` removes
    a key.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(patch: opkit.Patch):
        patch.status["phase"] = "Ready"
        patch.metadata.labels["obsolete"] = None
    ```
    """

    def __init__(self, *args: Any, stored: Mapping[str, Any] = types.MappingProxyType({}), **kwargs: Any) -> None:
        """Create a patch from the same arguments as a dict. `stored` is the current body of the object to patch."""
        super().__init__(*args, **kwargs)
        self._stored = stored
        self._own_writes: Sequence[OwnWrite] = ()
        self._external_fields: Container[str] = ()
        self._models: dict[str, tuple[Any, dict[str, Any], dict[str, Any]]] = {}
        """
        For `spec` and `status`: the model assigned to it, the model's changes at that time, and its dict in the patch.
        """

    @property
    def spec(self) -> dict[str, Any]:
        return self._branch("spec")

    @spec.setter
    def spec(self, value: Any) -> None:
        self._assign("spec", value)

    @property
    def status(self) -> dict[str, Any]:
        return self._branch("status")

    @status.setter
    def status(self, value: Any) -> None:
        self._assign("status", value)

    def clear(self) -> None:
        super().clear()
        self._models.clear()

    def setdefault(self, key: str, default: Any = None) -> Any:
        found = super().setdefault(key, default)
        # Converting it later would detach the dict that the caller holds.
        return self.metadata if key == "metadata" and isinstance(found, dict) else found

    def _branch(self, part: str) -> dict[str, Any]:
        if part not in self:
            # A model without changes has a dict that is not in the patch yet.
            _, changed, unused = self._models.get(part, (None, None, {}))
            self[part] = {} if changed or unused else unused
        branch: dict[str, Any] = self[part]
        return branch

    def _assign(self, part: str, value: Any) -> None:
        """
        Set the patch's spec or status to a dict, or to the fields in which a model differs from the stored object.
        """
        self._models.pop(part, None)
        if isinstance(value, dict):
            self[part] = value
            return
        if not is_model(type(value)):
            raise TypeError(f"patch.{part} takes a dict or a model, not {value!r}")
        self.pop(part, None)
        changed = self._changes(part, value)
        branch = clone(changed)
        self._models[part] = (value, changed, branch)
        if changed:
            self[part] = branch

    def _changes(self, part: str, model: Any) -> dict[str, Any]:
        # Imported late, because they load pydantic.
        from opkit._crd.assignments import changes_after_writes
        from opkit._crd.changes import changes

        if part != "status":
            # The server fills in the defaults of a spec, except those that are meant to stay absent.
            return changes(self._stored.get(part), model, defaults=False)
        if self._own_writes:
            written = as_known(dict(self._stored), self._own_writes).get(part)
            found = changes_after_writes(self._stored.get(part), written, model)
        else:
            found = changes(self._stored.get(part), model)
        return {key: value for key, value in found.items() if self._may_change(key, value, model)}

    def _may_change(self, field: str, value: Any, model: Any) -> bool:
        """Return whether a model may change a status field. A default must not replace an external resource's ID."""
        if field not in self._external_fields and stored_intent(self._stored, field) is None:
            return True
        import pydantic

        from opkit._crd.models import given

        if not isinstance(model, pydantic.BaseModel):  # other models don't record which fields were set
            return bool(value)
        # A handler can't mean to clear a value that it has not received.
        return field in given(type(model), model) and (
            bool(value) or is_set((self._stored.get("status") or {}).get(field))
        )

    def _follow_models(self) -> None:
        """
        Add to the patch any edits made to a model after it was assigned to `patch.spec` or `patch.status`.

        A spec or status that has since been replaced or removed is skipped.
        """
        for part, (model, before, branch) in self._models.items():
            if self.get(part, None if before or branch else branch) is branch:
                _merge_edits(branch, before, self._changes(part, model))
                if branch:
                    self[part] = branch

    @property
    def metadata(self) -> PatchMeta:
        branch = self.get("metadata")
        if not isinstance(branch, PatchMeta):
            dump_as_dict(PatchMeta)
            branch = self["metadata"] = PatchMeta(branch or {})
        return branch

    meta = metadata


def _merge_edits(patch: dict[str, Any], before: dict[str, Any], after: dict[str, Any]) -> None:
    """
    Copy into `patch` the differences between `before` and `after`, except for keys that the handler set in `patch`
    directly.
    """
    for key in {**before, **after}:
        current, old, new = (one.get(key, ...) for one in (patch, before, after))
        if current == old and new is ...:
            del patch[key]
        elif current == old:
            patch[key] = new
        elif isinstance(current, dict) and isinstance(new, dict):
            _merge_edits(current, old if isinstance(old, dict) else {}, new)


@dataclasses.dataclass(frozen=True, slots=True)
class UserInfo:
    """
    Identify who sent the request that an admission webhook is called for.

    ```python
    @opkit.validate("widgets.v1.example.com", operations=["delete"])
    def only_admins(user: opkit.UserInfo):
        if "widget-admins" not in user.groups:
            raise opkit.Denied(f"{user.username} is not in the group widget-admins")
    ```
    """

    username: str
    uid: str = ""
    groups: tuple[str, ...] = ()
    extra: Mapping[str, list[str]] = dataclasses.field(default_factory=dict)


class Stopping:
    """
    Signal that a handler should end early, because of a shutdown, a timeout or lost leadership.

    Synchronous handlers run in threads, which can't be cancelled. Check this flag, or wait on it instead of sleeping.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(stopping: opkit.Stopping):
        if stopping.wait(10):
            raise opkit.TemporaryError("interrupted")
    ```
    """

    __slots__ = ("_is_set", "_waiting")

    def __init__(self) -> None:
        self._is_set = False
        self._waiting: list[threading.Event] = []  # created on demand, because few handlers wait

    def __bool__(self) -> bool:
        return self._is_set

    def is_set(self) -> bool:
        """Return whether the handler should end early, because of a shutdown, a timeout or lost leadership."""
        return self._is_set

    def wait(self, timeout: float | None = None) -> bool:
        """
        Block until the handler is asked to stop or `timeout` seconds pass, and return whether it was asked. Not for
        async code.
        """
        event = threading.Event()
        self._waiting.append(event)
        try:
            # Another thread may have set the flag before the event was appended.
            return self._is_set or event.wait(timeout)
        finally:
            self._waiting.remove(event)

    def set(self) -> None:
        """Ask the handler to stop. opkit calls this; a unit test of a handler can call it too."""
        self._is_set = True
        for event in list(self._waiting):
            event.set()


class Requeue(Protocol):
    """
    Queue another reconcile in `after` seconds, and return whether it was queued.

    The reconcile is for the handled object, or for the object of the same resource that has `name`. `namespace`
    defaults to that of the handled object.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(spec, requeue: opkit.Requeue):
        requeue(after=5, name=spec["peer"])
    ```
    """

    def __call__(self, after: float = 0, name: str | None = None, namespace: str | None = None) -> bool: ...


class Secondary(Protocol):
    """
    Read the handled object's secondary objects from the cache: those that it owns, refers to or is mapped to.

    Without `name`, return a list of copies. With `name`, return one copy or `None`; `namespace` is needed only if that
    name occurs in several namespaces other than the handled object's. Given an `opkit.Object` subclass, return
    instances of it. The result includes the operator's own writes. Raises `NotSynced` until the resource is listed.

    ```python
    @opkit.reconcile("widgets.v1.example.com", owns=["jobs"])
    def reconcile(name, secondary: opkit.Secondary, patch):
        patch.status["jobs"] = len(secondary("jobs"))
        patch.status["migrated"] = opkit.is_ready(secondary("jobs", f"{name}-migration"))
    ```
    """

    @overload
    def __call__(self, resource: type[Typed]) -> list[Typed]: ...

    @overload
    def __call__(self, resource: str | tuple[str, ...] | Watch) -> list[Body]: ...

    @overload
    def __call__(self, resource: type[Typed], name: str | None, namespace: str | None = None) -> Typed | None: ...

    @overload
    def __call__(
        self, resource: str | tuple[str, ...] | Watch, name: str | None, namespace: str | None = None
    ) -> Body | None: ...


class Event(Protocol):
    """
    Post a Kubernetes Event about the handled object, or `about` another one, without waiting for the API server.

    `type` is `Normal` or `Warning`. `action` is what was done or tried, by default the name of the handler. `reason`
    and `action` are by convention one word in CamelCase; they are truncated to 128 bytes, and the message to 1024.
    `related` is a second object that is involved. Objects are typed instances, or bodies with a kind and a name. Raises
    `ValueError` for another type, an empty reason or action, or an object without a kind or a name.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(spec, event: opkit.Event):
        if spec.get("replicas") == 0:
            event("ScaledToZero", "No replicas are requested", type="Warning")
    ```
    """

    def __call__(
        self,
        reason: str,
        message: str,
        type: str = "Normal",
        *,
        action: str | None = None,
        related: Mapping[str, Any] | Object | None = None,
        about: Mapping[str, Any] | Object | None = None,
    ) -> None: ...
