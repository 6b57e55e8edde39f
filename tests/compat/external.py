"""Produce each state of an external resource: the record and the status of its object, and the service's data."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import RECORDING_SEED, WIDGETS, dump

SHOP = ("widgets", "shop")

# The name of this field's annotation is shortened and hashed.
LONG_FIELD = "identifierOfTheBucketThatHoldsTheNightlyBackupsOfTheWholeShop"


class Service:
    """Keep the token of each bucket, by its ID. A repeated token creates a duplicate."""

    def __init__(self, buckets=(), created=0, fault=None):
        self.buckets = dict(buckets)
        self.created = created
        self.fault = fault

    def create(self, token):
        if self.fault == "rejected":
            raise opkit.NotCreated("the quota is exceeded")
        if self.fault == "request lost":
            raise TimeoutError
        self.created += 1
        bucket = f"bucket-{self.created}"
        self.buckets[bucket] = token
        if self.fault == "response lost":
            raise TimeoutError
        return bucket

    def find(self, token):
        return next((bucket for bucket, stored in self.buckets.items() if stored == token), None)


def bucket_operator(service, can_find=True):
    """Return an operator that keeps a bucket's ID in the status field that `spec.field` names."""
    registry = opkit.Registry()
    find = service.find if can_find else None

    @opkit.reconcile(*WIDGETS, registry=registry)
    async def reconcile(spec, external):
        bucket = await external.create_once(spec["field"], service.create, find=find)
        if bucket not in service.buckets:
            await external.forget(spec["field"])
            return opkit.success(requeue_after=1)

    @opkit.finalizer(*WIDGETS, registry=registry)
    async def delete_bucket(spec, external):
        service.buckets.pop(await external.lookup(spec["field"], find=find), None)

    return registry


def record_state(fault=None, field="id", is_imported=False, is_forgotten=False, is_deleted=False):
    service = Service({"imported": "no token"} if is_imported else {}, fault=fault)
    with FakeEventInjector(bucket_operator(service), seed=RECORDING_SEED) as op:
        shop = op.add(*SHOP, spec={"field": field}, status={field: "imported"} if is_imported else None)
        if is_imported:
            op.modify(SHOP, {"metadata": {"annotations": {f"opkit/owns-{field}": shop.uid}}})
        op.drain()
        if is_forgotten:
            op.advance(600)
            service.buckets.clear()
            op.trigger(SHOP)
        if is_deleted:
            op.delete(SHOP)
        stored = {"buckets": dict(service.buckets), "created": service.created}
        return {"objects": dump(op, "widgets"), "service": stored}


def record_external():
    return {
        "created": record_state(),
        "imported": record_state(is_imported=True),
        "forgotten": record_state(is_forgotten=True),
        "rejected": record_state("rejected"),
        "request lost": record_state("request lost"),
        "response lost": record_state("response lost"),
        "response lost, long field": record_state("response lost", LONG_FIELD),
        "created, deleted": record_state(is_deleted=True),
        "request lost, deleted": record_state("request lost", is_deleted=True),
        "response lost, deleted": record_state("response lost", is_deleted=True),
    }
