"""
Merge the health, status and metrics responses of several processes into one response of the same form.

A problem in one process is reported for the whole operator, with that process's number.
"""

import itertools
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from opkit._endpoints.health import Phase
from opkit._endpoints.metrics.families import FAMILIES
from opkit._endpoints.status.failures import MAX_EXAMPLES, MAX_GROUPS

Responses = Mapping[int, dict[str, Any]]

MissingResponses = Mapping[int, str]
"""The reason why each child process did not respond, by process number, as a phrase such as "is starting"."""

# The merged phase is the first of these that any process is in.
_PHASES = (Phase.STARTING, Phase.LISTING, Phase.STOPPING, Phase.CUT_OFF, Phase.STANDBY, Phase.READY)


LABEL = "process"

_SAMPLE = re.compile(r"(?P<name>[^\s{]+)(?:\{(?P<labels>.*)\})?(?P<value>\s.*)")
_LABELS = re.compile(r'([^\s=,]+)="((?:[^"\\]|\\.)*)"')


def health(found: Responses, silent: MissingResponses, unhealthy: Iterable[int]) -> dict[str, Any]:
    """Merge the `/healthz` responses of child processes. A missing response fails only for those in `unhealthy`."""
    checks = _named((number, one["checks"]) for number, one in found.items())
    unhealthy = frozenset(unhealthy)
    checks |= {f"process {number}": {"ok": number not in unhealthy, "detail": why} for number, why in silent.items()}
    return {
        "ok": all(check["ok"] for check in checks.values()),
        "checks": checks,
        "failing": sum(one["failing"] for one in found.values()),
        "polls": _polls(found.values()),
        "probes": _named((number, one["probes"]) for number, one in found.items()),
    }


def _named(parts: Iterable[tuple[int, Mapping[str, Any]]]) -> dict[str, Any]:
    return {f"process {number}: {name}": value for number, part in parts for name, value in part.items()}


def _polls(found: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Merge the child processes' results ("ok" or an error) for each poll handler, keeping the first error."""
    merged: dict[str, str] = {}
    for one in found:
        for name, state in one["polls"].items():
            if merged.get(name, "ok") == "ok":
                merged[name] = state
    return merged


def readiness(found: Responses, silent: MissingResponses) -> dict[str, Any]:
    """Merge `/readyz` responses. The operator is ready if all processes are, or if any of them serves webhooks."""
    states = {
        **found,
        **{number: {"ready": False, "phase": Phase.STARTING, "reason": f"it {why}"} for number, why in silent.items()},
    }
    number, least = min(states.items(), key=lambda one: (_PHASES.index(Phase(one[1]["phase"])), one[0]))
    is_common = all(one["reason"] == least["reason"] for one in states.values())
    serves_webhooks = any(one.get("webhooks") for one in found.values())
    return {
        **({"webhooks": True} if serves_webhooks else {}),
        "ready": serves_webhooks or all(one["ready"] for one in states.values()),
        "phase": least["phase"],
        "reason": least["reason"] if is_common else f"process {number}: {least['reason']}",
    }


def overview(found: Responses, silent: MissingResponses, pid: int) -> dict[str, Any]:
    """Merge one or more `/api/v1/overview` responses, and add a row for each process."""
    first = next(iter(found.values()))
    operators = {number: one["operator"] for number, one in found.items()}
    return {
        "operator": _operator(operators, silent, pid),
        "controllers": _merge_rows(found, "controllers", _CONTROLLER, "controller"),
        "totals": {name: sum(one["totals"][name] for one in found.values()) for name in first["totals"]},
        "streams": _merge_rows(found, "streams", _STREAM, "stream"),
        "polls": _polls(found.values()),
        "undeclared_finalizers": _merge_rows(found, "undeclared_finalizers", _FINALIZER, "resource", "finalizer"),
        "loops": [loop for part in found.values() for loop in part.get("loops", ())],
    }


def _operator(found: Responses, silent: MissingResponses, pid: int) -> dict[str, Any]:
    first = next(iter(found.values()))
    shown = ("pid", "ready", "phase", "reason", "leadership", "lag")
    rows: dict[int, Any] = {number: {"silence": why} for number, why in silent.items()}
    rows |= {number: {"silence": None, **{key: one[key] for key in shown}} for number, one in found.items()}
    return {
        **first,
        "pid": pid,
        **readiness(found, silent),
        "leads": any(one["leads"] for one in found.values()),
        "leadership": _leadership([one["leadership"] for one in found.values()]),
        "time": max(one["time"] for one in found.values()),
        "uptime": max(one["uptime"] for one in found.values()),
        "lag": max(one["lag"] for one in found.values()),
        "processes": [{"process": number, **rows[number]} for number in sorted(rows)],
    }


def _leadership(parts: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Merge the leader election status of all child processes by summing their shard counts."""
    sums = {key: sum(one[key] or 0 for one in parts) for key in ("slots", "taking")}
    return {**parts[0], "identity": None, "term": None, **sums}


_Rule = Callable[[Iterable[Any]], Any]


def _max_or_none(values: Iterable[Any]) -> Any:
    return max((value for value in values if value is not None), default=None)


def _any_text(values: Iterable[str | None]) -> str | None:
    return next(filter(None, values), None)


def _sum_series(values: Iterable[Sequence[int]]) -> list[int]:
    """Sum time series element by element, aligned at the newest value, since a restarted process has fewer values."""
    newest_first = itertools.zip_longest(*map(reversed, values), fillvalue=0)
    return [sum(together) for together in newest_first][::-1]


# Every process knows all objects, but reconciles only some. Percentiles cannot be merged, so the highest is shown.
_CONTROLLER: Mapping[str, _Rule] = {
    "served": any, "objects": max, "running": sum, "limit": sum, "due": sum, "scheduled": sum, "failing": sum,
    "runs_per_minute": sum, "failures_per_minute": sum, "p50": _max_or_none, "p99": _max_or_none,
    "history": _sum_series, "not_ready": sum, "throttled": sum, "throttled_for": max,
}  # fmt: skip
_STREAM: Mapping[str, _Rule] = {
    "listed": all,
    "silent_for": max,
    "silent": any,
    "failures": max,
    "problem": _any_text,
}
_FINALIZER: Mapping[str, _Rule] = {"objects": max, "terminating": max}


def _merge_rows(found: Responses, part: str, rules: Mapping[str, _Rule], *keys: str) -> list[dict[str, Any]]:
    """Merge the lists `part` of all responses: rows with the same `keys` become one, with a merge rule per field."""
    rows: dict[tuple[str, ...], list[dict[str, Any]]] = {}
    for one in found.values():
        for row in one.get(part, ()):
            rows.setdefault(tuple(row[key] for key in keys), []).append(row)
    return [
        {**same[0], **{name: rule(row[name] for row in same) for name, rule in rules.items() if name in same[0]}}
        for same in rows.values()
    ]


def failures(found: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Merge `/api/v1/failures` responses, adding up the failing objects with the same controller and error ID."""
    groups: dict[tuple[str, str], dict[str, Any]] = {}
    for one in (group for response in found for group in response["failures"]):
        before = groups.setdefault((one["controller"], one["id"]), {**one, "count": 0, "objects": []})
        before["count"] += one["count"]
        before["varies"] |= one["varies"] or one["message"] != before["message"]
        before["objects"] = (before["objects"] + one["objects"])[:MAX_EXAMPLES]
    return {"failures": sorted(groups.values(), key=lambda group: -group["count"])[:MAX_GROUPS]}


def explained(found: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Return the `opkit explain` response of the child process that the object is assigned to, or else the first."""
    found = list(found)
    return next((one for one in found if one["elsewhere"] is None), found[0])


def metrics(pages: Mapping[int, str]) -> str:
    """Merge Prometheus texts, with the label `process`. A metric's series stay together, as the format requires."""
    heads: dict[str, list[str]] = {}
    samples: dict[str, list[str]] = {}
    for number, page in pages.items():
        metric, new = "", False
        for line in page.splitlines():
            if line.startswith("# "):
                name = line.split(" ", 3)[2]
                if name != metric:
                    metric, new = name, name not in heads
                if new:
                    heads.setdefault(metric, []).append(line)
            elif line:
                samples.setdefault(metric, []).append(_labelled(line, number))
    return "".join(f"{line}\n" for metric in samples for line in (*heads.get(metric, ()), *samples[metric]))


def _labelled(line: str, number: int) -> str:
    found = _SAMPLE.fullmatch(line)
    if found is None:
        return line
    labels = found["labels"] or ""
    if f'{LABEL}="' in labels:  # rename the user's own label, as Prometheus does on a conflict
        labels = _LABELS.sub(lambda one: f"exported_{one[0]}" if one[1] == LABEL else one[0], labels)
    return f'{found["name"]}{{{LABEL}="{number}"{"," if labels else ""}{labels}}}{found["value"]}'


def parent_metric(name: str, values: Mapping[int, int]) -> str:
    """Return a metric that the parent process counts itself, as Prometheus text with one series per process."""
    return _head(name) + "".join(f'{name}{{{LABEL}="{number}"}} {value}\n' for number, value in values.items())


def parent_page(name: str, value: int) -> str:
    """Return the parent's value of a metric that the child processes may also have, as input for `merged`."""
    return f"{_head(name)}{name} {value}\n"


def _head(name: str) -> str:
    return f"# HELP {name} {FAMILIES[name].help}\n# TYPE {name} {FAMILIES[name].kind}\n"
