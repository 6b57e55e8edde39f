"""`opkit backlog`: what waits in a shared queue, and who has what."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import click

from opkit._cli.failure import told_plainly
from opkit._cli.namespaces import namespace_names
from opkit._cli.output import echo
from opkit._cli.queue_options import backlog_options
from opkit._endpoints.status.formatting import duration, one_line, table
from opkit.backlog import Backlog, Counts, Waiting


@click.command()
@click.argument("resource", required=False)
@click.argument("name", required=False)
@click.option(
    "-n",
    "--namespace",
    metavar="NS",
    multiple=True,
    callback=namespace_names,
    help="Only objects in these namespaces, separated by commas. May be repeated.",
)
@click.option("--limit", type=click.IntRange(min=1), default=20, show_default=True, help="Show so many entries.")
@click.option("--forget", metavar="CONTROLLER", help="Remove what waits for a controller that there is no more.")
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", show_default=True)
@click.option("--json", "output", flag_value="json", help="The same as --output json.")
@backlog_options
def backlog(
    backlog: Backlog | None,
    resource: str | None,
    name: str | None,
    namespace: tuple[str, ...],
    limit: int,
    forget: str | None,
    output: str,
) -> None:
    """
    Show what waits in the queue that several processes share, and which worker has what.

    RESOURCE, NAME and --namespace limit it to some objects, and so they do with --forget. The exit status is 1 if the
    queue can't be reached.
    """
    if backlog is None:
        raise click.UsageError("name the queue with --queue URL, or in OPKIT_QUEUE")

    def is_chosen(one: Waiting) -> bool:
        entry = one.entry
        is_of_kind = resource is None or _means(resource, entry.resource)
        return is_of_kind and name in (None, entry.name) and (not namespace or entry.namespace in namespace)

    async def ask() -> tuple[Mapping[tuple[str, str], Counts], Sequence[Waiting]]:
        await backlog.open()
        try:
            if forget is not None:
                echo(f"{await _forget(backlog, forget, is_chosen)} entries of {forget} were removed.", err=True)
            counts = await backlog.counts()
            kinds = sorted({kind for kind, _ in counts if resource is None or _means(resource, kind)})
            # A name is not what an engine finds entries by: all of the kind are looked through.
            some = limit + 1 if name is None and not namespace else sum(map(_total, counts.values())) + 1
            found = [one for kind in kinds for one in await backlog.waiting(kind, limit=some)]
            return {place: one for place, one in counts.items() if place[0] in kinds}, found
        finally:
            await backlog.close()

    with told_plainly():
        counts, found = asyncio.run(ask())
    chosen = sorted(filter(is_chosen, found), key=lambda one: (one.holder is None, one.entry.request.due))
    if output == "json":
        echo(json.dumps(_as_json(counts, chosen[:limit]), indent=2))
    else:
        echo("\n\n".join(_shown(counts, chosen, limit)))


async def _forget(backlog: Backlog, controller: str, is_chosen: Callable[[Waiting], bool]) -> int:
    """Remove those entries of a controller that are chosen, and that no worker has; how many there were."""
    counts = await backlog.counts()
    found = await backlog.waiting(limit=sum(map(_total, counts.values())) + 1)
    waiting = [one for one in found if one.holder is None and one.entry.controller == controller]
    places = [one.entry.place for one in waiting if is_chosen(one)]
    await backlog.cancel(places)
    return len(places)


def _means(resource: str, kind: str) -> bool:
    """Whether somebody who names a resource means this kind: with its group, or without."""
    return resource in (kind, kind.partition(".")[0])


def _total(counts: Counts) -> int:
    return counts.due + counts.scheduled + counts.held


def _as_json(counts: Mapping[tuple[str, str], Counts], found: Sequence[Waiting]) -> dict[str, Any]:
    return {
        "controllers": [
            {"resource": kind, "controller": name, "due": one.due, "scheduled": one.scheduled, "held": one.held}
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
                "attempt": one.entry.request.attempt,
                "returns": one.entry.returns,
                "holder": one.holder,
                "held_for": None if one.left is None else round(one.left, 3),
            }
            for one in found
        ],
    }


_CONTROLLERS = ("RESOURCE", "CONTROLLER", "DUE", "SCHEDULED", "WITH WORKERS")
_ENTRIES = ("OBJECT", "CONTROLLER", "STATE", "ATTEMPT", "BECAUSE OF")


def _shown(counts: Mapping[tuple[str, str], Counts], found: Sequence[Waiting], limit: int) -> Iterator[str]:
    if not counts:
        yield "Nothing waits, and no worker has anything."
        return
    rows = [(*place, str(one.due), str(one.scheduled), str(one.held)) for place, one in sorted(counts.items())]
    yield table([_CONTROLLERS, *rows])
    if found:
        more = "\nand more: see --limit" if len(found) > limit else ""
        yield table([_ENTRIES, *map(_entry, found[:limit])]) + more


def _entry(one: Waiting) -> Sequence[str]:
    entry, request = one.entry, one.entry.request
    where = f"{entry.namespace}/{entry.name}" if entry.namespace else entry.name
    kind = entry.resource.partition(".")[0]
    if one.holder is not None:
        state = f"with {one_line(one.holder)}"
    else:
        state = f"in {duration(request.due)}" if request.due > 0 else f"due for {duration(-request.due)}"
    why = ", ".join(sorted(request.triggers))
    if entry.returns:
        why += f"; {entry.returns} {'worker' if entry.returns == 1 else 'workers'} did not come back"
    return f"{kind} {where}", entry.controller, state, str(request.attempt), why
