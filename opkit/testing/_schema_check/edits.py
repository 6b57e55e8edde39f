"""
Edit the example into a variant and back, and judge each step.

| step                                           | the children must equal those        |
|------------------------------------------------|--------------------------------------|
| 1. edit the example into the variant           | of a new object with the same spec   |
| 2. undo the edit                               | from before the edit                 |
| 3. repeat both with Pods that never get ready  | from before that edit                |
"""

import dataclasses
from collections.abc import Iterator

from opkit._core.api.body import Raw
from opkit.testing._cluster_state import RandomValues
from opkit.testing._references import Handle
from opkit.testing._schema_check.advice import finding_of
from opkit.testing._schema_check.comparisons import replaced, stale, stale_periods, summary
from opkit.testing._schema_check.report import Finding
from opkit.testing._schema_check.results import Problem, Result
from opkit.testing._schema_check.trial import Trial
from opkit.testing._schema_check.variants import ALL_ERRORS, Variant


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class EditCheck:
    """Check the edits between the example and one variant. Only `run` and `_roll_back` change the cluster."""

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
    """Return whether the operator declines to take back an edit, without crashing."""
    return not undone.error and bool(undone.decline_reason or undone.turned_false(original))
