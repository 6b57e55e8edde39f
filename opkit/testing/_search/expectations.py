"""Decide which differences from the run without faults a correct operator can show."""

from __future__ import annotations

import collections
import dataclasses
import re
from collections.abc import Collection, Sequence

from opkit.testing._cluster_state import GENERATION, MISSING, Difference, Key, Path, RandomValues, State, value_at
from opkit.testing._search.recording import Recording, Round, Step
from opkit.testing._search.tracer import Position

# The usual words with which a spec stops an operator, and with which a status rejects a spec.
_PAUSE = re.compile("pause|suspend|hibernat", re.IGNORECASE)
_REJECTION = re.compile(
    "invalid|error|fail|refus|reject|denied|unsupported|cannot|can't|must|not ?allowed", re.IGNORECASE
)


@dataclasses.dataclass(frozen=True, slots=True)
class Comparison:
    """Hold the result of comparing an attempt's cluster with the expected one."""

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
        if not (found := [one for one in self.differences(step.state, state) if (one.key, one.path) not in ignored]):
            return Comparison()
        rest = self._not_in(found, step.later)
        rest = [one for one in rest if one.path[:1] != ("status",) or one.path[1] not in optional_results]
        is_ahead = len(rest) < len(found)
        # An operator that changes something in every reconcile is not idempotent.
        if step.resynced and not self.differences(*step.resynced):
            before, rest = rest, self._not_in(rest, step.resynced)
            has_filtered = any(one.changes and not one.calls for one in self.recording.rounds[: position[0] + 1])
            is_ahead |= has_filtered and len(rest) < len(before)
        if step.restarted and not self.differences(*step.restarted):
            added = [one for one in rest if one.path and one.wanted is MISSING]
            rest = [one for one in rest if one not in added] + self._not_in(added, step.restarted)
        return Comparison(rest, is_ahead and not rest)

    def _not_in(self, found: Sequence[Difference], states: Sequence[State]) -> list[Difference]:
        masked = [self.random.masked(state) for state in states]
        return [one for one in found if all(value_at(state, one.key, one.path) != one.found for state in masked)]

    def _changes_of(self, number: int) -> list[Difference]:
        """Return what the test has changed in a round, with `wanted` as the old value and `found` as the new one."""
        rounds = self.recording.rounds
        return self.differences(rounds[number - 1].steps[-1].state if number else {}, rounds[number].changed)

    def counters(self, position: Position, wrong: Sequence[Difference]) -> set[tuple[Key, Path]]:
        """Return the fields that are one behind after a missed state, such as a revision or a fake's sequential ID."""
        between = self.random.masked(self.recording.rounds[position[0] - 1].steps[-1].state)
        edits = [(str(one.wanted), str(one.found)) for one in self._changes_of(position[0]) if one.path]
        return {
            (one.key, one.path)
            for one in wrong
            if one.found == value_at(between, one.key, one.path)
            and _is_next(one.found, one.wanted)
            and not any(old in str(one.found) and new in str(one.wanted) for old, new in edits)
        }

    def _is_history(self, difference: Difference, number: int, between: State) -> bool:
        """Return whether what is missing is a record of the state `between`, which the round `number` has replaced."""
        key, path, wanted, found = difference
        if path:
            return _lacks_only(wanted, found, value_at(between, key, path))
        if found is not MISSING or key not in between:
            return False
        edits = [one for one in self._changes_of(number) if one.path]
        words = {one.wanted for one in edits if isinstance(one.wanted, str) and one.wanted}
        text = " ".join([key.name, *map(str, between[key].values())])
        if any(re.search(rf"(?<![a-z\d]){re.escape(word)}(?![a-z\d])", text) for word in words):
            return True
        # A number in the name may be the generation, unless it could also be the index of a replica.
        generations = {between[one.key].get(GENERATION) for one in edits if one.key in between}
        generations -= {one.wanted for one in edits if isinstance(one.wanted, int)}
        prefix, _, suffix = key.name.rpartition("-")
        return suffix in map(str, generations) and key._replace(name=f"{prefix}-0") not in between

    def depends_on_intermediate_state(self, position: Position, wrong: Sequence[Difference], between: State) -> bool:
        """
        Return whether a correct operator differs like this, after it has missed the state between two rounds.

        `between` is the attempt's state at that time. The result for that state can remain if it is written only once,
        if it is kept as history, or if the second round stops the operator, as a pause or an invalid spec does.
        """
        first, second = self.recording.rounds[position[0] - 1 : position[0] + 1]
        step = self.step_at(position)
        if step is None or not wrong:
            return False
        result, missed = self.random.masked(first.steps[-1].state), self.random.masked(between)
        if all(self._is_history(one, position[0], result) for one in wrong):
            return True
        remains = [
            one
            for one in wrong
            if value_at(missed, one.key, one.path) != value_at(result, one.key, one.path) == one.wanted
        ]
        for one in remains:
            if MISSING not in (one.wanted, one.found) and one.found != value_at(missed, one.key, one.path):
                return True  # written only once, but for the newer state
        reaction = self.differences(second.changed, step.state)
        if remains and _is_rejection(second, reaction):
            return True
        return len(remains) == len(wrong) and self._may_remain(position[0], remains, step, reaction)

    def _may_remain(
        self, number: int, remains: Sequence[Difference], step: Step, reaction: Sequence[Difference]
    ) -> bool:
        """Return whether the round `number` gives the operator a reason not to make up for the one before it."""
        first, second = self.recording.rounds[number - 1 : number + 1]
        if deleted := [one.deletes for one in second.changes if one.deletes is not None]:
            return all(one.wanted is not MISSING for one in remains) or any(key in step.state for key in deleted)
        edits = self._changes_of(number)
        if any(_PAUSE.search(f"{one.path} {one.found}") for one in edits):
            return True
        if any(one.method == "advance" for one in first.steps) and len({call.at for call in first.calls}) > 1:
            return True  # the work of a schedule
        earlier = {(one.key, one.path) for one in self._changes_of(number - 1)}
        if second.calls and any(one.path and (one.key, one.path) in earlier for one in edits):
            return False  # the operator acts only on a value that it can miss
        return all(one.path[:1] in (("status",), ("metadata",)) for one in reaction)


def _is_rejection(changes: Round, reaction: Sequence[Difference]) -> bool:
    """Return whether the operator has rejected a round's changes, by failing or in a status."""
    if changes.calls and changes.calls[-1].outcome == "failure":
        return True
    written = (one for one in reaction if one.path[:1] == ("status",) and one.found not in (MISSING, "", False))
    return any(_REJECTION.search(f"{one.path[-1]} {one.found}") for one in written)


def has_swapped_values(wrong: Sequence[Difference]) -> bool:
    """Return whether objects have each other's values, as when a fake numbers them in the order of its calls."""
    fields = collections.defaultdict(list)
    for one in wrong:
        fields[one.key.kind, one.path].append(one)
    return any(
        path and sorted(repr(one.wanted) for one in some) == sorted(repr(one.found) for one in some)
        for (_, path), some in fields.items()
    )


def _is_next(value: object, following: object) -> bool:
    """Return whether two values are equal but for their last number, which the second has incremented."""
    match = re.fullmatch(r"(.*?)(\d+)(\D*)", str(value))
    if match is None:
        return False
    return str(following) == f"{match[1]}{int(match[2]) + 1:0{len(match[2])}}{match[3]}"


def _lacks_only(wanted: object, found: object, earlier: object) -> bool:
    """Return whether a list lacks only items that an earlier state has added to it."""
    if not (isinstance(wanted, list) and isinstance(found, list) and isinstance(earlier, list)):
        return False
    return (
        len(found) < len(wanted)
        and all(item in wanted for item in found)
        and all(item in found or item in earlier for item in wanted)
    )
