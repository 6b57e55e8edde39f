"""Implement `opkit explain`, which shows why an object is waiting, or was or was not reconciled."""

import contextlib
import datetime
import json
from collections.abc import Iterator
from typing import Any

import click

from opkit._cli.connection_options import one_namespace
from opkit._cli.output import echo_lines, output_option
from opkit._cli.status_client import StatusClient, status_client_options
from opkit._endpoints.status.decisions import describe_decisions
from opkit._endpoints.status.formatting import describe_not_ready, describe_triggers, duration, format_time, one_line


@click.command()
@click.argument("resource")
@click.argument("name")
@click.option(
    "-n",
    "--namespace",
    callback=one_namespace,
    help="The object's namespace. Optional if the name is unique.",
)
@click.option("-f", "--follow", is_flag=True, help="Keep printing new events and reconciles as they happen.")
@output_option
@status_client_options
def explain(client: StatusClient, resource: str, name: str, namespace: str | None, follow: bool, output: str) -> None:
    """
    Show why an object is waiting, and its recent events, reconciles and writes, oldest first.

    RESOURCE is a plural, singular, kind or short name. Without --url, the operator running on this machine is queried.
    The exit status is 1 if the operator is unreachable, and 3 if it does not know the object.

    Example: opkit explain webapps shop -n default
    """
    if not (resource and name):
        raise click.UsageError("RESOURCE and NAME must not be empty, as in `opkit explain webapps shop`")
    found = client.get("objects", resource, namespace or "-", name)
    echo_lines(json.dumps(found, indent=2).splitlines() if output == "json" else _text_lines(found))
    if follow:
        with contextlib.suppress(KeyboardInterrupt):  # Ctrl-C is the normal way to stop following
            for batch in _new_decisions(client, found):
                echo_lines(map(json.dumps, batch) if output == "json" else _decision_lines(batch))


def _new_decisions(client: StatusClient, found: dict[str, Any]) -> Iterator[list[dict[str, Any]]]:
    """Yield the object's new events, reconciles and writes in batches, as the operator reports them."""
    place = "/".join((found["resource"], found["namespace"] or "-", found["name"]))
    last = max((one["at"] for one in found["decisions"]), default=0.0)
    for event in client.follow("stream", object=place):
        if batch := [one for one in event["decisions"] if one["at"] > last]:
            yield batch


def _text_lines(found: dict[str, Any]) -> Iterator[str]:
    where = f"{found['namespace']}/{found['name']}" if found["namespace"] else found["name"]
    about = [f"generation {found['generation']}"] if found["generation"] is not None else []
    about += [f"owned by {', '.join(found['owners'])}"] if found["owners"] else []
    about += [f"finalizers {', '.join(found['finalizers'])}"] if found["finalizers"] else []
    about += [f"being deleted since {found['deleted']}"] if found["deleted"] else []
    yield f"{found['resource']} {where}" + (
        " was deleted" if found["gone"] else f" ({'; '.join(about)})" if about else ""
    )
    if condition := found.get("not_ready"):
        yield f"Not ready: {describe_not_ready(condition)}"
    yield from dict.fromkeys(one_line(one["deletion"]) for one in found["controllers"] if one.get("deletion"))
    yield from _decision_lines(found["decisions"])
    if not found["decisions"]:
        yield "No events have been recorded for this object."
    yield from (one["message"] for one in found["undeclared_finalizers"])
    if found["elsewhere"] is None:
        yield from (_controller_state(one, found) for one in found["controllers"])
    elif found["elsewhere"]:
        yield (
            f"Now: the object is assigned to replica {one_line(found['elsewhere'])}; query that replica for details."
        )
    else:
        yield (
            "Now: no replica is reconciling the object, because no leader or shard owner has been elected; "
            "see `opkit lease --lease NAME`."
        )


def _decision_lines(decisions: list[dict[str, Any]]) -> Iterator[str]:
    """Format an object's recorded events, reconciles and writes as lines, with local times."""
    for line in describe_decisions(decisions):
        until = f" {_local_time(line.until)}" if line.until is not None else ""
        yield f"{_local_time(line.at):<10}{line.text}{until}"


def _local_time(text: str) -> str:
    return format_time(datetime.datetime.fromisoformat(text))


def _controller_state(one: dict[str, Any], found: dict[str, Any]) -> str:
    """
    Describe what one controller is doing with the object: reconciling it, waiting, or nothing.

    With a shared work queue, only the queue knows the time of the next reconcile.
    """
    if "handler" in one:
        return _kopf_handler_state(one)
    is_deleting = bool(found["deleted"])
    verb, doing, call = (
        ("finalize", "finalizing", "attempt") if is_deleting else ("reconcile", "reconciling", "reconcile")
    )
    match one["state"]:
        case "running":
            now = f"{one['controller']} is {doing} this object (attempt {one['attempt']})"
        case _ if one["paused"]:
            now = f"{one['controller']} has paused this object, because when= ({one_line(one['paused_by'])}) is false"
        case "scheduled" if one["throttled"]:
            when = duration(one["due_in"])
            now = f"{one['controller']} is throttled by an external service, and will {verb} this object in {when}"
        case _ if one["throttled"]:
            now = f"{one['controller']} is throttled by an external service"
        case "due":
            how = " at low priority" if one["priority"] == "low" else ""
            now = f"{one['controller']} has queued this object{how}, and is waiting for other reconciles to finish"
        case "scheduled":
            why = describe_triggers(one["triggers"])
            now = f"{one['controller']} will {verb} this object in {duration(one['due_in'])}, because {why}"
        case _ if is_deleting and found["undeclared_finalizers"]:
            names = ", ".join(undeclared["finalizer"] for undeclared in found["undeclared_finalizers"])
            now = f"{one['controller']} cannot finish the deletion, because it has no handler for {names}"
        case _ if found["shared_queue"]:
            now = f"{one['controller']} uses a shared work queue; run `opkit queue` to see this object's next reconcile"
        case _:
            now = f"{one['controller']} is idle until the object changes"
    return f"Now: the controller {now}." + (
        f" The last {call} failed: {one_line(one['message'])}" if one["failing"] else ""
    )


def _kopf_handler_state(one: dict[str, Any]) -> str:
    if one["handler"] is None:
        return "Now: no kopf handler is running or waiting for a retry."
    match one["state"]:
        case "running":
            now = f"is running (attempt {one['attempt']})"
        case "scheduled":
            now = f"will be retried in {duration(one['due_in'])} (attempt {one['attempt']})"
        case _:
            now = "will not be retried"
    failure = f" The last attempt failed: {one_line(one['message'])}" if one["failing"] else ""
    return f"Now: the kopf handler {one_line(one['handler'])} {now}.{failure}"
