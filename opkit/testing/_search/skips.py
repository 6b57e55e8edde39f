"""List the rules by which the search skips an attempt, because its result says nothing about the operator."""

import dataclasses
import enum

import pytest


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

    # The operator has missed the state between two changes; see `missed_states.py`.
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
