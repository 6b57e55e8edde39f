"""`opkit explain`: why a running operator did, or did not, reconcile an object."""

from __future__ import annotations

import contextlib
import datetime
import json
from collections.abc import Iterator
from typing import Any

import click

from opkit._cli.namespaces import one_namespace
from opkit._cli.output import echo_lines
from opkit._cli.status_client import Running, asking
from opkit._endpoints.status.decisions import told
from opkit._endpoints.status.formatting import because, duration, moment, one_line


@click.command()
@click.argument("resource")
@click.argument("name")
@click.option(
    "-n",
    "--namespace",
    callback=one_namespace,
    help="Its namespace; can be left out if there is only one object of that name.",
)
@click.option("-f", "--follow", is_flag=True, help="Go on with what happens from now on.")
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", show_default=True)
@asking
def explain(running: Running, resource: str, name: str, namespace: str | None, follow: bool, output: str) -> None:
    """
    Tell why an object was reconciled, or was not: the last decisions about it, oldest first.

    RESOURCE is a plural, singular, kind or short name, as in `opkit explain webapps shop -n default`. Without --url it
    is the operator that runs here. The exit status is 1 if it can't be reached, 3 if it does not know the object.
    """
    if not (resource and name):
        raise click.UsageError("name an object, as in `opkit explain webapps shop`")
    found = running.get("objects", resource, namespace or "-", name)
    echo_lines(json.dumps(found, indent=2).splitlines() if output == "json" else _shown(found))
    if follow:
        with contextlib.suppress(KeyboardInterrupt):  # which is how it ends
            for one in _news(running, found):
                echo_lines([json.dumps(one)] if output == "json" else _told([one]))


def _news(running: Running, found: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """The decisions that are taken from now on."""
    place = "/".join((found["resource"], found["namespace"] or "-", found["name"]))
    last = max((one["at"] for one in found["decisions"]), default=0.0)
    for event in running.follow("stream", object=place):
        yield from (one for one in event["decisions"] if one["at"] > last)


def _shown(found: dict[str, Any]) -> Iterator[str]:
    where = f"{found['namespace']}/{found['name']}" if found["namespace"] else found["name"]
    about = [f"generation {found['generation']}"] if found["generation"] is not None else []
    about += [f"owned by {', '.join(found['owners'])}"] if found["owners"] else []
    about += [f"finalizers {', '.join(found['finalizers'])}"] if found["finalizers"] else []
    about += [f"being deleted since {found['deleted']}"] if found["deleted"] else []
    yield f"{found['resource']} {where}" + (" is gone" if found["gone"] else f" ({'; '.join(about)})" if about else "")
    yield from _told(found["decisions"])
    if not found["decisions"]:
        yield "No controller has been shown a change of it."
    if found["elsewhere"] is None:
        yield from (_now(one, found["shared_queue"]) for one in found["controllers"])
    elif found["elsewhere"]:
        yield f"Now: another replica has it, {one_line(found['elsewhere'])}. Ask that one for more."
    else:
        yield "Now: it waits for a replica that has it. `opkit lease` shows who is there."


def _told(decisions: list[dict[str, Any]]) -> Iterator[str]:
    """The decisions as lines, with the times of this terminal."""
    for line in told(decisions):
        until = f" {_moment(line.until)}" if line.until is not None else ""
        yield f"{_moment(line.at):<10}{line.text}{until}"


def _moment(text: str) -> str:
    return moment(datetime.datetime.fromisoformat(text))


def _now(one: dict[str, Any], is_shared: bool) -> str:
    """How it stands with one controller; of a queue that is shared, a process knows only what it has from there."""
    match one["state"]:
        case "running":
            now = f"{one['controller']} runs now, attempt {one['attempt']}"
        case "due":
            now = f"{one['controller']} is due, and waits for its turn"
        case "scheduled":
            why = because(one["triggers"])
            now = f"{one['controller']} waits: next run in {duration(one['due_in'])}, because {why}"
        case _ if is_shared:
            now = f"the queue that {one['controller']} shares with others has its next run: `opkit backlog` shows it"
        case _:
            now = f"{one['controller']} has nothing to do until it changes"
    return f"Now: {now}." + (f" The last run failed: {one_line(one['message'])}" if one["failing"] else "")
