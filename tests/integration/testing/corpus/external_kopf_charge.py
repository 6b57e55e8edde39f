"""Charge for each subscription once, in a kopf handler.

The bug makes a new idempotency key in each call, so a kill before kopf stores its progress charges twice.
"""

import uuid

import kopf
from variants import SEEDED


async def charge(amount, *, key):
    raise NotImplementedError("the test replaces the payment provider")


@kopf.on.create("example.com", "v1", "subscriptions")
async def subscribe(uid, spec, patch, **_):
    await charge(spec["amount"], key=str(uuid.uuid4()) if SEEDED else uid)
    # Not in the status: kopf writes that after it marks the object as handled, so a kill could lose it.
    patch.metadata.annotations["example.com/paid"] = "true"
