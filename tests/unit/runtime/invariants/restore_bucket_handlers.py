"""Define an operator whose widget has a bucket and no children."""

import functools

import opkit
from tests.unit.runtime.invariants.handlers import WIDGETS


def registry_of(pod):
    """Return the handlers of one process."""
    registry = opkit.Registry()
    oracle = pod.world.oracle
    search = {"find": oracle.find_bucket, "grace": 3}

    @opkit.reconcile(*WIDGETS, external_fields="bucket", registry=registry)
    async def reconcile(uid, spec, patch, external):
        await external.create_once("bucket", functools.partial(oracle.create_bucket, uid), **search)
        patch.status["revision"] = spec["revision"]

    @opkit.finalizer(*WIDGETS, name="example.com/delete-bucket", registry=registry)
    async def delete_bucket(uid, spec, status, external):
        bucket = status.get("bucket") if spec["readsStatus"] else await external.lookup("bucket", **search)
        if bucket:
            oracle.delete_bucket(uid, bucket)

    return registry
