"""
Record the objects that the samples create from their example manifests.

`samples-0.4.0.json` is the output of this file. To record it, copy the file into a checkout of 0.4.0, and run
`python -m tests.compat.samples` there.
"""

import contextlib
import json
import os
from unittest import mock

from opkit.testing import FakeEventInjector
from samples.buckets.test_handlers import FakeService, FakeStorage
from tests.compat.objects import RECORDING_SEED, dump
from tests.support import ROOT

# The kinds that each sample uses, starting with the one that it reconciles.
RESOURCES = {
    "buckets": ("buckets", "providerconfigs", "secrets", "controllerrevisions"),
    "configmap_mirror": ("configmaps", "controllerrevisions"),
    "database": ("databases", "secrets", "persistentvolumeclaims", "services", "statefulsets", "poddisruptionbudgets"),
    "from_kopf": ("websites", "configmaps"),
    "route_proxy": ("proxies", "routes", "configmaps"),
    "webapp": ("webapps", "configmaps", "services", "deployments"),
}


@contextlib.contextmanager
def deployed(folder, service, seed=0):
    """Yield an injector that runs a sample as its generated Deployment does. `service` holds the buckets."""
    crds = [*folder.glob("deploy"), *folder.glob("manifests/route-crd.yaml")]
    options = {"installation": "operator.operator-system", "production_pruning": True, "production_rbac": True}
    with contextlib.ExitStack() as stack:
        stack.enter_context(mock.patch.dict(os.environ, STORAGE_URL="unused"))
        op = stack.enter_context(FakeEventInjector(folder / "handlers.py", seed=seed, crds=crds or None, **options))
        if folder.name == "buckets":
            stack.enter_context(mock.patch("handlers.open_session", return_value=mock.AsyncMock()))
            stack.enter_context(mock.patch("handlers.Storage", lambda session, key: FakeStorage(service, key)))
        yield op


def record(sample):
    folder = ROOT / "samples" / sample
    service = FakeService()
    with deployed(folder, service, RECORDING_SEED) as op:
        for path in sorted(folder.glob("manifests/*.yaml"), reverse=True):  # namespaces before their contents
            if not path.stem.endswith("crd"):
                op.apply(path)
        op.advance(60)
        objects = dump(op, "namespaces", *RESOURCES[sample])
        if sample == "buckets":  # opkit recognizes its cluster by the CRD's UID
            crds = dump(op, "customresourcedefinitions")["customresourcedefinitions"]
            objects["customresourcedefinitions"] = [crd for crd in crds if crd["spec"]["names"]["kind"] == "Bucket"]
        return {"objects": objects, "buckets": service.buckets}


if __name__ == "__main__":
    print(json.dumps({sample: record(sample) for sample in RESOURCES}, indent=1))
