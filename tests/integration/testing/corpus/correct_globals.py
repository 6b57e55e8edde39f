"""Create a bucket once, in a fake service that is a global of the handlers' module."""

import opkit

BUCKETS = set()


@opkit.reconcile("example.com", "v1", "things")
def reconcile(name, status, patch):
    if not status.get("bucket"):
        BUCKETS.add(name)
        patch.status["bucket"] = name
