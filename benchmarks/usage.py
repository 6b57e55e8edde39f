"""Read the requests that kube-apiserver has served, from its own metrics."""

import re

from benchmarks.peers.children import RESOURCES

# The counter includes a watch only after it has ended. Until then, the gauge does.
_SAMPLE = re.compile(r"^apiserver_(?:request_total|longrunning_requests)\{(.*)\} (\S+)$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="([^"]*)"')

# The metrics do not name the client, and kube-apiserver sends requests to itself for most other resources. Discovery
# is left out too, because the metrics cover only some of its paths.
_COUNTED = frozenset({*RESOURCES, "widgets", "events", "customresourcedefinitions"})

_READS = frozenset({"GET", "LIST", "WATCH"})


def requests_in(metrics: str) -> tuple[int, int]:
    """Return the number of requests that an operator could have sent, and how many of them wrote a child."""
    requests = writes = 0
    for text, value in _SAMPLE.findall(metrics):
        labels, count = dict(_LABEL.findall(text)), int(float(value))
        if labels["resource"] in _COUNTED:
            requests += count
        if labels["resource"] in RESOURCES and not labels["subresource"] and labels["verb"] not in _READS:
            writes += count
    return requests, writes
