"""
Try one variant, or a second copy of the example, in new clusters, and return the findings.

A variant can be turned down in two ways, and neither is a bug:

- It is *denied* if the API server or a webhook does not store it.
- It is *declined* if it is stored, but the operator does not apply it, as with `PermanentError`.
"""

import contextlib
import copy
import dataclasses
from collections.abc import Callable, Iterator

from opkit._core.api.body import Raw
from opkit.errors import ApiError, OpkitError
from opkit.testing._cluster.references import Handle
from opkit.testing._cluster.state import MISSING, Difference, RandomValues, differences
from opkit.testing._schema_check.comparisons import (
    collisions,
    leftovers,
    overwritten,
    replaced,
    stale,
    stale_periods,
    summary,
)
from opkit.testing._schema_check.report import Finding, finding_of
from opkit.testing._schema_check.results import Problem, Result, problem_of
from opkit.testing._schema_check.schedule import Schedule
from opkit.testing._schema_check.trial import DELETION_TIMEOUT, Timing, Trial
from opkit.testing._schema_check.variants import ALL_ERRORS, NAME, Variant

NewTrial = Callable[[Timing, int], contextlib.AbstractContextManager[Trial]]
"""Opens a trial. The number is the variation seed, which selects other UIDs, times and generations."""


@dataclasses.dataclass(frozen=True, slots=True)
class Creation:
    """Hold the result of a creation, what it did to other objects, and the findings up to the deletion."""

    result: Result
    changes: list[Difference]
    findings: list[Finding]


def create(new_trial: NewTrial, timing: Timing, variant: Variant, variation_seed: int = 0) -> Creation:
    """Create and delete a variant. Raises `ApiError` if it is denied."""
    with new_trial(timing, variation_seed) as trial:
        before = trial.prepare()
        handle, new = trial.create(variant.manifest, generation=1 + 10 * variation_seed)
        findings = [finding_of(variant, "on creation", new.error)] if new.error else []
        findings += [finding_of(variant, "on deletion", problem) for problem in _delete(trial, handle, before)]
    changes = [difference for difference in differences(before.state, new.state) if difference.key != new.key]
    return Creation(new, changes, findings)


def learn_schedule(new_trial: NewTrial, manifest: Raw, known: Schedule) -> Schedule:
    """Create an object and leave it alone. Return the known schedule, plus what time alone has changed."""
    schedule = copy.deepcopy(known)
    # The other trials report errors.
    with contextlib.suppress(OpkitError), new_trial(Timing(is_thorough=True, schedule=known), 0) as trial:
        trial.prepare()
        handle, _ = trial.create(manifest)
        schedule.learn(trial.leave_alone(handle))
        trial.delete(handle)
    return schedule or known


@dataclasses.dataclass(frozen=True, slots=True)
class Attempts:
    """Run the attempts for one example, whose creation had the result `reference`."""

    example: Raw
    reference: Result
    new_trial: NewTrial
    timing: Timing
    random_values: RandomValues

    def thorough(self, variant: Variant, samples: int) -> Attempts:
        """Return attempts that wait for slow operators, and know a variant's schedule and random values."""
        schedule = learn_schedule(self.new_trial, variant.manifest, self.timing.schedule)
        timing = Timing(is_thorough=True, schedule=schedule)
        random_values = copy.deepcopy(self.random_values)
        with contextlib.suppress(OpkitError):  # `vary` reports it
            states = [create(self.new_trial, timing, variant, seed).result.state for seed in range(samples)]
            for state in states[1:]:
                random_values.learn(states[:1], [state])
        return dataclasses.replace(self, timing=timing, random_values=random_values)

    def vary(self, variant: Variant) -> tuple[Creation | None, list[Finding]]:
        """Create a variant, and edit the example into it. Return the creation, unless denied, and the findings."""
        try:
            creation = create(self.new_trial, self.timing, variant)
        except ApiError:  # the webhook that denies it may still allow the edit
            return None, list(self._try_edit(variant, None))
        except OpkitError as error:  # such as `Endless`, or a crash of a webhook
            return None, [finding_of(variant, "on creation", problem_of(error))]
        return creation, [*creation.findings, *self._try_edit(variant, creation)]

    def is_applied(self, variant: Variant, creation: Creation | None) -> bool:
        """Return whether the operator acts on a new object with a variant's spec, so that an edit must do the same."""
        if creation is None or creation.result.has_failed or not creation.result.was_handled:
            return False
        turned_false = creation.result.turned_false(self.reference)
        if any(condition.startswith("Ready=") for condition in turned_false):
            return False
        if creation.changes:
            return True
        # A value that stops all work leaves the old children alone. But after the last item is removed, they must go.
        is_removal = variant.value in (MISSING, [], {}) and not isinstance(variant.old_value, bool)
        return is_removal and not turned_false

    def _try_edit(self, variant: Variant, creation: Creation | None) -> Iterator[Finding]:
        """Create the example, edit it into a variant and back, and delete it."""
        if variant.path == NAME or variant.value is None:  # names are immutable, and a merge patch can't set a null
            return
        check = _EditCheck(
            example=self.example,
            variant=variant,
            new_example=self.reference,
            new_variant=creation.result if creation and self.is_applied(variant, creation) else None,
            fails_on_creation=bool(creation and creation.result.error),
            random_values=self.random_values,
        )
        step = "after an edit"
        try:
            with self.new_trial(self.timing, 0) as trial:
                before = trial.prepare()
                handle, original = trial.create(self.example)
                yield from check.run(trial, handle, original)
                # This also removes the object from the test's fakes, which all trials share.
                problems = _delete(trial, handle, before)
                step = "on deletion after an edit"
                yield from (finding_of(variant, step, problem) for problem in problems if problem.check != "leftover")
        except OpkitError as error:
            yield finding_of(variant, step, problem_of(error))

    def add_second(self, twin: Variant) -> list[Finding]:
        """Create the example and a copy with another name or namespace, and delete the copy."""
        step = "on its creation"
        found: list[str] = []
        may_share_runs = False
        try:
            with self._trial_for(twin) as (trial, before):
                first_handle, first = trial.create(self.example)
                with contextlib.suppress(ApiError):  # a webhook allows only one
                    handle, second = trial.create(twin.manifest)
                    found += [second.error.text] if second.error else collisions(before, first, second)
                    is_declined = second.has_failed or second.turned_false(first)
                    may_share_runs = not is_declined and 0 < len(second.runs) <= len(first.runs)
                    if (deleted := trial.delete(handle)) and not found:
                        step = "on its deletion"
                        found += overwritten(before, first, deleted)
                trial.delete(first_handle)
            if may_share_runs and not found:
                step = "on schedule"
                found += self._shared_runs(twin, first)
        except OpkitError as error:  # such as `Endless`, if both keep overwriting a child
            found.append(problem_of(error).text)
        return [Finding(Problem("collision", summary(found), None), f"a second object, {twin}", step)] if found else []

    def _shared_runs(self, twin: Variant, first: Result) -> list[str]:
        """Create the copy alone, and describe the runs that it names as the example does. Together, they take turns."""
        with self._trial_for(twin) as (trial, _):
            trial.vary_uids()
            handle, alone = trial.create(twin.manifest)
            trial.delete(handle)
        shared = sorted(first.runs.keys() & alone.runs.keys())
        return [f"both objects create {key}" for key in shared if first.runs[key] != alone.runs[key]]

    @contextlib.contextmanager
    def _trial_for(self, twin: Variant) -> Iterator[tuple[Trial, Result]]:
        """Open a thorough trial that has the copy's namespace, and yield it with its initial result."""
        with self.new_trial(self.timing._replace(is_thorough=True), 0) as trial:
            before = trial.prepare()
            if twin.path != NAME:
                trial.copy_namespace(before.key.namespace, twin.value)
                before = trial.prepare()
            yield trial, before


def _delete(trial: Trial, handle: Handle, before: Result) -> list[Problem]:
    if not (deleted := trial.delete(handle)):
        return []
    if deleted.key not in deleted.state:
        return [deleted.error] if deleted.error else leftovers(before, deleted)
    error = deleted.error or deleted.missing
    finalizers = ", ".join(deleted.state[deleted.key].get(("metadata", "finalizers"), ()))
    text = f"after {DELETION_TIMEOUT:g} s, the object still has the finalizers {finalizers}"
    reason = error.text if error else deleted.decline_reason
    return [Problem("deletion", f"{reason}; {text}" if reason else text, error and error.cause)]


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class _EditCheck:
    """
    Check the edits between the example and one variant. Only `run` and `_roll_back` change the cluster.

    | step                                           | the children must equal those        |
    |------------------------------------------------|--------------------------------------|
    | 1. edit the example into the variant           | of a new object with the same spec   |
    | 2. undo the edit                               | from before the edit                 |
    | 3. repeat both with Pods that never get ready  | from before that edit                |
    """

    example: Raw
    variant: Variant
    new_example: Result
    """The result of creating the example in another cluster."""
    new_variant: Result | None
    """The same for the variant, or `None` if the operator did not apply it there."""
    fails_on_creation: bool
    """Whether an error has already been reported for the variant."""
    random_values: RandomValues

    def run(self, trial: Trial, handle: Handle, original: Result) -> Iterator[Finding]:
        """Take the three steps with an existing example, and yield the findings. A denied edit ends the check."""
        template_count = len(trial.templates)
        edited = trial.edit(handle, self.example, self.variant.manifest)
        if edited is None:
            return
        changes_pods = len(trial.templates) > template_count
        for problem in self._judge_edit(original, edited):
            yield finding_of(self.variant, "after an edit", problem)

        undone = trial.edit(handle, self.variant.manifest, self.example)
        if undone is None:
            return
        undo_problems = list(self._judge_undo(original, edited, undone))
        for problem in undo_problems:
            yield finding_of(self.variant, "after the edit is undone", problem)

        is_reversible = self._is_applied(edited) and not undo_problems and not _is_undo_declined(original, undone)
        if changes_pods and is_reversible:
            for problem in self._roll_back(trial, handle, undone):
                yield Finding(problem, str(self.variant), "after undoing an edit whose Pods never become ready")

    def _roll_back(self, trial: Trial, handle: Handle, original: Result) -> list[Problem]:
        edited = trial.edit(handle, self.example, self.variant.manifest, has_failing_pods=True)
        if edited and (undone := trial.edit(handle, self.variant.manifest, self.example)):
            return [edited.error] if edited.error else self._not_restored("rollback", original, edited, undone)
        return []

    def _judge_edit(self, original: Result, edited: Result) -> Iterator[Problem]:
        yield from replaced(original, edited, self.new_example.state, counts_renames=self._counts_renames)
        if edited.error and not self.fails_on_creation:
            yield edited.error
        elif self.new_variant and edited.missing:  # a new object gets no 404, so the spec is not to blame
            yield edited.missing
        elif self.new_variant and self._is_applied(edited):
            yield from self._compare("edit", "unlike with a new object", self.new_variant, edited, previous=original)

    def _judge_undo(self, original: Result, edited: Result, undone: Result) -> Iterator[Problem]:
        if self.new_variant and self._is_applied(edited):
            yield from replaced(edited, undone, self.new_variant.state, counts_renames=self._counts_renames)
            if _is_undo_declined(original, undone):
                return  # an edit that was applied may be final, such as an upgrade
        stuck = [Problem("edit", f"the object keeps {text}", text) for text in undone.turned_false(original)]
        yield from self._not_restored("edit", original, edited, undone) or stuck

    def _is_applied(self, edited: Result) -> bool:
        """Return whether the operator has applied the variant, both to a new object and as an edit."""
        return self.new_variant is not None and not edited.has_failed and not edited.turned_false(self.new_variant)

    def _not_restored(self, check: str, original: Result, edited: Result, undone: Result) -> list[Problem]:
        if error := undone.error or undone.missing:
            return [error]
        return self._compare(check, "unlike before the edit", original, undone, previous=edited)

    def _compare(self, check: str, contrast: str, wanted: Result, found: Result, *, previous: Result) -> list[Problem]:
        if wrong := stale(wanted, found, previous, self.random_values):
            return [Problem(check, f"{contrast}, {summary(wrong)}", wrong[0].key.kind)]
        return [Problem(check, f"{contrast}, {text}", kind) for kind, text in stale_periods(wanted, found, previous)]

    @property
    def _counts_renames(self) -> bool:
        """Return whether a renamed child is a finding. Renaming a list item, or naming another Secret, asks for it."""
        return self.variant.counted_errors == ALL_ERRORS and all(isinstance(key, str) for key in self.variant.path)


def _is_undo_declined(original: Result, undone: Result) -> bool:
    return not undone.error and bool(undone.decline_reason or undone.turned_false(original))
