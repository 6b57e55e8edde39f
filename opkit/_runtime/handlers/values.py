"""Define the public types of handler arguments, such as `opkit.Memo` and `opkit.Stopping`."""

import dataclasses
import threading
from collections.abc import Callable, Collection, Mapping
from typing import Any, Protocol, overload

from opkit._core.api.body import Body
from opkit._core.api.watch import Watch
from opkit._core.api.yaml_dumps import DumpableDict
from opkit._crd.library_objects import KubernetesModel
from opkit._crd.objects import Object


class Memo(DumpableDict):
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


class TaskTrigger(Protocol):
    """
    Queue a reconcile from an `@opkit.task`, as `Operator.trigger` does, and return whether it was queued.

    ```python
    @opkit.task()
    def remind(stopping, trigger: opkit.TaskTrigger):
        while not stopping.wait(3600):
            trigger("widgets.v1.example.com", "hourly", "default")
    ```
    """

    def __call__(
        self,
        resource: str | Collection[str] | type,
        name: str,
        namespace: str | None = None,
        after: float = 0,
        controller: str | None = None,
    ) -> bool: ...


class Secondary(Protocol):
    """
    Read the handled object's secondary objects from the cache: those that it owns, refers to or is mapped to.

    Without `name`, return a list of copies. With `name`, return one copy or `None`; `namespace` is needed only if that
    name occurs in several namespaces. A name that the handled object refers to in its own namespace always means that
    one. Given an `opkit.Object` subclass or a model class such as `V1Pod`, return instances of it. The result includes
    the operator's own writes. Raises `NotSynced` until the resource is listed.

    A reconcile handler also finds its restored, orphaned and retained children, and by name the released ones.

    If the controller owns the kind, or `"*"`, a read by name raises `PermanentError` rather than return an object of
    another namespace that is no child. Pass `namespace` or `source` to say which object you need.

    `source` limits the result to the objects of one `@opkit.references` or `@opkit.secondary` function.

    ```python
    @opkit.reconcile("widgets.v1.example.com", owns=["jobs"])
    def reconcile(name, secondary: opkit.Secondary, patch):
        patch.status["jobs"] = len(secondary("jobs"))
        patch.status["migrated"] = opkit.is_ready(secondary("jobs", f"{name}-migration"))
    ```
    """

    @overload
    def __call__[Typed: Object | KubernetesModel](
        self, resource: type[Typed], *, source: Callable[..., Any] | None = None
    ) -> list[Typed]: ...

    @overload
    def __call__(
        self, resource: str | tuple[str, ...] | Watch, *, source: Callable[..., Any] | None = None
    ) -> list[Body]: ...

    @overload
    def __call__[Typed: Object | KubernetesModel](
        self,
        resource: type[Typed],
        name: str | None,
        namespace: str | None = None,
        *,
        source: Callable[..., Any] | None = None,
    ) -> Typed | None: ...

    @overload
    def __call__(
        self,
        resource: str | tuple[str, ...] | Watch,
        name: str | None,
        namespace: str | None = None,
        *,
        source: Callable[..., Any] | None = None,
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
        related: Mapping[str, Any] | Object | KubernetesModel | None = None,
        about: Mapping[str, Any] | Object | KubernetesModel | None = None,
    ) -> None: ...
