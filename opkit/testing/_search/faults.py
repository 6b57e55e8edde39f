"""List the faults that a recorded test could meet, and describe them."""

import dataclasses
from collections.abc import Iterator, Sequence
from typing import Literal

from opkit.testing._search.recording import Point, Recording

Effect = Literal["kill-before", "kill-after", "500", "conflict", "lost-response"]

_TEXTS: dict[Effect, str] = {
    "kill-before": "killed before {}",
    "kill-after": "killed after {}",
    "500": "error 500 when {}",
    "conflict": "conflict when {}",
    "lost-response": "response lost after {}",
}

# The changes and handlers that a description names.
_NAMED = 3


@dataclasses.dataclass(frozen=True, slots=True)
class RequestFault:
    effect: Effect
    point: Point
    missed_round = None

    @property
    def name(self) -> str:
        return f"{self.effect}:{self.point.name}"

    def __str__(self) -> str:
        return _TEXTS[self.effect].format(self.point.action) + (f" ({self.point.where})" if self.point.where else "")


@dataclasses.dataclass(frozen=True, slots=True)
class Outage:
    """Describe an operator that is down, or whose watches are behind, from one round's changes to another's."""

    is_down: bool
    resource: str
    """The plural whose watches are behind, or `*`."""
    first: int
    last: int
    circumstances: str

    @property
    def missed_round(self) -> int | None:
        """Return the round whose state the operator never sees, if the outage lasts for two."""
        return self.first if self.first < self.last else None

    @property
    def name(self) -> str:
        what = "down" if self.is_down else "behind" if self.resource == "*" else f"behind:{self.resource}"
        return f"{what}:{self.first + 1}" + (f"-{self.last + 1}" if self.last > self.first else "")

    def __str__(self) -> str:
        watch = "watches behind" if self.resource == "*" else f"watch of {self.resource} behind"
        return f"{'down' if self.is_down else watch} while the test {self.circumstances}"


Fault = RequestFault | Outage


def faults_of(recording: Recording) -> list[Fault]:
    """Return all faults. Those at repeated requests come last, so that a limit on attempts drops them first."""
    points = sorted(recording.points, key=lambda point: point.repetition)
    at_requests = [RequestFault(effect, point) for point in points for effect in _effects(point)]
    first = [fault for fault in at_requests if not fault.point.repetition]
    return [*first, *_outages(recording), *at_requests[len(first) :]]


def _effects(point: Point) -> Sequence[Effect]:
    if not point.is_write:
        return ["500"]
    effects: list[Effect] = ["kill-after", "kill-before", "500", "lost-response"]
    return [*effects, "conflict"] if point.can_conflict else effects


def _outages(recording: Recording) -> Iterator[Outage]:
    for length in (1, 2):
        for first in range(len(recording.rounds) - length + 1):
            rounds = recording.rounds[first : first + length]
            last = first + length - 1
            if not all(round_.changes and round_.steps for round_ in rounds):
                continue
            changes = [f"{change.text} ({change.where})" for round_ in rounds for change in round_.changes]
            handlers = list({f"{name} ({where})": None for round_ in rounds for name, where in round_.handlers.items()})
            text = _listed(changes) + (f", normally handled by {_listed(handlers)}" if handlers else "")
            # An operator that has not started yet is down anyway.
            if rounds[0].is_started or length > 1:
                yield Outage(True, "*", first, last, text)
            if rounds[0].is_started:
                yield Outage(False, "*", first, last, text)
            if len(recording.watched) > 1:
                for resource in sorted(recording.watched & {plural for round_ in rounds for plural in round_.written}):
                    yield Outage(False, resource, first, last, text)


def _listed(items: Sequence[str]) -> str:
    if len(items) > _NAMED:
        items = [*items[: _NAMED - 1], f"{len(items) - _NAMED + 1} more"]
    return items[0] if len(items) == 1 else f"{', '.join(items[:-1])} and {items[-1]}"
