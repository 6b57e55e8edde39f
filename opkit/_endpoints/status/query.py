"""Parse the parameters of `GET /api/v1/objects`, and match names against them."""

import dataclasses
import re
import urllib.parse
from collections.abc import Mapping

from opkit._endpoints.status.controllers import ObjectState

MAX_PAGE_SIZE = 1000
"""The maximum number of objects in one page of results."""

NUMBER = re.compile(r"[0-9]{1,10}")
"""A numeric query parameter. It has at most ten digits, because `int` raises an error for very long ones."""

_PARAMETERS = {"controller", "state", "namespace", "q", "exact", "limit", "after", "way", "ours", "total"}


@dataclasses.dataclass(frozen=True, slots=True)
class Query:
    """Store the filter and paging parameters of a `GET /api/v1/objects` request."""

    controller: str | None = None
    state: ObjectState | None = None
    namespace: str = ""
    text: str = ""
    """Search words, separated by spaces. Each must occur in the object's `namespace/name`, ignoring case."""
    is_exact: bool | None = None
    """Selects the objects whose name or `namespace/name` is the whole text, or the others. `None` selects both."""
    limit: int = 200
    after: str = ""
    """The paging cursor: the `next` value from the response with the previous page."""
    error_id: str = ""
    """Selects the objects that fail with this error. It is a hash from `/api/v1/failures`."""
    is_ours: bool = False
    """Whether to list only the objects assigned to this replica."""
    has_total: bool = False
    """Whether to count the matching objects and list the namespaces, for which every object is examined."""

    @classmethod
    def parse(cls, given: Mapping[str, str]) -> Query:
        """Parse query parameters. Raises `ValueError`."""
        limit, state = given.get("limit", "200"), given.get("state") or None
        if not (NUMBER.fullmatch(limit) and 0 < int(limit) <= MAX_PAGE_SIZE):
            raise ValueError(f"the query parameter limit must be a number from 1 to {MAX_PAGE_SIZE}, not {limit!r}")
        if state is not None and state not in list(ObjectState):
            raise ValueError(f"the query parameter state must be one of {', '.join(ObjectState)}, not {state!r}")
        if unknown := given.keys() - _PARAMETERS:
            raise ValueError(f"unknown parameter {min(unknown)!r}")
        if given.get("total") and given.get("after"):
            raise ValueError("the query parameter total works only for the first page; remove total or after")
        return cls(
            controller=given.get("controller") or None,
            state=ObjectState(state) if state is not None else None,
            namespace=given.get("namespace", "").strip(),
            text=given.get("q", "").strip().lower(),
            is_exact=given["exact"] != "0" if given.get("exact") else None,
            limit=int(limit),
            after=given.get("after", ""),
            error_id=given.get("way", ""),
            is_ours=bool(given.get("ours")),
            has_total=bool(given.get("total")),
        )

    def as_text(self) -> str:
        given = {
            "controller": self.controller,
            "state": self.state,
            "namespace": self.namespace,
            "q": self.text,
            "exact": "" if self.is_exact is None else str(int(self.is_exact)),
            "limit": self.limit,
            "after": self.after,
            "way": self.error_id,
            "ours": "1" if self.is_ours else "",
            "total": "1" if self.has_total else "",
        }
        return urllib.parse.urlencode({name: value for name, value in given.items() if value})

    @property
    def cursor(self) -> tuple[str, int, str]:
        """Return the controller, list index and UID of the last object on the previous page."""
        controller, *rest = self.after.rsplit(" ", 2)
        return (controller, int(rest[0]), rest[1]) if len(rest) == 2 and NUMBER.fullmatch(rest[0]) else ("", -1, "")

    def matches_name(self, namespace: str | None, name: str) -> bool:
        if self.namespace and namespace != self.namespace:
            return False
        reference = f"{namespace}/{name}".lower() if namespace else name.lower()
        for word in self.text.split():
            if word not in reference:
                return False
        return self.is_exact in (None, self.text in (reference, name.lower()))
