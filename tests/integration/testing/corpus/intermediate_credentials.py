"""Give a database a password and a ConfigMap with its address.

The bug takes the Secret as proof that both exist, so a kill between the two writes loses the ConfigMap.
"""

import secrets

from manifests import config_map, secret
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "databases", owns=["secrets", "configmaps"])
async def reconcile(database, name, namespace, cluster, secondary, patch):
    is_new = secondary("secrets", name) is None
    if is_new:
        await cluster.create(secret(name, password=secrets.token_urlsafe()), owner=database)
    if is_new or not SEEDED:
        await cluster.apply(config_map(name, host=f"{name}.{namespace}.svc"), owner=database, force=True)
    patch.status["phase"] = "Ready"
