"""Stand in for an absent field such as `status`, and add it to the object on the first write."""

import weakref
from typing import Any, Self

from opkit._core.api.yaml_dumps import DumpableDict

# All readers of one field get the same placeholder. It keeps its parent alive, so the parent's id is not reused.
_PENDING: weakref.WeakValueDictionary[tuple[int, str], Placeholder] = weakref.WeakValueDictionary()


class Placeholder(DumpableDict):
    """Act as an empty dict, and become a field of the parent when the first item is added."""

    _place: tuple[dict[str, Any], str] | None = None

    @classmethod
    def at(cls, parent: dict[str, Any], key: str) -> Self:
        """Return an empty dict that stands in for the absent `parent[key]` until it is written to."""
        found = _PENDING.get((id(parent), key))
        if not isinstance(found, cls) or found:
            found = _PENDING[id(parent), key] = cls()
            found._place = parent, key
        return found

    def __setitem__(self, key: str, value: Any) -> None:
        self.update({key: value})

    def __ior__(self, other: Any) -> Self:  # type: ignore[override,misc]  # `|` returns a plain dict
        self.update(other)
        return self

    def setdefault(self, key: str, default: Any = None) -> Any:
        if key not in self:
            self[key] = default
        return self[key]

    def update(self, /, *args: Any, **kwargs: Any) -> None:
        items = dict(*args, **kwargs)
        super().update(items)
        if not items or self._place is None:
            return
        parent, key = self._place
        current = parent.get(key)
        if current is None or current is self:
            _PENDING.pop((id(parent), key), None)
            parent[key], self._place = self, None
        else:
            current.update(items)  # the field was created in another way since it was read

    def __reduce__(self) -> tuple[Any, ...]:
        # A copy must not write to the original's parent.
        return dict, (dict(self),)
