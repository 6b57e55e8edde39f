"""Start an import once, or fail it for good if its Secret does not exist.

The bug trusts the cache about the absence, so it fails a valid import if the watch of Secrets is behind.
"""

from manifests import pod
from variants import SEEDED

import opkit

IMPORTS = ("example.com", "v1", "imports")


@opkit.references("secrets", of=IMPORTS)
def credentials_of(spec):
    return spec["secretName"]


@opkit.reconcile(*IMPORTS, owns=["pods"])
def reconcile(name, spec, status, cluster, secondary, patch):
    if status.get("phase") == "Failed":
        return
    credentials = secondary("secrets", spec["secretName"])
    if not SEEDED and credentials is None:
        credentials = cluster.get("secrets", spec["secretName"], missing_ok=True)
    if credentials is None:
        patch.status["phase"] = "Failed"
        return
    cluster.sync([opkit.create_only(pod(name, "importer:1"))])
    patch.status["phase"] = "Started"
