"""Keep one PersistentVolumeClaim for each shard of a store, and delete the others.

A restarted operator that listed an older spec would delete the claim of a new shard. Rule 1.2 prevents that.
"""

import opkit


def claim(name):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


@opkit.reconcile("example.com", "v1", "stores", owns=["persistentvolumeclaims"])
def reconcile(store, name, spec, cluster, secondary, patch):
    wanted = {f"{name}-{index}" for index in range(spec["shards"])}
    existing = {volume.name for volume in secondary("persistentvolumeclaims")}
    for missing in sorted(wanted - existing):
        cluster.create(claim(missing), owner=store)
    for surplus in sorted(existing - wanted):
        cluster.delete("persistentvolumeclaims", surplus, missing_ok=True)
    patch.status["version"] = spec["version"]
