"""
Define the defaults that `opkit.use_defaults` selects.

A released set never changes. Other modules read its fields, and never compare versions.
"""

from __future__ import annotations

import contextvars
import dataclasses
from collections.abc import Iterator
from typing import Any


def _row(undeclared: object, case: str, if_set: str, otherwise: str) -> Any:
    """Define a default by its value without `use_defaults`, and by its line in `opkit check`."""
    return dataclasses.field(default=undeclared, metadata={True: f"{case}: {if_set}", False: f"{case}: {otherwise}"})


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class Defaults:
    """Describe what opkit does where a program has given no setting or argument."""

    version: str | None = None
    runs_if_when_raises: bool = _row(True, "when= raises", "the handler runs", "the run fails, and is retried")
    adopts_existing: bool = _row(True, "someone else's object", "usually adopted", "AlreadyOwned, unless adopt=True")
    """Whether an object can become a child without a record that it was one."""
    records_origin: bool = _row(False, "a child from cluster.apply", "gets opkit/origin", "has only an owner reference")
    """Whether every child gets `opkit/origin`, so that this alone identifies it."""
    recognizes_clones: bool = _row(False, "a clone's children", "owned by the clone", "not recognized")
    """Whether an owner that is restored into another namespace owns the children that were restored with it."""
    allows_ineffective_retain: bool = _row(True, "retain in an owned Namespace or CRD", "reported", "rejected")
    handler_timeout: float | None = _row(None, "handler timeout", "{:g} s", "none")
    limits_client_requests: bool = _row(False, "injected client timeout", "as for cluster", "the library's own")
    lists_all_namespaces: bool = _row(True, "cluster.list", "all namespaces", "the object's namespace")
    imports_without_mark: bool = _row(True, "an unrecorded external ID", "imported", "used, but not deleted")
    """Whether an ID that opkit has not recorded gives an object the right to delete its external resource."""
    requires_complete_lists: bool = _row(False, "an external deletion if a list is forbidden", "waits", "may go ahead")
    """Whether even the creator of an external resource must allow for its users in a namespace that it can't list."""
    limits_collector_wait: bool = _row(True, "a finalizer waits for the garbage collector", "300 s", "until it ends")
    overwrites_own_client: bool = _row(True, "a list that a handler's own client writes", "patch overwrites it", "kept")
    annotated_bodies_are_dicts: bool = _row(True, "typed filters and unions", "dicts with attributes", "models")
    generates_doubtful_crds: bool = _row(True, "a class whose kind may be another project's", "reported", "rejected")
    search_reads_words: bool = _row(True, "the fault search", "guesses from words", "does not guess")
    """Whether the fault search takes words such as "paused" or "calls" for a test's declarations."""
    allows_unused_ignore: bool = _row(True, "an unused path in a test's ignore", "reported", "rejected")
    schema_check_follows_schedules: bool = _row(False, "check_schema follows schedules", "always", "after a finding")

    def describe(self) -> Iterator[str]:
        """Yield a line for each default."""
        for field in dataclasses.fields(self)[1:]:
            value = getattr(self, field.name)
            yield field.metadata[bool(value)].format(value)


UNDECLARED = Defaults()
NEWEST = Defaults(
    version="0.4",
    runs_if_when_raises=False,
    adopts_existing=False,
    records_origin=True,
    recognizes_clones=True,
    allows_ineffective_retain=False,
    handler_timeout=600.0,
    limits_client_requests=True,
    lists_all_namespaces=False,
    imports_without_mark=False,
    requires_complete_lists=True,
    limits_collector_wait=False,
    overwrites_own_client=False,
    annotated_bodies_are_dicts=False,
    generates_doubtful_crds=False,
    search_reads_words=False,
    allows_unused_ignore=False,
    schema_check_follows_schedules=True,
)
DECLARABLE = (NEWEST,)

DECLARATION = f'opkit.use_defaults("{NEWEST.version}")'

starting_with: contextvars.ContextVar[Defaults | None] = contextvars.ContextVar("opkit_defaults", default=None)
"""The defaults of the operator whose startup handler is running, which can no longer change."""


class DefaultsInEffect:
    """Hold a running operator's defaults, and remember those that it has warned about."""

    def __init__(self, values: Defaults = UNDECLARED) -> None:
        self.values = values
        self._advised: set[str] = set()

    def advise_once(self, field: str, *, goal: str, option: str) -> str:
        """Return a sentence with both ways to reach a goal, unless a field has its newest value or has had one."""
        if field in self._advised or getattr(self.values, field) == getattr(NEWEST, field):
            return ""
        self._advised.add(field)
        return f"To {goal}, declare {DECLARATION}, or {option}."
