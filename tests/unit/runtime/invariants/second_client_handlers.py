"""Define an operator that adds one entry for each task to lists and maps, which a second client edits too."""

import asyncio
import copy

import pydantic

import opkit
from tests.unit.runtime.invariants.handlers import CRD, WIDGETS

FINALIZER = "example.com/cleanup"
CLEANUP = "operator-cleanup"


class Item(pydantic.BaseModel):
    name: str
    value: str = ""


class Nested(pydantic.BaseModel):
    entries: list[Item] = []


class Spec(pydantic.BaseModel):
    entries: list[Item] = []
    nested: Nested = Nested()
    options: dict[str, str] = {}


class Status(Spec):
    results: dict[str, str] = {}
    size: int = 0
    observedGeneration: int = 0


def crd(has_subresource):
    """Return the CRD of widgets, which rejects a negative `status.size`."""
    body = copy.deepcopy(CRD)
    (version,) = body["spec"]["versions"]
    schema = version["schema"]["openAPIV3Schema"]
    schema["properties"] = {"status": {**schema, "properties": {"size": {"type": "integer", "minimum": 0}}}}
    if not has_subresource:
        del version["subresources"]
    return body


def owner_reference(name, value):
    return {"apiVersion": "v1", "kind": "Namespace", "name": name, "uid": f"{name}-{value}"}


def value_at(body, path):
    for key in path.split("."):
        body = (body or {}).get(key)
    return body


def with_entry(items, entry):
    items = list(items or ())
    return items if entry in items else [*items, entry]


def add_to_dict(patch, stored, entry):
    item = {"name": entry, "value": "set"}
    patch["entries"] = with_entry(value_at(stored, "entries"), item)
    patch["nested"] = {"entries": with_entry(value_at(stored, "nested.entries"), item)}
    patch["options"] = {entry: "set"}


def add_to_model(model, entry):
    item = Item(name=entry, value="set")
    model.entries = with_entry(model.entries, item)
    model.nested.entries = with_entry(model.nested.entries, item)
    model.options[entry] = "set"


def registry_of(pod):
    """Return the handlers of one process."""
    world = pod.world
    registry = opkit.Registry()

    def write_spec(run, spec, patch):
        if world.style == "dict":
            add_to_dict(patch.spec, run.body["spec"], run.entry)
        else:
            add_to_model(spec, run.entry)
            patch.spec = spec

    def write_metadata(run, patch):
        references = run.body["metadata"].get("ownerReferences")
        patch.metadata["ownerReferences"] = with_entry(references, owner_reference(run.entry, "set"))
        patch.metadata.labels[run.entry] = "set"

    def write_status(run, status, patch):
        fields = {"size": -1 if run.is_rejected else 1}
        if run.entry != CLEANUP:
            fields["observedGeneration"] = run.body["metadata"]["generation"]
        if world.style == "dict":
            patch.status.update(fields, results={run.result: "set"})
            if "status" in run.parts:
                add_to_dict(patch.status, run.body.get("status"), run.entry)
            return
        if world.style == "model":
            patch.status = status
        else:
            status = patch.edit_status(Status)
        for name, value in fields.items():
            setattr(status, name, value)
        status.results[run.result] = "set"
        if "status" in run.parts:
            add_to_model(status, run.entry)

    async def work(run, spec, status, patch, cluster):
        if "spec" in run.parts:
            write_spec(run, spec, patch)
        if "metadata" in run.parts:
            write_metadata(run, patch)
        write_status(run, status, patch)
        world.reach("handler")
        await asyncio.sleep(0.2)
        if run.body["spec"]["sendsRequest"]:
            # The response puts the other client's edits into the cache, although the patch is not based on them.
            await cluster.patch(WIDGETS, run.name, None, {"metadata": {"annotations": {"operator-run": run.result}}})
            await asyncio.sleep(0.1)

    @opkit.reconcile(*WIDGETS, error_condition=world.error_condition, registry=registry)
    async def reconcile(body, spec: Spec, status: Status, patch, conditions, cluster):
        if run := world.oracle.begin_run(body, body["spec"]["task"]):
            if world.sets_conditions:
                conditions.set("Ready", True, "Done", run.result)
            await work(run, spec, status, patch, cluster)

    @opkit.finalizer(*WIDGETS, name=FINALIZER, registry=registry)
    async def finalize(body, spec: Spec | None, status: Status | None, patch, cluster):
        if run := world.oracle.begin_run(body, CLEANUP):
            await work(run, spec, status or Status(), patch, cluster)

    return registry
