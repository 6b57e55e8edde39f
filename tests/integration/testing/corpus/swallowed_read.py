"""Generate a broker's password once, and run its Deployment.

The bug takes any failed read of the Secret as "absent", and replaces the password that clients already use.
"""

import secrets

from manifests import deployment, secret
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "brokers")
def reconcile(broker, name, spec, cluster):
    absent = opkit.ApiError if SEEDED else opkit.NotFound
    try:
        cluster.get("secrets", name)
    except absent:
        cluster.apply(secret(name, password=secrets.token_urlsafe()), owner=broker, force=True)
    cluster.apply(deployment(name, "broker:1", spec["replicas"]), owner=broker, force=True)
