"""
A shop under faults: the web application sample at work, with all that a person may have to look into.

The operator is a process of its own, its API server an embedded one. By hand, until it is interrupted:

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

from opkit.testing._embedded import EmbeddedCluster
from tests.e2e.kube.conftest import process
from tests.support import ROOT
from tests.support.client import Api, eventually

SAMPLE = ROOT / "samples/webapp"
FAULTS = Path(__file__).with_name("faults.py")

HEALTHY = ("production/blog", "production/docs", "production/shop", "staging/docs", "staging/shop")
LABELLED = "production/docs"
"""A healthy one that has got a label since its last run."""
REFUSED = "production/billing"
"""It fails again and again."""
FULL = ("production/forum", "production/wiki")
"""They do, too, both with the same message."""
SILENT = "production/search"
"""Its run waits for an answer that does not come."""
WAITING = "staging/calendar"
"""It has no replicas yet, and is looked at again after a quarter of an hour."""
BROKEN = "configmaps"
"""What can't be watched any more."""
FORBIDDEN = (
    'configmaps is forbidden: User "opkit" cannot watch resource "configmaps" in API group "" at the cluster scope'
)

_WEBAPPS, _DEPLOYMENTS = "example.com/v1", "apps/v1"


class Shop:
    """A running operator with its page, and the cluster that it works on."""

    def __init__(self, url, operator, cluster, api):
        self.url = url
        """The page's address, without a slash at its end."""
        self.operator = operator
        """Its process."""
        self.cluster = cluster
        """The embedded server, which can be told to go wrong."""
        self._api = api

    def get(self, path):
        """What the page's API says."""
        with urllib.request.urlopen(f"{self.url}/api/v1/{path}", timeout=10) as answer:
            return json.load(answer)

    def explain(self, place):
        """All that the operator knows of a WebApp, given as `namespace/name`."""
        return self.get(f"objects/webapps.example.com/{place}")

    def objects(self, state):
        """The WebApps in a state, by their places."""
        return {f"{one['namespace']}/{one['name']}": one for one in self.get(f"objects?state={state}")["objects"]}

    def failures(self):
        """How often each resource could not be watched, in a row."""
        return {one["stream"].partition(".")[0]: one["failures"] for one in self.get("overview")["streams"]}

    def add(self, place):
        """Make a WebApp, as its team does."""
        namespace, name = place.split("/")
        host = f"{name}.example.com" if namespace == "production" else f"{name}.{namespace}.example.com"
        spec = {"image": "nginx:stable", "replicas": 2, "host": host, "contact": f"{name}-team@example.com"}
        body = {"apiVersion": _WEBAPPS, "kind": "WebApp", "metadata": {"name": name}, "spec": spec}
        self._api.post(f"/apis/{_WEBAPPS}/namespaces/{namespace}/webapps", body).ok(201)

    def change(self, place, patch):
        """Change a WebApp by a merge patch."""
        self._api.patch(_path(_WEBAPPS, "webapps", place), patch).ok(200)

    def make_ready(self, place):
        """Start the replicas of a WebApp, as a cluster does, and wait until the operator has seen it."""
        deployment, webapp = _path(_DEPLOYMENTS, "deployments", place), _path(_WEBAPPS, "webapps", place)
        eventually(lambda: self._api.get(deployment).status == 200)
        self._api.patch(f"{deployment}/status", {"status": {"replicas": 2, "readyReplicas": 2}}).ok(200)
        eventually(lambda: self._api.get(webapp).ok(200).get("status", {}).get("readyReplicas") == 2)


def _path(group, plural, place):
    namespace, name = place.split("/")
    return f"/apis/{group}/namespaces/{namespace}/{plural}/{name}"


@contextlib.contextmanager
def opened(folder, address="127.0.0.1:0"):
    """The shop, in the state that the names above describe; `folder` is for the operator's log."""
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(EmbeddedCluster([SAMPLE / "manifests/crd.yaml"], collect_garbage=True))
        api = stack.enter_context(contextlib.closing(Api(cluster.url, cluster.token)))
        for namespace in ("production", "staging"):
            api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)
        log, options = folder / "operator.log", (str(FAULTS), "--all-namespaces", "--page", address)
        operator = stack.enter_context(process(SAMPLE / "handlers.py", cluster.kubeconfig, *options, log=log))
        shop = Shop(f"http://{address_of(operator, log)}", operator, cluster, api)
        _fill(shop)
        _forbid_watch(cluster)
        eventually(lambda: any(FORBIDDEN in (one["problem"] or "") for one in shop.get("overview")["streams"]))
        yield shop


def address_of(operator, log):
    """Where the page is, as the operator says."""
    pattern = re.compile(r"Serving the web UI at (\S+)\.\n")
    found = eventually(lambda: pattern.search(log.read_text()) or operator.poll() is not None)
    assert operator.poll() is None, log.read_text()
    return found[1]


def _fill(shop):
    """Make all WebApps, and let them come to where they stay."""
    for place in (*HEALTHY, REFUSED, *FULL, SILENT, WAITING):
        shop.add(place)
    for place in HEALTHY:
        shop.make_ready(place)
    eventually(lambda: shop.objects("failing").keys() == {REFUSED, *FULL})
    eventually(lambda: shop.explain(LABELLED)["controllers"][0]["triggers"] == ["RESYNC"])
    shop.change(LABELLED, {"metadata": {"labels": {"team": "writers"}}})


def _forbid_watch(cluster):
    """Take from the operator the right to see one of its secondary resources."""

    def forbid():
        for verb in ("list", "watch"):
            cluster.faults.fail(verb, BROKEN).times(sys.maxsize, 403, message=FORBIDDEN)
        cluster.faults.watch(BROKEN).disconnect()

    cluster.call(forbid)


def main():
    """Keep the shop open for a person."""
    # Who is killed would leave the operator behind.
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
