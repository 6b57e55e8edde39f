"""Compile the calls of `opkit.use_defaults`, and describe the result for `opkit check`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from opkit._core.config.defaults import DECLARABLE, DECLARATION, UNDECLARED, Defaults
from opkit._registry.declarations.declarations import Declaration, DefaultsDeclaration
from opkit._registry.plan.problems import Problems

_VALID = "the valid versions, with their quotes, are: " + ", ".join(f'"{defaults.version}"' for defaults in DECLARABLE)


def compile_defaults(declarations: Iterable[Declaration], problems: Problems) -> Defaults:
    """Return the declared defaults, and record a problem for each unknown or contradicting version."""
    calls = [declaration for declaration in declarations if isinstance(declaration, DefaultsDeclaration)]
    chosen = UNDECLARED
    for call in calls:
        chosen = next((defaults for defaults in DECLARABLE if defaults.version == call.version), UNDECLARED)
        if chosen is UNDECLARED:
            problems.add(call.place, f"use_defaults() has no version {call.version!r}; {_VALID}")
        if call.version != calls[0].version:
            conflict = f"use_defaults({call.version!r}) contradicts {calls[0].version!r} at {calls[0].place}"
            problems.add(call.place, f"{conflict}; declare one version for the whole registry ({_VALID})")
    return chosen


def defaults_lines(defaults: Defaults) -> Iterator[str]:
    """Yield the lines of `opkit check` that list the defaults in effect."""
    yield f"defaults {defaults.version}" if defaults.version else f"defaults not declared; {DECLARATION} is safer"
    rows = {
        "when= raises": "the handler runs" if defaults.runs_if_when_raises else "the run fails, and is retried",
        "someone else's object": "usually adopted" if defaults.adopts_existing else "AlreadyOwned, unless adopt=True",
        "a clone's children": "owned by the clone" if defaults.recognizes_clones else "not recognized",
        "retain in an owned Namespace or CRD": "reported" if defaults.allows_ineffective_retain else "rejected",
        "handler timeout": f"{defaults.handler_timeout:g} s" if defaults.handler_timeout else "none",
        "injected client timeout": "as for cluster" if defaults.limits_client_requests else "the library's own",
        "cluster.list": "all namespaces" if defaults.lists_all_namespaces else "the object's namespace",
        "an unrecorded external ID": "imported" if defaults.imports_without_mark else "used, but not deleted",
        "a finalizer waits for the garbage collector": "300 s" if defaults.limits_collector_wait else "until it ends",
        "typed filters and unions": "dicts with attributes" if defaults.annotated_bodies_are_dicts else "models",
        "a class whose kind may be another project's": "reported" if defaults.generates_doubtful_crds else "rejected",
        "the fault search": "guesses from words" if defaults.search_reads_words else "does not guess",
        "an unused path in a test's ignore": "reported" if defaults.allows_unused_ignore else "rejected",
        "check_schema follows schedules": "always" if defaults.schema_check_follows_schedules else "after a finding",
    }
    yield from (f"  {subject}: {behavior}" for subject, behavior in rows.items())
