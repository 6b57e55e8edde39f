"""Implement `opkit status`, which summarizes a running operator."""

import datetime
import json
from collections.abc import Iterator, Sequence
from typing import Any

import click

from opkit._cli.output import echo, output_option
from opkit._cli.status_client import StatusClient, status_client_options
from opkit._endpoints.status.formatting import describe_not_ready, describe_triggers, duration, one_line, table

# The maximum rows per list; `opkit status -o json` returns more.
_SHOWN = 10

# The event loop lag, in seconds, from which a warning is shown.
_LATE = 0.5


@click.command()
@output_option
@status_client_options
def status(client: StatusClient, output: str) -> None:
    """
    Show a running operator's controllers and active reconciles, and the objects that fail or wait.

    Without --url, the operator running on this machine is queried. The exit status is 1 if it is unreachable.

    Example: kubectl exec -n shop-operator-system deploy/shop-operator -- opkit status
    """
    found = client.get("overview")
    for state in ("running", "failing"):
        found[state] = client.get("objects", state=state)["objects"]
    for part, state in (("not_ready", "not-ready"), ("terminating", "terminating")):
        has_any = found.get("totals", {}).get(part)
        found[part] = client.get("objects", state=state)["objects"] if has_any else []
    echo(json.dumps(found, indent=2) if output == "json" else "\n\n".join(status_sections(found)))


def status_sections(found: dict[str, Any]) -> Iterator[str]:
    """Yield the text sections that `opkit status` prints, most important first."""
    yield "\n".join(_headline(found["operator"]))
    if found["controllers"]:
        yield table([_HEAD, *map(_controller, found["controllers"])])
    if tasks := found.get("tasks"):
        yield table([_TASKS, *map(_task, tasks)])
    if found["running"]:
        now = datetime.datetime.fromisoformat(found["operator"]["time"])
        rows = [_run(one, now) for one in sorted(found["running"], key=lambda one: str(one["since"]))]
        yield _listed("Running, longest first:", [_RUNNING, *rows], _sum(found, "running"))
    if not_ready := _each_object_once(found.get("not_ready", ())):
        yield _listed("Not ready:", [_NOT_READY, *map(_not_ready, not_ready)], found["totals"]["not_ready"])
    if found["failing"]:
        yield _listed("Failing:", [_FAILING, *map(_failure, found["failing"])], _sum(found, "failing"))
    if terminating := _each_object_once(found.get("terminating", ())):
        yield _listed("Being deleted:", [_DELETED, *map(_deleted, terminating)], found["totals"]["terminating"])
    if loops := found["loops"]:
        yield "\n".join(_loops(loops))
    if throttled := [row for row in found["controllers"] if row["throttled"]]:
        yield "\n".join(map(_throttling, throttled))
    if dynamic := sorted(one["stream"] for one in found["streams"] if one["dynamic"]):
        yield "\n".join(['Watches for "*":', *dynamic])
    if troubles := [*_unwatched_resources(found), *_watch_problems(found["streams"]), *_poll_problems(found["polls"])]:
        yield "\n".join(troubles)
    for one in found["undeclared_finalizers"]:
        yield (
            f"Undeclared finalizer on {one['objects']} of the {one['resource']}, {one['terminating']} being deleted:\n"
            + one["message"]
        )


def _loops(loops: Sequence[dict[str, str]]) -> Iterator[str]:
    yield "Loops:"
    yield from (f"{loop['object']}: {loop['message']}" for loop in loops[:_SHOWN])
    if len(loops) > _SHOWN:
        yield "and more"


def _headline(operator: dict[str, Any]) -> Iterator[str]:
    phase = "on standby" if operator["phase"] == "standby" else operator["phase"]
    state = phase if operator["ready"] else f"NOT READY, {phase}"
    reason = "" if operator["phase"] in ("ready", "stopping") else f": {operator['reason']}"
    files, several = " ".join(operator["files"]), operator.get("processes", ())
    who = f"process {operator['pid']}" + (f" with {len(several)} child processes" if several else "")
    yield (
        f"{operator['name']} ({files}, {who}, opkit {operator['version']}) is {state}{reason}. "
        f"Up {duration(operator['uptime'])}."
    )
    yield from (f"Process {one['process']} {one['silence']}." for one in several if one["silence"])
    shards = operator.get("leadership") or {}
    if shards.get("divided") not in (None, shards.get("slots")):
        yield f"It has {shards['slots']} of {shards['divided']} shards, and lists only their objects."
    if operator["is_worker"]:
        yield "It is a worker, and shows only its own runs. A watcher lists the failing objects."
    if hosted := operator["kopf_handlers"]:
        yield f"It hosts {hosted} kopf handler{'' if hosted == 1 else 's'}."
    if operator.get("is_outdated"):
        yield "The changed code has failed to start, so the previous version is running; see the log."
    if operator["lag"] >= _LATE:
        yield f"The event loop lags by {duration(operator['lag'])}; see the log for the code that blocks it."


_HEAD = ("CONTROLLER", "OBJECTS", "RUNNING", "DUE", "SCHEDULED", "FAILING", "RUNS/MIN", "FAILED/MIN", "P50", "P99")


def _controller(one: dict[str, Any]) -> Sequence[str]:
    if not one["served"]:
        return one["controller"], *["-"] * (len(_HEAD) - 1)
    return (
        one["controller"],
        str(one["objects"]),
        str(one["running"]) + ("" if one["limit"] is None else f"/{one['limit']}"),
        str(one["due"]),
        str(one["scheduled"]),
        str(one["failing"]),
        _rate(one["runs_per_minute"]),
        _rate(one["failures_per_minute"]),
        _seconds(one["p50"]),
        _seconds(one["p99"]),
    )


def _rate(value: float) -> str:
    return f"{value:.0f}" if value >= 100 else f"{value:.3g}"


def _seconds(value: float | None) -> str:
    return "-" if value is None else duration(value)


def _listed(title: str, rows: Sequence[Sequence[str]], total: int) -> str:
    """Format the first rows of a table. `total` also counts those beyond the status API's first page."""
    more = max(len(rows) - 1, total) - _SHOWN
    return f"{title}\n{table(rows[: _SHOWN + 1])}" + (f"\nand {more} more" if more > 0 else "")


def _sum(found: dict[str, Any], column: str) -> int:
    return sum(one[column] for one in found["controllers"])


def _each_object_once(rows: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    return list({one["uid"]: one for one in rows}.values())


_TASKS = ("TASK", "STATE", "FAILURES", "LAST ERROR")
_RUNNING = ("FOR", "CONTROLLER", "OBJECT", "ATTEMPT", "BECAUSE")


def _run(one: dict[str, Any], now: datetime.datetime) -> Sequence[str]:
    took = now - datetime.datetime.fromisoformat(one["since"])
    return (
        duration(max(took.total_seconds(), 0.0)),
        _who(one),
        _name(one),
        str(one["attempt"]),
        describe_triggers(one["triggers"]),
    )


_NOT_READY = ("RESOURCE", "OBJECT", "REASON")


def _not_ready(one: dict[str, Any]) -> Sequence[str]:
    return one["resource"], _name(one), describe_not_ready(one["not_ready"])


_DELETED = ("RESOURCE", "OBJECT", "REASON")


def _deleted(one: dict[str, Any]) -> Sequence[str]:
    return one["resource"], _name(one), one_line(one["deletion"] or "")


_FAILING = ("CONTROLLER", "OBJECT", "ATTEMPTS", "NEXT", "MESSAGE")


def _failure(one: dict[str, Any]) -> Sequence[str]:
    attempts = "" if one["attempt"] is None else str(max(one["attempt"] - 1, 1))
    return _who(one), _name(one), attempts, _next(one), one_line(one["message"] or "")


def _who(one: dict[str, Any]) -> str:
    """Name a row's controller, and the handler if it is one of kopf's."""
    return f"{one['controller']} ({one['handler']})" if one.get("handler") else str(one["controller"])


def _next(one: dict[str, Any]) -> str:
    if one["state"] == "running":
        return "running"
    return "on change" if one["due_in"] is None else f"in {duration(one['due_in'])}" if one["due_in"] else "now"


def _name(one: dict[str, Any]) -> str:
    return f"{one['namespace']}/{one['name']}" if one["namespace"] else str(one["name"])


def _throttling(controller: dict[str, Any]) -> str:
    count = controller["throttled"]
    who = "1 object has waited for" if count == 1 else f"{count} objects have waited for up to"
    waited = duration(controller["throttled_for"])
    return f"{controller['controller']} is throttled by an external service: {who} {waited}."


def _unwatched_resources(found: dict[str, Any]) -> Iterator[str]:
    if not (found["operator"]["ready"] or found["streams"]):
        return  # before startup and after shutdown, the watched resources are unknown
    for name in dict.fromkeys(one["resource"] for one in found["controllers"] if not one["served"]):
        yield f"{name} is not watched: its CRD or the watched namespace does not exist."


def _watch_problems(streams: Sequence[dict[str, Any]]) -> Iterator[str]:
    for one in streams:
        if one["problem"]:
            yield f"Cannot watch {one['stream']}: {one_line(one['problem'])}"
        elif not one["listed"]:
            yield (
                f"The initial list request for {one['stream']} has not succeeded yet ({one['failures']} "
                "failures in a row)."
            )
        elif one["silent"]:
            yield (
                f"The watch on {one['stream']} has had no event or bookmark for "
                f"{duration(one['silent_for'])}; the cache may be stale."
            )


def _task(task: dict[str, Any]) -> tuple[str, ...]:
    return task["task"], task["state"], str(task["failures"]), one_line(task["message"])


def _poll_problems(polls: dict[str, str]) -> Iterator[str]:
    for name, error in polls.items():
        if error != "ok":
            yield f"The poll handler {name} is failing: {one_line(error)}"
