"""
What is served: which objects were reconciled as they are, by whichever replica.

Is told of all runs and refusals; compares them with what stands in the store. That somebody else worked on an object at
some time is no excuse for leaving its last change alone.
"""

from __future__ import annotations

from collections.abc import Iterator

from opkit._apiserver import topology
from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import Store
from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, reference
from opkit._core.api.selector import FieldSelector, LabelSelector
from opkit._core.reconcile.report import Report
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.plan.parts import ControllerPlan, ResourcePlan
from opkit._registry.plan.plan import Plan
from opkit._runtime.observers.observer import Observer, Refusal
from opkit.testing._references import endpoint_of

# Refusals of changes that need no run, not of the object.
_NO_NEWS = frozenset({"default", "write-echo"})


class Served(Observer):
    """One for all replicas."""

    def __init__(self) -> None:
        self._seen: dict[tuple[str, str], int] = {}
        """The last generation that each controller has dealt with, by the object (UID) and its name."""

    def on_run(self, uid: str, controller: str, attempt: int, triggers: frozenset[Trigger], report: Report) -> None:
        if report.subject is not None:
            self._note(uid, controller, report.subject.body)

    def on_refusal(self, refusal: Refusal) -> None:
        if refusal.by not in _NO_NEWS:
            self._note(refusal.uid, refusal.controller, refusal.body)

    def _note(self, uid: str, controller: str, body: Raw) -> None:
        self._seen[uid, controller] = max(self._seen.get((uid, controller), 0), _generation(body))

    def missing(self, store: Store, plan: Plan) -> Iterator[str]:
        """What has been left alone since its last change, in words."""
        for one in plan.resources:
            for found in one.resource.select(topology.resources(store))[:1]:
                endpoint = endpoint_of(store, found)
                for record in store.list(endpoint, Selection()).records:
                    body = endpoint.decode(record)
                    for controller in one.controllers:
                        if _is_wanted(body, one, controller) and (why := self._why_missing(body, controller.name)):
                            yield f"{found.plural} {reference(body)} is at generation {_generation(body)}, {why}"

    def _why_missing(self, body: Raw, controller: str) -> str:
        seen = self._seen.get((identity(body), controller))
        if seen is None:
            return f"never reconciled by {controller}"
        return f"last reconciled by {controller} at generation {seen}" if seen < _generation(body) else ""


def _generation(body: Raw) -> int:
    """0 for kinds that have none: of these it is only known whether they were looked at."""
    return metadata(body).get("generation") or 0


def _is_wanted(body: Raw, resource: ResourcePlan, controller: ControllerPlan) -> bool:
    if is_deleting(body):
        return any(one.name in finalizers(body) for one in resource.finalizers)
    labels, fields = LabelSelector.parse(controller.label_selector), controller.field_selector
    return labels.matches(metadata(body).get("labels") or {}) and (
        not fields or FieldSelector.parse(fields).matches(body)
    )
