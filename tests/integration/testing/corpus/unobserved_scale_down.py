"""Run one Pod for each member of a ring.

The bug assumes that the ring shrinks by one member at a time, so it leaks a Pod if it misses two such changes.
"""

from manifests import pod
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "rings", owns=["pods"])
def reconcile(ring, name, spec, cluster, secondary, patch):
    wanted = [f"{name}-{index}" for index in range(spec["members"])]
    existing = [member.name for member in secondary("pods")]
    for member in wanted:
        if member not in existing:
            cluster.create(pod(member, "ring:1"), owner=ring)
    surplus = [member for member in existing if member not in wanted]
    if SEEDED:
        surplus = [member for member in surplus if member == f"{name}-{spec['members']}"]
    for member in surplus:
        cluster.delete("pods", member, missing_ok=True)
    patch.status["members"] = spec["members"]
