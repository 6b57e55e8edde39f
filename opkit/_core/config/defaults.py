"""
Define the defaults that `opkit.use_defaults` selects.

A released set never changes. Other modules read its fields, and never compare versions.
"""

from __future__ import annotations

import contextvars
import dataclasses
from collections.abc import Iterator
from typing import Any


def _unsafe(undeclared: object, risk: str) -> Any:
    """Define a default whose value without `use_defaults` has a risk, which `opkit check` lists."""
    return dataclasses.field(default=undeclared, metadata={"risk": risk})


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class Defaults:
    """Describe what opkit does where a program has given no setting or argument."""

    version: str | None = None
    runs_if_when_raises: bool = _unsafe(True, "when= raises: the handler runs")
    adopts_existing: bool = _unsafe(True, "someone else's object: usually adopted")
    """Whether an object can become a child without a record that it was one."""
    records_origin: bool = False
    """Whether every child gets `opkit/origin`, so that this alone identifies it."""
    recognizes_clones: bool = False
    """Whether an owner that is restored into another namespace owns the children that were restored with it."""
    allows_ineffective_retain: bool = _unsafe(True, "retain in an owned Namespace or CRD: the child is still deleted")
    handler_timeout: float | None = _unsafe(None, "handler timeout: none")
    limits_client_requests: bool = _unsafe(False, "injected client timeout: the library's own")
    lists_all_namespaces: bool = _unsafe(True, "cluster.list: all namespaces")
    imports_without_mark: bool = _unsafe(True, "an unrecorded external ID: imported")
    """Whether an ID that opkit has not recorded gives an object the right to delete its external resource."""
    requires_complete_lists: bool = _unsafe(False, "an external deletion if a list is forbidden: may go ahead")
    """Whether even the creator of an external resource must allow for its users in a namespace that it can't list."""
    limits_collector_wait: bool = _unsafe(True, "a finalizer waits for the garbage collector: 300 s")
    overwrites_own_client: bool = _unsafe(True, "a list that a handler's own client writes: patch overwrites it")
    annotated_bodies_are_dicts: bool = True
    """Whether a typed filter, or a parameter with a union of classes, gets a dict with attributes."""
    generates_doubtful_crds: bool = True
    """Whether a class whose kind may be another project's gets a CRD and a warning, instead of an error."""
    search_reads_words: bool = True
    """Whether the fault search takes words such as "paused" or "calls" for a test's declarations."""
    allows_unused_ignore: bool = True
    """Whether a path in a test's `ignore` may match nothing."""
    schema_check_follows_schedules: bool = False
    """Whether `check_schema` always waits for scheduled work, and not only after a finding."""

    def risks(self) -> Iterator[str]:
        """Yield a line for each default that can lose data or stop the operator's work."""
        for field in dataclasses.fields(self):
            if field.metadata and getattr(self, field.name) == field.default:
                yield field.metadata["risk"]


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
BY_RELEASE = {"0.4": NEWEST, "0.5": NEWEST, "0.6": NEWEST}
"""The newest defaults that each release has had."""

DECLARATION = f'opkit.use_defaults("{NEWEST.version}")'

starting_with: contextvars.ContextVar[Defaults | None] = contextvars.ContextVar("opkit_defaults", default=None)
"""The defaults of the operator whose startup handler is running, which can no longer change."""


def defaults_of(version: object) -> Defaults | None:
    """Return the defaults of a release such as "0.5", or `None` if there is no such release."""
    return BY_RELEASE.get(version) if isinstance(version, str) else None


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
