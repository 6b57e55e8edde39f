"""Keep a DNS record for each endpoint.

The bug removes the record in a delete handler, which is not called for a deletion while the operator is down.
"""

from variants import SEEDED

import opkit

ENDPOINTS = ("example.com", "v1", "endpointrecords")

dns = None  # the provider's client, which the test replaces


@opkit.reconcile(*ENDPOINTS)
def reconcile(uid, spec, patch):
    dns.put(spec["host"], owner=uid)
    patch.status["published"] = True


def remove_record(spec):
    dns.remove(spec["host"])


if SEEDED:
    opkit.delete(*ENDPOINTS)(remove_record)
else:
    opkit.finalizer(*ENDPOINTS)(remove_record)
