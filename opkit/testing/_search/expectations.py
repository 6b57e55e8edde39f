"""Decide which differences from the run without faults a correct operator can show."""

import collections
import dataclasses
from collections.abc import Collection, Sequence

from opkit.testing._cluster.state import MISSING, Difference, Key, Path, RandomValues, State, value_at
from opkit.testing._search.recording import Recording, Step
from opkit.testing._search.skips import MissedState
from opkit.testing._search.tracer import Position


@dataclasses.dataclass(frozen=True, slots=True)
class Comparison:
    wrong: Sequence[Difference] = ()
    is_ahead: bool = False
    """Whether the operator is further than the test expects, because it was called more often."""


class Expectations:
    """Compare an attempt's states with those of a recording."""

    def __init__(self, recording: Recording) -> None:
        self.recording = recording
        self.random = RandomValues()

    def step_at(self, position: Position) -> Step | None:
        """Return the recorded step. For a test that polls until a condition holds, that may be its round's last."""
        number, index = position
        steps = self.recording.rounds[number].steps if number < len(self.recording.rounds) else []
        return steps[min(index, len(steps) - 1)] if steps else None

    def differences(self, wanted: State, found: State) -> list[Difference]:
        return self.random.differences(wanted, found)

    def compare(
        self, position: Position, state: State, optional_results: Collection[str], ignored: Collection[tuple[Key, Path]]
    ) -> Comparison:
        """Compare the state after a step. `optional_results` are status fields that need not be written."""
        if (step := self.step_at(position)) is None:
            return Comparison()
        found = [item for item in self.differences(step.state, state) if (item.key, item.path) not in ignored]
        if not found:
            return Comparison()
        rest = self._not_in(found, step.later)
        rest = [item for item in rest if item.path[:1] != ("status",) or item.path[1] not in optional_results]
        is_ahead = len(rest) < len(found)
        # An operator that changes something in every reconcile is not idempotent.
        if step.resynced and not self.differences(*step.resynced):
            before = rest
            rest = self._not_in(rest, step.resynced)
            has_filtered = any(
                round_.changes and not round_.calls for round_ in self.recording.rounds[: position[0] + 1]
            )
            is_ahead |= has_filtered and len(rest) < len(before)
        if step.restarted and not self.differences(*step.restarted):
            added = [item for item in rest if item.path and item.wanted is MISSING]
            rest = [item for item in rest if item not in added] + self._not_in(added, step.restarted)
        return Comparison(rest, is_ahead and not rest)

    def _not_in(self, found: Sequence[Difference], states: Sequence[State]) -> list[Difference]:
        masked = [self.random.masked(state) for state in states]
        return [item for item in found if all(value_at(state, item.key, item.path) != item.found for state in masked)]

    def missed_state(self, position: Position, wrong: Sequence[Difference], between: State) -> MissedState:
        """Collect the facts about an attempt that has missed the previous round, which left it in `between`."""
        number = position[0]
        missed_round, next_round = self.recording.rounds[number - 1 : number + 1]
        step = self.step_at(position)
        assert step is not None, "an outage ends in a round with steps"
        return MissedState(
            wrong=wrong,
            missed_round=missed_round,
            next_round=next_round,
            missed_edits=self._edits_of(number - 1),
            next_edits=self._edits_of(number),
            reaction=self.differences(next_round.changed, step.state),
            baseline_between=self.random.masked(missed_round.steps[-1].state),
            attempt_between=self.random.masked(between),
            baseline_now=self.random.masked(step.state),
        )

    def _edits_of(self, number: int) -> list[Difference]:
        """Return the fields that the test has changed in a round."""
        rounds = self.recording.rounds
        before = rounds[number - 1].steps[-1].state if number else {}
        return [edit for edit in self.differences(before, rounds[number].changed) if edit.path]


def find_swapped_value(wrong: Sequence[Difference]) -> Difference | None:
    """Return a field in which objects have each other's values, as when a fake numbers them in the order of calls."""
    by_path = collections.defaultdict(list)
    for difference in wrong:
        by_path[difference.key.kind, difference.path].append(difference)
    for (_, path), fields in by_path.items():
        if path and sorted(repr(field.wanted) for field in fields) == sorted(repr(field.found) for field in fields):
            return fields[0]
    return None
