"""Say why an object is not ready, and what its deletion waits for."""

from collections.abc import Sequence

from opkit._core.api.body import Raw, finalizers, identity, is_deleting
from opkit._core.api.conditions import false_ready
from opkit._core.reconcile.report import Outcome
from opkit._endpoints.status.formatting import join_truncated
from opkit._runtime.protection.usage_graph import in_use_finalizers
from opkit._runtime.resource.object_state import FinalizerRun
lazy from opkit._runtime.controller.controller import Controller


def not_ready(raw: Raw) -> dict[str, str] | None:
    """Return the reason and the message of an object's `Ready` condition, if it is False."""
    if (condition := false_ready(raw)) is None:
        return None
    return {key: str(condition.get(key) or "") for key in ("reason", "message")}


def deletion(controller: Controller, raw: Raw) -> str | None:
    """Return a sentence that names what an object's deletion waits for, or `None` if it is not being deleted."""
    uid = identity(raw)
    if not is_deleting(raw) or uid not in controller.store:
        return None
    if pending := [one.name for one in controller.finalizers.pending(raw)]:
        last = controller.objects[uid].last_finalizer if uid in controller.objects else None
        if last is not None and last.name in pending:
            return _after_run(last)
        return f"The deletion waits for the finalizer {pending[0]}."
    if controller.finalizers.is_held_by_kopf(raw):
        return f"The deletion waits for kopf's finalizer {controller.finalizers.kopf_finalizer}."
    if names := controller.kind.undeclared_finalizers.of(raw, controller.resource.current):
        return f"The deletion waits for the {name_finalizers(names)}, which this operator does not declare."
    if names := in_use_finalizers(raw):
        return f"The deletion waits for the {name_finalizers(names)}, because the object is in use."
    if "foregroundDeletion" in finalizers(raw):
        return "The deletion waits for the finalizer foregroundDeletion, until the object's dependents are gone."
    if names := list(finalizers(raw)):
        return f"The deletion waits for another controller's {name_finalizers(names)}."
    return "The deletion waits for Kubernetes, and for no finalizer."


def _after_run(run: FinalizerRun) -> str:
    waits = f"The deletion waits for the finalizer {run.name}"
    match run.outcome:
        case Outcome.FAILURE:
            return f"{waits}, which has failed."
        case Outcome.THROTTLED:
            return f"{waits}, which is throttled."
        case Outcome.SUCCESS if run.is_requeued:
            return f"{waits}, which has asked to wait."
        case Outcome.SKIPPED if run.is_requeued:
            return f"{waits}: {run.why}."
    return f"{waits}."


def name_finalizers(names: Sequence[str]) -> str:
    return f"finalizer{'s' if names[1:] else ''} {join_truncated(names)}"
