"""Implement `opkit queue`, which lists the reconcile requests in a shared work queue (PostgreSQL or Redis)."""

import asyncio
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import click

from opkit._cli.connection_options import namespace_names
from opkit._cli.output import echo, output_option, report_errors
from opkit._cli.run_options.queue import backend_options
from opkit._endpoints.status.formatting import duration, one_line, table
from opkit.shared_queue import Counts, QueueBackend, Waiting


@click.command()
@click.argument("resource", required=False)
@click.argument("name", required=False)
@click.option(
    "-n",
    "--namespace",
    metavar="NS",
    multiple=True,
    callback=namespace_names,
    help="Select only objects in these namespaces, separated by commas. May be repeated.",
)
@click.option(
    "--limit",
    type=click.IntRange(min=1),
    default=20,
    show_default=True,
    help="Maximum number of reconcile requests to list.",
)
@click.option(
    "--forget", metavar="CONTROLLER", help="Delete the queued reconcile requests of a removed or renamed controller."
)
@output_option
@backend_options
def queue(
    backend: QueueBackend | None,
    resource: str | None,
    name: str | None,
    namespace: tuple[str, ...],
    limit: int,
    forget: str | None,
    output: str,
) -> None:
    """
    List the reconcile requests in a shared work queue (PostgreSQL or Redis).

    A request is due (waiting for a worker process), scheduled (due later) or claimed (a worker is processing it). If a
    worker stops responding, its claim expires and the request becomes due again.

    RESOURCE, NAME and --namespace select objects, also for --forget. The exit status is 1 if the queue is unreachable.

    Example: opkit queue webapps --queue redis://localhost
    """
    if backend is None:
        raise click.UsageError("no shared queue was specified; pass --queue URL or set OPKIT_QUEUE")

    def is_selected(one: Waiting) -> bool:
        entry = one.entry
        is_of_kind = resource is None or _matches_resource(resource, entry.resource)
        return is_of_kind and name in (None, entry.name) and (not namespace or entry.namespace in namespace)

    async def query() -> tuple[Mapping[tuple[str, str], Counts], Sequence[Waiting]]:
        await backend.open()
        try:
            if forget is not None:
                echo(
                    f"Deleted {await _forget(backend, forget, is_selected)} queued reconcile requests of {forget}.",
                    err=True,
                )
            counts = await backend.counts()
            kinds = sorted({kind for kind, _ in counts if resource is None or _matches_resource(resource, kind)})
            # Backends cannot search by name or namespace, so filtering needs all entries of the resource.
            some = limit + 1 if name is None and not namespace else sum(map(_total, counts.values())) + 1
            found = [one for kind in kinds for one in await backend.waiting(kind, limit=some)]
            return {place: one for place, one in counts.items() if place[0] in kinds}, found
        finally:
            await backend.close()

    with report_errors():
        counts, found = asyncio.run(query())
    chosen = sorted(filter(is_selected, found), key=lambda one: (one.holder is None, one.entry.request.due))
    if output == "json":
        echo(json.dumps(_as_json(counts, chosen[:limit]), indent=2))
    else:
        echo("\n\n".join(_text_sections(counts, chosen, limit)))


async def _forget(backend: QueueBackend, controller: str, is_selected: Callable[[Waiting], bool]) -> int:
    """Delete a controller's selected reconcile requests that no worker is processing, and return their number."""
    counts = await backend.counts()
    found = await backend.waiting(limit=sum(map(_total, counts.values())) + 1)
    waiting = [one for one in found if one.holder is None and one.entry.controller == controller]
    places = [one.entry.key for one in waiting if is_selected(one)]
    await backend.cancel(places)
    return len(places)


def _matches_resource(resource: str, kind: str) -> bool:
    """Return whether the user's `resource` argument names `kind` (`plural.group`), with or without the group."""
    return resource in (kind, kind.partition(".")[0])


def _total(counts: Counts) -> int:
    return counts.due + counts.scheduled + counts.claimed


def _as_json(counts: Mapping[tuple[str, str], Counts], found: Sequence[Waiting]) -> dict[str, Any]:
    return {
        "controllers": [
            {"resource": kind, "controller": name, "due": one.due, "scheduled": one.scheduled, "held": one.claimed}
            for (kind, name), one in sorted(counts.items())
        ],
        "entries": [
            {
                "resource": one.entry.resource,
                "controller": one.entry.controller,
                "namespace": one.entry.namespace,
                "name": one.entry.name,
                "uid": one.entry.request.key,
                "due_in": round(one.entry.request.due, 3),
                "triggers": sorted(one.entry.request.triggers),
                "priority": "low" if one.entry.priority else "high",
                "attempt": one.entry.request.attempt,
                "returns": one.entry.expirations,
                "holder": one.holder,
                "held_for": None if one.expires_in is None else round(one.expires_in, 3),
            }
            for one in found
        ],
    }


_CONTROLLERS = ("RESOURCE", "CONTROLLER", "DUE", "SCHEDULED", "CLAIMED")
_LEGEND = "DUE: waiting for a worker. SCHEDULED: due later. CLAIMED: a worker is processing the request."
_ENTRIES = ("OBJECT", "CONTROLLER", "STATE", "ATTEMPT", "TRIGGERS")


def _text_sections(counts: Mapping[tuple[str, str], Counts], found: Sequence[Waiting], limit: int) -> Iterator[str]:
    if not counts:
        yield "The queue is empty."
        return
    rows = [(*place, str(one.due), str(one.scheduled), str(one.claimed)) for place, one in sorted(counts.items())]
    yield f"{table([_CONTROLLERS, *rows])}\n{_LEGEND}"
    if found:
        more = "\nUse --limit to list more." if len(found) > limit else ""
        yield table([_ENTRIES, *map(_entry_row, found[:limit])]) + more


def _entry_row(one: Waiting) -> Sequence[str]:
    entry, request = one.entry, one.entry.request
    where = f"{entry.namespace}/{entry.name}" if entry.namespace else entry.name
    kind = entry.resource.partition(".")[0]
    if one.holder is not None:
        state = f"claimed by {one_line(one.holder)}"
    else:
        state = f"in {duration(request.due)}" if request.due > 0 else f"due for {duration(-request.due)}"
    why = ", ".join(sorted(request.triggers))
    if entry.priority == 1:  # priority 2 is a resync, which the triggers already show
        why += "; low priority"
    if entry.expirations:
        why += f"; {entry.expirations} {'claim' if entry.expirations == 1 else 'claims'} expired"
    return f"{kind} {where}", entry.controller, state, str(request.attempt), why
