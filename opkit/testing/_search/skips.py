"""
Decide when the search skips an attempt, because its result says nothing about the operator.

Most rules accept what a correct operator shows after it has missed the state between two changes. Each is a function
that returns its evidence, or "" if it does not apply. A test declares all other cases with `checkpoint()`.
"""

import dataclasses
import enum
import re
from collections.abc import Callable, Mapping, Sequence

import pytest

from opkit.testing._cluster.state import GENERATION, MISSING, Difference, Key, Path, State, value_at
from opkit.testing._search.recording import Round


class Rule(enum.Enum):
    """Name a reason for a skip. The summary prints the name and the value."""

    # The test can't go on, or can't be compared with the baseline.
    NEEDS_OPERATOR = "the test needs a state that the stopped operator could not produce"
    AHEAD = "the test does not expect the operator to be further after an extra run"
    NOT_REPEATED = "the operator did not repeat the request"
    EXHAUSTED_MOCK = "a mock has run out of values in its side_effect"
    SWAPPED_VALUES = "the result depends on the order in which the objects are handled"
    REAL_ORDER = "concurrent real work finishes in any order, and the result changes with it"
    BASELINE_VALUES = "the test can't continue with the calls, logs and times of the run without faults"
    LEAKED_STATE = "a failed attempt has left state behind"
    OWN_SKIP = "the test skips itself"

    # The operator has missed the state between two changes.
    CHECKPOINT = "the test declares that the operator must see a state"
    HISTORY = "only a record of the missed state is lacking"
    WRITTEN_ONCE = "a value is written only for the first state that the operator sees"
    FAILED_RUN = "the handler fails after the next change"
    DELETION = "the next change is a deletion"
    SCHEDULE = "scheduled work was due during the outage"
    NO_REACTION = "the operator writes at most a status or metadata after the next change"

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")


@dataclasses.dataclass(frozen=True, slots=True)
class Skip:
    rule: Rule
    evidence: str


class AttemptSkipped(pytest.skip.Exception):  # type: ignore[misc,name-defined]
    """End a run of a test. Unlike an `Exception`, it passes the test's `except` blocks."""

    def __init__(self, rule: Rule, evidence: str) -> None:
        super().__init__(rule.value)
        self.skip = Skip(rule, evidence)


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class MissedState:
    """
    Hold the facts about an attempt whose operator has missed one round, and has then seen the next.

    In the edits and the reaction, `wanted` is the old value and `found` the new one.
    """

    wrong: Sequence[Difference]
    """How the attempt differs from the baseline now."""
    missed_round: Round
    next_round: Round
    missed_edits: Sequence[Difference]
    next_edits: Sequence[Difference]
    """The fields that the test has changed in the next round."""
    reaction: Sequence[Difference]
    """What the operator has changed in the next round of the baseline."""
    baseline_between: State
    attempt_between: State
    """The attempt's state between the two rounds."""
    baseline_now: State

    @property
    def lost(self) -> list[Difference]:
        """Return the differences that are results of the missed round, and that the baseline still has."""
        return [
            difference
            for difference in self.wrong
            if _value(self.attempt_between, difference)
            != _value(self.baseline_between, difference)
            == difference.wanted
        ]

    @property
    def deleted(self) -> list[Key]:
        return [change.deletes for change in self.next_round.changes if change.deletes is not None]

    @property
    def may_have_stopped(self) -> bool:
        """Return whether only the missed round's results differ, as they would if an edit had stopped the operator."""
        return len(self.lost) == len(self.wrong) and not self.deleted


def explain(facts: MissedState) -> Skip | None:
    """Return the first rule by which a correct operator can differ like this, with its evidence."""
    for rule, find_evidence in _RULES.items():
        if evidence := find_evidence(facts):
            return Skip(rule, evidence)
    return None


def lagging_counters(facts: MissedState) -> set[tuple[Key, Path]]:
    """Return the fields that are one behind, such as a revision or a fake's sequential ID, but no copy of an edit."""
    edits = [(str(edit.wanted), str(edit.found)) for edit in facts.next_edits]
    return {
        (field.key, field.path)
        for field in facts.wrong
        if field.found == _value(facts.baseline_between, field)
        and _is_next(field.found, field.wanted)
        and not any(old in str(field.found) and new in str(field.wanted) for old, new in edits)
    }


def _history(facts: MissedState) -> str:
    """Accept a list without the missed state's item, or the lack of an object of which each state gets its own."""
    return str(facts.wrong[0]) if all(_is_record(facts, difference) for difference in facts.wrong) else ""


def _written_once(facts: MissedState) -> str:
    """Accept a value that the baseline keeps from the missed state, and that the attempt has taken from the next."""
    for field in facts.lost:
        if MISSING not in (field.wanted, field.found) and field.found != _value(facts.attempt_between, field):
            return str(field)
    return ""


def _failed_run(facts: MissedState) -> str:
    """Accept lost results if the handler fails for the next state, even without a fault."""
    calls = facts.next_round.calls
    if facts.lost and calls and calls[-1].outcome == "failure":
        return f"{calls[-1].handler} fails for {calls[-1].name} in the run without faults"
    return ""


def _deletion(facts: MissedState) -> str:
    """Accept lost results before a deletion, but nothing that is left over once the object is gone."""
    if not facts.deleted or len(facts.lost) < len(facts.wrong):
        return ""
    has_leftovers = any(difference.wanted is MISSING for difference in facts.wrong)
    is_gone = all(key not in facts.baseline_now for key in facts.deleted)
    return "" if has_leftovers and is_gone else f"the test deletes {facts.deleted[0]}"


def _schedule(facts: MissedState) -> str:
    """Accept the lost results of runs that were due while the test let time pass."""
    times = {call.at for call in facts.missed_round.calls}
    has_advanced = any(step.method == "advance" for step in facts.missed_round.steps)
    if facts.may_have_stopped and has_advanced and len(times) > 1:
        return f"handlers normally run at {len(times)} times from {min(times):g} s to {max(times):g} s"
    return ""


def _no_reaction(facts: MissedState) -> str:
    """Accept lost results if the operator does no work for the next state, even without a fault."""
    missed_fields = {(edit.key, edit.path) for edit in facts.missed_edits}
    if facts.next_round.calls and any((edit.key, edit.path) in missed_fields for edit in facts.next_edits):
        return ""  # the operator acts only on a value that it can miss
    if facts.may_have_stopped and not any(map(_is_work, facts.reaction)):
        change = facts.next_round.changes[0]
        return f"the test {change.text} ({change.where})"
    return ""


_RULES: Mapping[Rule, Callable[[MissedState], str]] = {
    Rule.HISTORY: _history,
    Rule.WRITTEN_ONCE: _written_once,
    Rule.FAILED_RUN: _failed_run,
    Rule.DELETION: _deletion,
    Rule.SCHEDULE: _schedule,
    Rule.NO_REACTION: _no_reaction,
}


def _value(state: State, difference: Difference) -> object:
    return value_at(state, difference.key, difference.path)


def _is_work(write: Difference) -> bool:
    return write.path[:1] not in (("status",), ("metadata",))


def _is_lost_object(facts: MissedState, difference: Difference) -> bool:
    return not difference.path and difference.found is MISSING and difference.key in facts.baseline_between


def _is_record(facts: MissedState, difference: Difference) -> bool:
    """Return whether what the attempt lacks is a record of the missed state."""
    if _is_lost_object(facts, difference):
        return _has_successor(facts, difference.key) or _is_named_by_generation(facts, difference.key)
    return _lacks_only(difference.wanted, difference.found, _value(facts.baseline_between, difference))


def _has_successor(facts: MissedState, key: Key) -> bool:
    """Return whether the next round adds an object like this one, with an edit's new value in place of the old."""
    added = [new for new in facts.baseline_now.keys() - facts.baseline_between.keys() if new.kind == key.kind]
    return any(
        _places_of(edit.wanted, key, facts.baseline_between) & _places_of(edit.found, new, facts.baseline_now)
        for edit in facts.next_edits
        for new in added
    )


def _places_of(text: object, key: Key, state: State) -> set[Path]:
    """Return the paths at which an object contains a string, apart from those that any object has."""
    if not isinstance(text, str) or not text:
        return set()
    pattern = re.compile(rf"(?<![a-z\d]){re.escape(text)}(?![a-z\d])")
    fields = {("metadata", "name"): key.name, **state[key]}
    return {
        path
        for path, value in fields.items()
        if path[-1] not in ("apiVersion", "kind") and path != GENERATION and pattern.search(str(value))
    }


def _is_named_by_generation(facts: MissedState, key: Key) -> bool:
    """Return whether a name ends in the missed generation, unless that number could be the index of a replica."""
    between = facts.baseline_between
    generations = {value_at(between, edit.key, GENERATION) for edit in facts.next_edits} - {MISSING}
    generations -= {edit.wanted for edit in facts.next_edits if isinstance(edit.wanted, int)}
    prefix, _, suffix = key.name.rpartition("-")
    return suffix in map(str, generations) and key._replace(name=f"{prefix}-0") not in between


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
