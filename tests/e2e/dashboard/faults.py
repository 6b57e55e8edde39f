"""
Simulate a DNS provider that rejects some names, hangs on one, and has given another away.

`opkit run` loads this module after the sample's handlers, and it replaces their DNS client.
"""

import time

import handlers
import nameserver

MINUTE = 60
TAKEN = "the DNS provider refuses billing.example.com: the name belongs to another account"
FULL = "the DNS provider takes no more names: the limit of 50 is reached"
REFUSALS = {"billing.example.com": TAKEN, "forum.example.com": FULL, "wiki.example.com": FULL}
SILENT = "search.example.com"
IN_USE = "calendar.staging.example.com"


def create_dns(host: str, target: str) -> bool:
    """Hang or fail for the faulty names, and call the sample's client for the others."""
    if host == SILENT:
        time.sleep(60 * MINUTE)
    if host in REFUSALS:
        raise OSError(REFUSALS[host])
    return host != IN_USE and nameserver.create_dns(host, target)


handlers.create_dns = create_dns
# The sample's 30 seconds are too short to observe a scheduled object.
handlers.HOST_RETRY_DELAY = 15 * MINUTE
