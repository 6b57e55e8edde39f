"""Create, edit and delete custom objects in one simulated cluster, and stand in for the controllers of workloads."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Collection, Iterator
from typing import Any

from opkit._core.api import conditions
from opkit._core.api.body import Raw
from opkit._core.api.patches import merged
from opkit.errors import ApiError
from opkit.testing._cluster_state import ACTIVITY_KINDS, Key, snapshot
from opkit.testing._harness import Harness
from opkit.testing._references import Handle
from opkit.testing._schema_check.results import Result, judge
from opkit.testing._statuses import READY

Wait = Callable[[float, bool], bool]
"""Runs the operator until something happens, a deadline passes or, optionally, it is idle. Returns whether it did."""

TIMEOUT = 600.0
DELETION_TIMEOUT = 3600.0

# Some operators poll forever, or replace each Job that completes.
_QUICK_POLLS = 10
_MAX_STEPS = 2000

# A StatefulSet's claim templates are immutable, so an operator that grows volumes leaves them as they are.
_NOT_COMPARED = ("status", "spec.volumeClaimTemplates")


class Trial:
    """
    Make changes in one cluster, and return the `Result` of each.

    A thorough trial gives the operator `TIMEOUT` seconds after each change. A quick one continues as soon as the
    operator is idle, or has polled a few times.
    """

    def __init__(
        self,
        op: Harness,
        wait: Wait,
        example: Raw,
        logged: list[BaseException],
        ignore: Collection[str],
        *,
        is_thorough: bool,
    ) -> None:
        self._op = op
        self._wait = wait
        self._example = example
        self._logged = logged
        self._ignore = (*ignore, *_NOT_COMPARED)
        self._is_thorough = is_thorough
        self._known_failures: set[str] = set()
        self._failing_templates: set[str] = set()
        self.templates: set[str] = set()
        """The Pod templates that have become ready."""

    def prepare(self) -> Result:
        """Let the operator finish the test's steps, and delete the example if the test has created it."""
        op = self._op
        endpoint = op._names.endpoint_for(self._example)
        place = (self._example["metadata"]["name"], self._example["metadata"].get("namespace"))
        op._ensure_namespace(place[1] or "default")
        self._run()
        record = op.store.find(endpoint, *place)
        handle = Handle(endpoint.resource(), *place, record.uid if record else "")
        if record:
            self.delete(handle)
        self._known_failures = {call.uid for call in op.calls() if call.error is not None}
        return self._result(handle, len(op.calls()))

    def create(self, manifest: Raw, generation: int = 1) -> tuple[Handle, Result]:
        """Create an object. Raises `ApiError` if the server or a webhook rejects it."""
        op = self._op
        first_call = len(op.calls())
        handle = op.add(manifest)
        if generation != 1:
            endpoint = op._names.endpoint_for(manifest)
            record = op.store.get(endpoint, handle.name, handle.namespace)
            body = merged(record.body(), {"metadata": {"generation": generation}})
            op.store.overwrite([(endpoint.kind.key, body, record.stored_as)])
        self._run()
        return handle, self._result(handle, first_call)

    def edit(self, handle: Handle, old: Raw, new: Raw, *, has_failing_pods: bool = False) -> Result | None:
        """Change an object, unless the server rejects that. With `has_failing_pods`, new Pod templates never work."""
        first_call = len(self._op.calls())
        working = {template for _, template in self._workloads()} if has_failing_pods else None
        try:
            self._op.modify(handle, _merge_patch(old, new))
        except ApiError:
            return None
        self._run(working_templates=working)
        return self._result(handle, first_call)

    def delete(self, handle: Handle) -> Result | None:
        """Delete an object, unless a webhook denies that."""
        first_call = len(self._op.calls())
        self._failing_templates.clear()
        try:
            self._op.delete(handle)
        except ApiError:
            return None
        self._run()
        if self._is_thorough and self._op.exists(handle):
            self._run(DELETION_TIMEOUT - TIMEOUT)
        return self._result(handle, first_call)

    def copy_namespace(self, source: str, target: str) -> None:
        """Copy a namespace with the objects that the test has put there, as far as the server allows."""
        for kind, record in list(self._op.store.all_records()):
            is_source = kind.key == ("", "namespaces") and record.name == source
            if (is_source or record.namespace == source) and kind.key not in ACTIVITY_KINDS:
                body = self._op.get(kind.preferred.resource(), record.name, source)
                meta = {key: body.metadata.get(key) for key in ("labels", "annotations")}
                if not body.metadata.get("ownerReferences"):
                    with contextlib.suppress(ApiError):
                        name = target if is_source else record.name
                        self._op.add({**body, "metadata": {**meta, "name": name, "namespace": target}})

    def _run(self, timeout: float = TIMEOUT, working_templates: set[str] | None = None) -> None:
        """Run the operator, and make its workloads ready, unless their Pods fail."""
        op = self._op
        deadline = op.now + timeout
        polls = 0
        seen = None
        for _ in range(_MAX_STEPS):
            has_acted = self._wait(deadline, not self._is_thorough)
            version = op.store.version
            for handle, template in self._workloads() if version != seen else ():
                if working_templates is not None and template and template not in working_templates:
                    self._failing_templates.add(template)
                with contextlib.suppress(ValueError, ApiError):  # such as a suspended Job
                    if template not in self._failing_templates:
                        self.templates.add(template)
                        op.make_ready(handle)
                    elif handle.resource.kind in ("Deployment", "StatefulSet"):
                        op.modify_status(handle, {"readyReplicas": None, "availableReplicas": None})
            seen = op.store.version
            polls += seen == version
            if seen == version and (not has_acted or (polls >= _QUICK_POLLS and not self._is_thorough)):
                return

    def _workloads(self) -> Iterator[tuple[Handle, str]]:
        """Yield each object that can become ready, and its Pod template as text, if it has one."""
        for kind, record in list(self._op.store.all_records()):
            if (kind.group, kind.kind) in READY:
                spec = record.body()["spec"]
                template = spec if kind.kind == "Pod" else spec.get("template")
                text = json.dumps([record.name, template], sort_keys=True) if template else ""
                yield Handle(kind.preferred.resource(), record.name, record.namespace, record.uid), text

    def _result(self, handle: Handle, first_call: int) -> Result:
        op = self._op
        calls = [call for call in op.calls()[first_call:] if call.uid not in self._known_failures]
        raised = {id(call.error) for call in op.calls()}
        error, refusal, missing = judge(calls, [error for error in self._logged if id(error) not in raised])
        self._logged.clear()
        stored = conditions.stored(op.get(handle)) if op.exists(handle) else None
        return Result(
            key=Key(handle.resource.kind, handle.namespace or "", handle.name, handle.resource.group),
            state=snapshot(op.store, self._ignore),
            volumes={
                Key(kind.kind, record.namespace, record.name): record.uid
                for kind, record in op.store.all_records()
                if kind.key == ("", "persistentvolumeclaims")
            },
            conditions={item["type"]: (item.get("status"), item.get("reason")) for item in stored or ()},
            was_handled=any(call.uid == handle.uid for call in calls),
            error=error,
            refusal=refusal,
            missing=missing,
        )


def _merge_patch(old: Any, new: Any) -> Any:
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    return {key: _merge_patch(old.get(key), new.get(key)) for key in old | new if old.get(key) != new.get(key)}
