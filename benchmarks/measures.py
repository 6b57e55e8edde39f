"""Compute medians, ranges and ratios from the values of each peer and round."""

import dataclasses
import math
import statistics
from collections.abc import Sequence
from typing import Any


@dataclasses.dataclass(frozen=True)
class Spread:
    """Hold a median, a minimum and a maximum."""

    median: float
    low: float
    high: float

    @classmethod
    def of(cls, values: Sequence[float]) -> Spread:
        """Summarize the values. Raises `ValueError` if there are none."""
        if not values:
            raise ValueError("cannot compute the median of no values")
        return cls(statistics.median(values), min(values), max(values))


@dataclasses.dataclass
class Measure:
    """Hold one quantity of one peer, with a value for each round."""

    peer: str
    quantity: str
    unit: str
    values: list[float] = dataclasses.field(default_factory=list)

    @property
    def spread(self) -> Spread:
        return Spread.of(self.values)


@dataclasses.dataclass(frozen=True)
class Goal:
    """Bound opkit's value, as a ratio to a peer's or, without a peer, absolutely."""

    quantity: str
    bound: float
    peer: str | None = None
    at_least: bool = False

    def __str__(self) -> str:
        sign = "at least" if self.at_least else "at most"
        return f"{self.quantity} {sign} {self.bound:g}{f' of {self.peer}' if self.peer else ''}"

    def is_met(self, value: float) -> bool:
        return value >= self.bound if self.at_least else value <= self.bound


class Row:
    """Hold the results of one benchmark."""

    def __init__(self, name: str, title: str, goals: Sequence[Goal] = ()) -> None:
        self.name = name
        self.title = title
        self.goals = tuple(goals)
        self.measures: list[Measure] = []
        self.notes: list[str] = []
        self.summary: list[Sequence[str]] = []
        """A table, with its header, to print instead of a line for each measure."""

    def add(self, peer: str, quantity: str, unit: str, value: float) -> None:
        """Add the value of one round."""
        found = self.find(peer, quantity)
        if found is None:
            found = Measure(peer, quantity, unit)
            self.measures.append(found)
        found.values.append(value)

    def find(self, peer: str, quantity: str) -> Measure | None:
        for measure in self.measures:
            if (measure.peer, measure.quantity) == (peer, quantity):
                return measure
        return None

    def ratio(self, quantity: str, peer: str, subject: str = "opkit") -> Spread | None:
        """
        Return the subject's ratio to a peer, or `None` if either was not measured.

        Ratios are computed for each round, because a slow period of the machine affects both of its values.
        """
        ours, theirs = self.find(subject, quantity), self.find(peer, quantity)
        if ours is None or theirs is None:
            return None
        pairs = [(a, b) for a, b in zip(ours.values, theirs.values, strict=False) if b > 0]
        return Spread.of([a / b for a, b in pairs]) if pairs else None

    def verdicts(self) -> list[tuple[Goal, float, bool]]:
        """Return each measured goal, with its value and whether it is met."""
        found = []
        for goal in self.goals:
            reached = self._reached(goal)
            if reached is not None:
                found.append((goal, reached, goal.is_met(reached)))
        return found

    def _reached(self, goal: Goal) -> float | None:
        if goal.peer is not None:
            ratio = self.ratio(goal.quantity, goal.peer)
            return None if ratio is None else ratio.median
        measure = self.find("opkit", goal.quantity)
        return None if measure is None else measure.spread.median

    def as_dict(self) -> dict[str, Any]:
        """Return the results as JSON-compatible data."""
        return {
            "row": self.name,
            "title": self.title,
            "measures": [dataclasses.asdict(measure) for measure in self.measures],
            "goals": [{"goal": str(goal), "reached": reached, "met": met} for goal, reached, met in self.verdicts()],
            "notes": self.notes,
        }


def percentile(values: Sequence[float], percent: float) -> float:
    """Return the nearest-rank percentile."""
    if not values:
        raise ValueError("cannot compute a percentile of no values")
    ordered = sorted(values)
    rank = max(1, math.ceil(len(ordered) * percent / 100))
    return ordered[rank - 1]
