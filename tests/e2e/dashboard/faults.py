"""
What goes wrong outside of the cluster: a DNS provider that refuses some names, and gives no answer for another.

`opkit run` loads it after the handlers of the sample, and it takes the place of the client that these have imported.
"""

import time

import handlers
import nameserver

MINUTE = 60
TAKEN = "the DNS provider refuses billing.example.com: the name belongs to another account"
FULL = "the DNS provider takes no more names: the limit of 50 is reached"
REFUSALS = {"billing.example.com": TAKEN, "forum.example.com": FULL, "wiki.example.com": FULL}
SILENT = "search.example.com"


def create_dns(host: str, target: str) -> None:
    """As the sample's own, where the provider has nothing against it."""
    if host == SILENT:
        time.sleep(60 * MINUTE)
    if host in REFUSALS:
        raise OSError(REFUSALS[host])
    nameserver.create_dns(host, target)


handlers.create_dns = create_dns
# Five seconds would be too short to see somebody wait.
handlers.LOOK_AGAIN = 15 * MINUTE
