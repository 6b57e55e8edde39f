"""Keep one DNS record for each route, and remove the old record when the host changes.

The bug remembers the old host in a module global, so a change while the operator is down leaks its record.
"""

from variants import SEEDED

import opkit

dns = None  # the provider's client, which the test replaces
published = {}


@opkit.reconcile("example.com", "v1", "routes")
async def reconcile(uid, spec, patch):
    dns.put(spec["host"], owner=uid)
    hosts = published.get(uid, []) if SEEDED else dns.hosts(owner=uid)
    for host in hosts:
        if host != spec["host"]:
            dns.remove(host)
    published[uid] = [spec["host"]]
    patch.status["host"] = spec["host"]
