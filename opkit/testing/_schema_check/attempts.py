"""Try one variant, or a second copy of the example, in new clusters, and return the findings."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import re
from collections.abc import Callable, Iterator

from opkit._core.api.body import Raw
from opkit.errors import ApiError, OpkitError
from opkit.testing._cluster_state import MISSING, Difference, RandomValues, differences
from opkit.testing._references import Handle
from opkit.testing._schema_check.comparisons import collisions, leftovers, overwritten, replaced, stale, summary
from opkit.testing._schema_check.report import Finding
from opkit.testing._schema_check.results import Problem, Result, problem_of
from opkit.testing._schema_check.trial import DELETION_TIMEOUT, Trial
from opkit.testing._schema_check.variants import ALL_ERRORS, NAME, Variant

NewTrial = Callable[[bool, int], contextlib.AbstractContextManager[Trial]]
"""Opens a quick or a thorough trial. The number selects other UIDs, times and generations."""


@dataclasses.dataclass(frozen=True, slots=True)
class Creation:
    """Hold the result of a creation, what it did to other objects, and the findings up to the deletion."""

    result: Result
    changes: list[Difference]
    findings: list[Finding]


def create(new_trial: NewTrial, is_thorough: bool, variant: Variant, salt: int = 0) -> Creation:
    """Create and delete a variant. Raises `ApiError` if a webhook denies it."""
    with new_trial(is_thorough, salt) as trial:
        before = trial.prepare()
        handle, new = trial.create(variant.manifest, generation=1 + 10 * salt)
        findings = [_finding(variant, "on creation", new.error)] if new.error else []
        findings += [_finding(variant, "on deletion", problem) for problem in _deletion(trial, handle, before)]
    changes = [difference for difference in differences(before.state, new.state) if difference.key != new.key]
    return Creation(new, changes, findings)


@dataclasses.dataclass(frozen=True, slots=True)
class Attempts:
    """Run the attempts for one example, whose creation had the result `reference`."""

    example: Raw
    reference: Result
    new_trial: NewTrial
    is_thorough: bool
    random_values: RandomValues

    def thorough(self, variant: Variant, samples: int) -> Attempts:
        """Return attempts that wait for slow operators, and know which values in a variant's children are random."""
        random_values = copy.deepcopy(self.random_values)
        with contextlib.suppress(OpkitError):  # `vary` reports it
            states = [create(self.new_trial, True, variant, salt).result.state for salt in range(samples)]
            for state in states[1:]:
                random_values.learn(states[:1], [state])
        return dataclasses.replace(self, is_thorough=True, random_values=random_values)

    def vary(self, variant: Variant) -> Creation:
        """Create a variant, and edit the example into it. The findings are those of both."""
        creation = Creation(dataclasses.replace(self.reference, refusal="denied"), [], [])
        step = "on creation"
        try:
            with contextlib.suppress(ApiError):  # the webhook that denies it may allow the edit
                creation = create(self.new_trial, self.is_thorough, variant)
            step = "after an edit"
            if variant.path != NAME and variant.value is not None:  # a merge patch can't set a null
                with self.new_trial(self.is_thorough, 0) as trial:
                    before = trial.prepare()
                    handle, first = trial.create(self.example)
                    creation.findings.extend(self._edit(trial, handle, first, variant, creation))
                    # This also removes the object from the test's fakes, which all trials share.
                    problems = [problem for problem in _deletion(trial, handle, before) if problem.check != "leftover"]
                    step = "on deletion after an edit"
                    creation.findings.extend(_finding(variant, step, problem) for problem in problems)
        except OpkitError as error:  # such as `Endless`, or a crash of a webhook
            creation.findings.append(_finding(variant, step, problem_of(error)))
        return creation

    def _edit(self, trial: Trial, handle: Handle, first: Result, variant: Variant, new: Creation) -> Iterator[Finding]:
        """Edit the example into a variant, and undo that. If it changes Pods, repeat both with failing Pods."""
        templates = len(trial.templates)
        if not (edited := trial.edit(handle, self.example, variant.manifest)):
            return
        changes_pods = len(trial.templates) > templates
        is_declined = self.is_declined(variant, new)
        is_applied = not (is_declined or edited.has_failed or edited.turned_false(new.result))
        renames = _counts_renames(variant)
        problems = list(replaced(first, edited, self.reference.state, counts_renames=renames))
        if error := (not new.result.error and edited.error) or (not is_declined and edited.missing):
            problems.append(error)
        if is_applied:
            problems += self._stale("edit", new.result, edited, first, "unlike with a new object")
        yield from (_finding(variant, "after an edit", problem) for problem in problems)

        if not (undone := trial.edit(handle, variant.manifest, self.example)):
            return
        # An operator may refuse to take back an edit, such as an upgrade, but only if it has applied it.
        is_refused = is_applied and _refuses(undone, first)
        problems = list(replaced(edited, undone, new.result.state, counts_renames=renames)) if is_applied else []
        if not is_refused:
            problems += self._recovery("edit", first, undone, edited) or _stuck(undone, first)
        yield from (_finding(variant, "after the edit is undone", problem) for problem in problems)

        if is_applied and changes_pods and not is_refused and not problems:
            yield from self._rollback(trial, handle, undone, variant)

    def _rollback(self, trial: Trial, handle: Handle, before: Result, variant: Variant) -> Iterator[Finding]:
        """Edit the example into a variant whose Pods never become ready, and undo that."""
        failing = trial.edit(handle, self.example, variant.manifest, has_failing_pods=True)
        if failing and (restored := trial.edit(handle, variant.manifest, self.example)):
            problems = [failing.error] if failing.error else self._recovery("rollback", before, restored, failing)
            step = "after undoing an edit whose Pods never become ready"
            yield from (Finding(problem, str(variant), step) for problem in problems)

    def is_declined(self, variant: Variant, new: Creation) -> bool:
        """Return whether a new object with a variant's spec fails, is refused, or stops all work, as `paused` does."""
        turned_false = new.result.turned_false(self.reference)
        is_not_ready = any(condition.startswith("Ready=") for condition in turned_false)
        if new.result.has_failed or not new.result.was_handled or is_not_ready:
            return True
        # Without its last item, an object has no children either, but the old ones must go.
        is_removal = variant.value in (MISSING, [], {}) and not isinstance(variant.old_value, bool)
        return not new.changes and (bool(turned_false) or not is_removal)

    def _recovery(self, check: str, first: Result, undone: Result, edited: Result) -> list[Problem]:
        error = undone.error or undone.missing
        return [error] if error else self._stale(check, first, undone, edited, "unlike before the edit")

    def _stale(self, check: str, wanted: Result, found: Result, previous: Result, contrast: str) -> list[Problem]:
        wrong = stale(wanted, found, previous, self.random_values)
        return [Problem(check, f"{contrast}, {summary(wrong)}", wrong[0].key.kind)] if wrong else []

    def add_second(self, twin: Variant) -> list[Finding]:
        """Create the example and a copy with another name or namespace, and delete the copy."""
        step = "on its creation"
        found: list[str] = []
        try:
            with self.new_trial(True, 0) as trial:
                before = trial.prepare()
                if twin.path != NAME:
                    trial.copy_namespace(before.key.namespace, twin.value)
                    before = trial.prepare()
                first_handle, first = trial.create(self.example)
                with contextlib.suppress(ApiError):  # a webhook allows only one
                    handle, second = trial.create(twin.manifest)
                    found += [second.error.text] if second.error else collisions(before, first, second)
                    if (deleted := trial.delete(handle)) and not found:
                        step = "on its deletion"
                        found += overwritten(before, first, deleted)
                trial.delete(first_handle)
        except OpkitError as error:  # such as `Endless`, if both keep overwriting a child
            found.append(problem_of(error).text)
        return [Finding(Problem("collision", summary(found), None), f"a second object, {twin}", step)] if found else []


def _deletion(trial: Trial, handle: Handle, before: Result) -> list[Problem]:
    """Delete an object, and return the problems."""
    if not (deleted := trial.delete(handle)):
        return []
    if deleted.key not in deleted.state:
        return [deleted.error] if deleted.error else leftovers(before, deleted)
    error = deleted.error or deleted.missing
    finalizers = ", ".join(deleted.state[deleted.key].get(("metadata", "finalizers"), ()))
    text = f"after {DELETION_TIMEOUT:g} s, the object still has the finalizers {finalizers}"
    reason = error.text if error else deleted.refusal
    return [Problem("deletion", f"{reason}; {text}" if reason else text, error and error.cause)]


def _counts_renames(variant: Variant) -> bool:
    """Return whether a renamed child is a finding. Renaming a list item, or naming another Secret, asks for that."""
    return variant.counted_errors == ALL_ERRORS and all(isinstance(key, str) for key in variant.path)


def _refuses(undone: Result, first: Result) -> bool:
    """Return whether the operator declines to take back an edit, without crashing."""
    return not undone.error and bool(undone.refusal or undone.turned_false(first))


def _stuck(undone: Result, first: Result) -> list[Problem]:
    """Return the conditions that stay false after an edit is undone."""
    return [Problem("edit", f"the object keeps {text}", text) for text in undone.turned_false(first)]


def _finding(variant: Variant, step: str, problem: Problem) -> Finding:
    """Return a problem as a finding or a note, with the schema rule that would prevent it."""
    if problem.check == "leftover":
        return Finding(problem, str(variant), step)
    if step in ("on creation", "on deletion"):
        is_note = not re.search(variant.counted_errors, problem.text)
        return Finding(problem, str(variant), step, variant.rule.replace("{field}", variant.field), is_note)
    if problem.check == "crash" or len(variant.path) == 1:
        return Finding(problem, str(variant), step)
    field = variant.field.partition("[")[0]
    if "can not be less than" in problem.text:
        rule = f"let {field} only grow, as the rule `self >= oldSelf` does for a number"
    elif MISSING in (variant.value, variant.old_value) and field == variant.field:
        parent, _, key = field.rpartition(".")
        rule = f"give {parent} the rule `has(self.{key}) == has(oldSelf.{key})`"
    else:
        rule = f"make {field} immutable with the rule `self == oldSelf`"
    return Finding(problem, str(variant), step, rule)
