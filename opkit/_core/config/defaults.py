"""
Define the defaults that `opkit.use_defaults` selects.

A released set never changes. Other modules read its fields, and never compare versions.
"""

from __future__ import annotations

import contextvars
import dataclasses


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class Defaults:
    """Describe what opkit does where a program has given no setting or argument."""

    version: str | None
    runs_if_when_raises: bool
    """Whether a reconcile handler is called although its `when=` has raised an exception."""
    adopts_existing: bool
    """Whether an object can become a child without a record that it was one."""
    records_origin: bool
    """Whether every child gets `opkit/origin`, also from `cluster.apply`, so that this alone identifies it."""
    recognizes_clones: bool
    """Whether an owner that is restored into another namespace owns the children that were restored with it."""
    allows_ineffective_retain: bool
    """Whether a retained child gets only a warning if its Namespace or CRD is an ordinary child."""
    handler_timeout: float | None
    limits_client_requests: bool
    """Whether the requests of injected clients have the timeouts of `cluster`."""
    lists_all_namespaces: bool
    """Whether `cluster.list` covers all namespaces in the handler of a namespaced object."""
    imports_without_mark: bool
    """Whether an ID that opkit has not recorded gives an object the right to delete its external resource."""
    requires_complete_lists: bool
    """Whether even the creator of an external resource must allow for its users in a namespace that it can't list."""
    limits_collector_wait: bool
    """Whether a finalizer that has long waited for the garbage collector creates its dependent anyway."""
    overwrites_own_client: bool
    """Whether `patch` may replace a list that the handler evidently changes in every call, with its own client."""
    annotated_bodies_are_dicts: bool
    """Whether a filter's parameter, or a handler's with a union, is a dict that also has its model's attributes."""
    generates_doubtful_crds: bool
    """Whether a class without `crd=` gets only a warning if its kind may be another project's."""
    search_reads_words: bool
    """Whether the fault search takes words such as "paused" or "calls" for a test's declarations."""
    allows_unused_ignore: bool
    """Whether a test passes although a path in a check's `ignore` matches nothing."""
    schema_check_follows_schedules: bool
    """Whether `check_schema` waits for scheduled work even if it would pass without that."""


UNDECLARED = Defaults(
    version=None,
    runs_if_when_raises=True,
    adopts_existing=True,
    records_origin=False,
    recognizes_clones=False,
    allows_ineffective_retain=True,
    handler_timeout=None,
    limits_client_requests=False,
    lists_all_namespaces=True,
    imports_without_mark=True,
    requires_complete_lists=False,
    limits_collector_wait=True,
    overwrites_own_client=True,
    annotated_bodies_are_dicts=True,
    generates_doubtful_crds=True,
    search_reads_words=True,
    allows_unused_ignore=True,
    schema_check_follows_schedules=False,
)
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
