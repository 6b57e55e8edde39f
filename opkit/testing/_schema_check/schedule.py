"""
Tell what an operator does on a schedule from what a change causes.

The check compares states from different times. So it first leaves an object alone, and learns what time alone changes:

- A rotating field changes in place, like a password. It is not compared.
- A run is a child that is created on schedule, like a Job. Only runs that start after a change are compared, because
  earlier ones rightly keep the old spec.
"""

import collections
import dataclasses
import itertools
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from opkit.testing._cluster.state import GENERATE_NAME, Fields, Key, Path, State, varying_paths

NEXT_RUN = "<next run>"
"""Stands for the part of a run's name that differs each time."""

_MIN_REPEATS = 6

Shape = tuple[str, frozenset[Path]]
"""A kind and the paths of its fields, by which an earlier run is recognized."""


class Tick(NamedTuple):
    """Describe a moment at which the operator changed the cluster, although only time had passed."""

    time: float
    before: State
    after: State
    created: State
    is_exact: bool
    """Whether every timer since the previous tick has run on time."""

    @property
    def updated(self) -> list[Key]:
        kept = (self.before.keys() & self.after.keys()) - self.created.keys()
        return [key for key in kept if self.before[key] != self.after[key]]


@dataclasses.dataclass(slots=True)
class Schedule:
    """Hold what time alone changes. A schedule is false if nothing recurs."""

    recurring_kinds: set[str] = dataclasses.field(default_factory=set)
    irregular_kinds: set[str] = dataclasses.field(default_factory=set)
    rotating_paths: dict[Key, set[Path]] = dataclasses.field(default_factory=dict)
    run_paths: dict[str, set[Path]] = dataclasses.field(default_factory=dict)
    """For each kind that has runs, the fields that differ among them."""
    run_shapes: set[Shape] = dataclasses.field(default_factory=set)
    is_exact: bool = True
    """Whether it was learned without skipping polls, which can make the operator miss a run."""

    def __bool__(self) -> bool:
        return bool(self.recurring_kinds)

    def learn(self, ticks: Sequence[Tick]) -> None:
        """Add what happened while an object was left alone."""
        previous_runs: dict[str, list[Fields]] = {}
        for tick in ticks:
            self.is_exact &= tick.is_exact
            for key in tick.updated:
                self.rotating_paths.setdefault(key, set()).update(varying_paths([tick.before[key]], [tick.after[key]]))
            for kind in {key.kind for key in tick.created}:
                runs = [fields for key, fields in tick.created.items() if key.kind == kind]
                paths = self.run_paths.setdefault(kind, {GENERATE_NAME})
                paths.update(varying_paths(previous_runs.get(kind, runs), runs))
                previous_runs[kind] = runs
        self.run_shapes |= self.shapes_of_runs(ticks)
        for kind, times in self.times_by_kind(ticks).items():
            if len(times) >= _MIN_REPEATS:
                self.recurring_kinds.add(kind)
            if len(_gaps(times)) > 1:
                self.irregular_kinds.add(kind)

    def times_by_kind(self, ticks: Sequence[Tick]) -> dict[str, list[float]]:
        times = collections.defaultdict(list)
        for tick in ticks:
            rotated_kinds = {key.kind for key in tick.updated} - self.run_paths.keys()
            for kind in rotated_kinds | {key.kind for key in tick.created}:
                times[kind].append(tick.time)
        return times

    def periods(self, ticks: Sequence[Tick]) -> dict[str, int]:
        """Return the seconds between these ticks, for each kind with a regular schedule."""
        if not all(tick.is_exact for tick in ticks):
            return {}
        times = self.times_by_kind(ticks)
        regular_kinds = sorted(self.recurring_kinds - self.irregular_kinds)
        return {kind: min(gaps) for kind in regular_kinds if (gaps := _gaps(times[kind]))}

    def shapes_of_runs(self, ticks: Sequence[Tick]) -> set[Shape]:
        """Return the shapes of the runs that started in these ticks, also after updates."""
        runs = {key for tick in ticks for key in tick.created if key.kind in self.run_paths}
        return {self._shape(key, tick.after[key]) for tick in ticks for key in runs & {*tick.created, *tick.updated}}

    def comparable(self, state: State, ticks: Sequence[Tick], run_shapes: Collection[Shape]) -> State:
        """Return a state without rotating fields and runs, plus one entry for each distinct run in `ticks`."""
        lasting = {
            key: _without(fields, self.rotating_paths.get(key, ()))
            for key, fields in state.items()
            if key.kind not in self.run_paths or self._shape(key, fields) not in run_shapes
        }
        return lasting | self._distinct_runs(ticks)

    def _distinct_runs(self, ticks: Sequence[Tick]) -> State:
        groups: dict[Key, dict[str, Fields]] = collections.defaultdict(dict)
        for tick in ticks:
            for key, fields in tick.created.items():
                if key.kind in self.recurring_kinds and key.kind in self.run_paths:
                    constant = _without(fields, self.run_paths[key.kind])
                    name = "-".join([*owners_of(fields), NEXT_RUN])
                    groups[key._replace(name=name)][repr(sorted(constant.items()))] = constant
        return {
            key._replace(name=f"{key.name} (number {number})") if number > 1 else key: runs[content]
            for key, runs in groups.items()
            for number, content in enumerate(sorted(runs), 1)
        }

    def _shape(self, key: Key, fields: Fields) -> Shape:
        return key.kind, frozenset(_without(fields, self.run_paths[key.kind]))


def owners_of(fields: Fields) -> Mapping[str, str]:
    references = ("metadata", "ownerReferences")
    return {path[2]: value for path, value in fields.items() if path[:2] == references and path[3:] == ("kind",)}


def _gaps(times: Iterable[float]) -> set[int]:
    return {round(later - earlier) for earlier, later in itertools.pairwise(times)}


def _without(fields: Fields, prefixes: Collection[Path]) -> Fields:
    return {
        path: value for path, value in fields.items() if not any(path[: len(prefix)] == prefix for prefix in prefixes)
    }
