"""Record the price of an order from a price list, with kopf handlers.

The bug reads the price from an index, so an order that follows a price change keeps the old price if that watch is
behind.
"""

import kopf
import kubernetes.client
from variants import SEEDED


@kopf.index("v1", "configmaps")
def price_lists(name, namespace, body, **_):
    return {(namespace, name): dict(body.get("data", {}))}


@kopf.on.create("example.com", "v1", "orders")
def quote(namespace, spec, price_lists, patch, **_):
    if (namespace, "prices") not in price_lists:
        raise kopf.TemporaryError("there is no price list yet", delay=5)
    if SEEDED:
        (prices,) = price_lists[namespace, "prices"]
    else:
        prices = kubernetes.client.CoreV1Api().read_namespaced_config_map("prices", namespace).data
    # Not in the status: kopf writes that after it marks the object as handled, so a kill could lose it.
    patch.metadata.annotations["example.com/price"] = prices[spec["item"]]
