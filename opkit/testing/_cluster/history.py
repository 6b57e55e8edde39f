"""Record a test's calls to its `FakeEventInjector` as steps, which the checks replay. Injected faults are left out."""

import dataclasses
import functools
from collections.abc import Callable, Collection, Mapping
from typing import Any, cast

from opkit._apiserver.store import ClusterStore
from opkit._crd.library_objects import is_library_object
from opkit._crd.objects import Object, body_of
from opkit.testing._cluster.references import Handle
from opkit.testing._cluster.state import UID


@dataclasses.dataclass(frozen=True, slots=True)
class Step:
    """Store one call that a test made to its `FakeEventInjector`, such as `add` or `modify`, for replay."""

    method: str
    args: tuple[Any, ...]
    options: Mapping[str, Any]
    owners: Mapping[str, Handle] = dataclasses.field(default_factory=dict)
    """The objects whose UIDs are in the call's arguments, by UID. A replay looks up their new UIDs."""

    def __str__(self) -> str:
        words = [*map(str, self.args), *(f"{name}={value}" for name, value in self.options.items())]
        return f"{self.method}({', '.join(words)})"


class History:
    """Record a test's calls to its `FakeEventInjector` in order, without the calls that those make internally."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self._depth = 0

    def call[R](
        self,
        method: str,
        function: Callable[..., R],
        args: tuple[Any, ...],
        options: Mapping[str, Any],
        store: ClusterStore,
    ) -> R:
        """Call an injector method, and record it for replay unless it fails or another such method has called it."""
        step = None
        if not self._depth:
            arguments, keywords = copied((tuple(map(by_name, args)), dict(options)), {})
            step = Step(method, arguments, keywords, _owners(store, UID.findall(repr((arguments, keywords)))))
        self._depth += 1
        try:
            result = function()
        finally:
            self._depth -= 1
        if step is not None:
            self.steps.append(step)
        return result


def recorded[M: Callable[..., Any]](method: M) -> M:
    """Decorate a `FakeEventInjector` method so that `check_converges` can replay its calls."""

    @functools.wraps(method)
    def call(self: Any, *args: Any, **options: Any) -> Any:
        return self._perform(method.__name__, lambda: method(self, *args, **options), args, options)

    return cast(M, call)


def _owners(store: ClusterStore, uids: Collection[str]) -> dict[str, Handle]:
    return {
        record.uid: Handle(kind.preferred.resource(), record.name, record.namespace or None, record.uid)
        for kind, record in (store.all_records() if uids else ())
        if record.uid in uids
    }


def copied(value: Any, uids: Mapping[str, str]) -> Any:
    """Deep-copy an argument, because the test may modify it later, and replace these UIDs in it."""
    if isinstance(value, Object) or is_library_object(value):
        value = body_of(value)
    if isinstance(value, dict):
        return {key: copied(item, uids) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        items = [copied(item, uids) for item in value]
        return items if isinstance(value, list) else tuple(items)
    return UID.sub(lambda match: uids.get(match[0], match[0]), value) if uids and type(value) is str else value


def by_name(value: Any) -> Any:
    """Replace a handle by (resource, name, namespace), because the object has another UID in a replay."""
    return (value.resource, value.name, value.namespace) if isinstance(value, Handle) else value
