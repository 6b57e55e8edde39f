"""
Run the webapp sample with the faults that the web UI should help diagnose.

The operator runs in a subprocess against an embedded API server. To run it manually until interrupted:

    python -m tests.e2e.dashboard.shop [ADDRESS]
"""

import contextlib
import json
import re
import signal
import sys
import tempfile
import urllib.request
from pathlib import Path

from opkit.testing import EmbeddedCluster
from tests.e2e.kube.conftest import process
from tests.support import ROOT
from tests.support.client import Api, eventually

SAMPLE = ROOT / "samples/webapp"
FAULTS = Path(__file__).with_name("faults.py")

HEALTHY = ("production/blog", "production/docs", "production/shop", "staging/docs", "staging/shop")
LABELLED = "production/docs"
"""A healthy object that was labelled after its last reconcile."""
REFUSED = "production/billing"
"""An object that always fails."""
FULL = ("production/forum", "production/wiki")
"""Two objects that always fail with the same message."""
SILENT = "production/search"
"""An object whose reconcile hangs."""
WAITING = "staging/calendar"
"""An object whose host is in use, requeued after 15 minutes."""
BROKEN = "configmaps"
"""The resource whose watch is forbidden."""
FORBIDDEN = (
    'configmaps is forbidden: User "opkit" cannot watch resource "configmaps" in API group "" at the cluster scope'
)

_WEBAPPS, _DEPLOYMENTS = "example.com/v1", "apps/v1"


class Shop:
    """Control a running operator and its cluster."""

    def __init__(self, url, operator, cluster, api):
        self.url = url
        """The URL of the web UI, without a trailing slash."""
        self.operator = operator
        """The operator's process."""
        self.cluster = cluster
        """The embedded server, which supports fault injection."""
        self._api = api

    def get(self, path):
        """Return a response of the status API."""
        with urllib.request.urlopen(f"{self.url}/api/v1/{path}", timeout=10) as answer:
            return json.load(answer)

    def explain(self, place):
        """Return the status API's details of a WebApp, given as `namespace/name`."""
        return self.get(f"objects/webapps.example.com/{place}")

    def objects(self, state):
        """Return the WebApps in a state, keyed by `namespace/name`."""
        return {f"{one['namespace']}/{one['name']}": one for one in self.get(f"objects?state={state}")["objects"]}

    def failures(self):
        """Return the number of consecutive watch failures of each resource."""
        return {one["stream"].partition(".")[0]: one["failures"] for one in self.get("overview")["streams"]}

    def add(self, place):
        """Create a WebApp."""
        namespace, name = place.split("/")
        host = f"{name}.example.com" if namespace == "production" else f"{name}.{namespace}.example.com"
        spec = {"image": "nginx:stable", "replicas": 2, "host": host, "contact": f"{name}-team@example.com"}
        body = {"apiVersion": _WEBAPPS, "kind": "WebApp", "metadata": {"name": name}, "spec": spec}
        self._api.post(f"/apis/{_WEBAPPS}/namespaces/{namespace}/webapps", body).ok(201)

    def change(self, place, patch):
        """Update a WebApp with a merge patch."""
        self._api.patch(_path(_WEBAPPS, "webapps", place), patch).ok(200)

    def make_ready(self, place):
        """Mark the replicas of a WebApp as ready, and wait until the operator has seen it."""
        deployment, webapp = _path(_DEPLOYMENTS, "deployments", place), _path(_WEBAPPS, "webapps", place)
        eventually(lambda: self._api.get(deployment).status == 200)
        counts = dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"), 2)
        generation = self._api.get(deployment).ok(200)["metadata"]["generation"]
        self._api.patch(f"{deployment}/status", {"status": {**counts, "observedGeneration": generation}}).ok(200)
        eventually(lambda: self._api.get(webapp).ok(200).get("status", {}).get("readyReplicas") == 2)


def _path(group, plural, place):
    namespace, name = place.split("/")
    return f"/apis/{group}/namespaces/{namespace}/{plural}/{name}"


@contextlib.contextmanager
def opened(folder, address="127.0.0.1:0"):
    """Yield a shop in the state that the constants above describe. `folder` holds the operator's log."""
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(EmbeddedCluster([SAMPLE / "manifests/crd.yaml"], collect_garbage=True))
        api = stack.enter_context(contextlib.closing(Api(cluster.url, cluster.token)))
        for namespace in ("production", "staging"):
            api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)
        log, options = folder / "operator.log", (str(FAULTS), "--all-namespaces", "--ui", address)
        operator = stack.enter_context(process(SAMPLE / "handlers.py", cluster.kubeconfig, *options, log=log))
        shop = Shop(f"http://{address_of(operator, log)}", operator, cluster, api)
        _fill(shop)
        _forbid_watch(cluster)
        eventually(lambda: any(FORBIDDEN in (one["problem"] or "") for one in shop.get("overview")["streams"]))
        yield shop


def address_of(operator, log):
    """Read the address of the web UI from the operator's log."""
    pattern = re.compile(r"Serving the web UI at (\S+)\.\n")
    found = eventually(lambda: pattern.search(log.read_text()) or operator.poll() is not None)
    assert operator.poll() is None, log.read_text()
    return found[1]


def _fill(shop):
    """Create all WebApps, and wait until they reach their steady state."""
    for place in (*HEALTHY, REFUSED, *FULL, SILENT, WAITING):
        shop.add(place)
    for place in HEALTHY:
        shop.make_ready(place)
    eventually(lambda: shop.objects("failing").keys() == {REFUSED, *FULL})
    eventually(lambda: shop.explain(LABELLED)["controllers"][0]["triggers"] == ["RESYNC"])
    shop.change(LABELLED, {"metadata": {"labels": {"team": "writers"}}})


def _forbid_watch(cluster):
    """Revoke the operator's permission to list and watch one secondary resource."""

    def forbid():
        for verb in ("list", "watch"):
            cluster.faults.fail(verb, BROKEN).times(sys.maxsize, 403, message=FORBIDDEN)
        cluster.faults.watch(BROKEN).disconnect()

    cluster.call(forbid)


def main():
    """Run the shop until interrupted."""
    # Exit cleanly on SIGTERM, so that the operator is stopped too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with (
        contextlib.suppress(KeyboardInterrupt),
        tempfile.TemporaryDirectory() as folder,
        opened(Path(folder), *sys.argv[1:]) as shop,
    ):
        print(f"{shop.url}/ (the operator's log is {folder}/operator.log)", flush=True)
        signal.pause()


if __name__ == "__main__":
    main()
