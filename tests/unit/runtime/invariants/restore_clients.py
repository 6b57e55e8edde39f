"""Send the requests of users, kubectl, Flux and backup tools to the simulated API server."""

import copy
import functools

from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._kubemodel import field_sets
from tests.unit.runtime.invariants.feature_oracle import name_of
from tests.unit.runtime.invariants.restore_oracle import (
    key_of,
)

OPTIONAL_PARTS = ["ownerReferences", "managedFields", "status"]
FLUX = "kustomize-controller"


def exported(body, parts):
    """Return an object without what the API server assigns, and with only these of `OPTIONAL_PARTS`."""
    body = copy.deepcopy(body)
    for field in {"uid", "resourceVersion", "creationTimestamp", "generation", *OPTIONAL_PARTS} - set(parts):
        body.pop(field, None)
        body["metadata"].pop(field, None)
    return body


class Clients:
    """Provide the requests and random choices of a restore scenario. A key names an object of the oracle."""

    def __init__(self, world):
        self.world = world
        self.store = world.store
        self.random = world.random
        self.oracle = world.oracle
        self.objects = world.oracle.objects
        self.pick = world.random.choice

    def maybe(self, step, probability=0.5):
        if self.random.random() < probability:
            step()

    def some(self, items):
        return [item for item in items if self.random.random() < 0.5]

    def address(self, body):
        return self.store.endpoint_of(body), name_of(body), body["metadata"].get("namespace")

    def create(self, body, client="user"):
        endpoint, _, namespace = self.address(body)
        with self.oracle.client(client):
            return self.store.create(endpoint, copy.deepcopy(body), namespace, Options(manager=client))

    def patch(self, key, patch, client="user", subresource=""):
        if key in self.objects:
            options = Options(manager=client, subresource=subresource)
            with self.oracle.client(client):
                self.store.patch(*self.address(self.objects[key]), patch, "merge", options)

    def delete(self, key, propagation="Background"):
        if key in self.objects:
            with self.oracle.client("user"):
                self.store.delete(*self.address(self.objects[key]), DeleteOptions(propagation=propagation))

    def kubectl_replace(self, body):
        """Replace an object, which removes the annotations and finalizers that the manifest lacks."""
        version = self.objects[key_of(body)]["metadata"]["resourceVersion"]
        body = {**body, "metadata": {**body["metadata"], "resourceVersion": version}}
        with self.oracle.client("kubectl-replace"):
            self.store.replace(*self.address(body), body, Options(manager="kubectl-replace"))

    def flux_apply(self, body):
        """Apply a manifest as the manager of kubectl's fields, which removes those that the manifest lacks."""
        key = key_of(body)
        entries = self.objects[key]["metadata"]["managedFields"]
        taken = [entry for entry in entries if is_taken_by_flux(entry)]
        if taken:
            fields = functools.reduce(field_sets.union, [entry["fieldsV1"] for entry in taken])
            merged = {**taken[0], "manager": FLUX, "operation": "Apply", "fieldsV1": fields}
            others = [entry for entry in entries if entry not in taken]
            self.patch(key, {"metadata": {"managedFields": [*others, merged]}}, FLUX)
        with self.oracle.client(FLUX):
            self.store.apply(*self.address(body), body, Options(manager=FLUX, force=True))


def is_taken_by_flux(entry):
    return entry["manager"].startswith(("kubectl", FLUX)) and not entry.get("subresource")
