"""Install a Helm chart for an Addon: Helm renders the manifests, and opkit applies, repairs and prunes them."""

import os
import subprocess
from pathlib import Path
from typing import Any

from models import Addon

import opkit

opkit.use_defaults("0.4")

# Never from the spec, or an Addon's author could install anything with the operator's permissions.
CHART = Path(os.environ.get("ADDON_CHART") or Path(__file__).with_name("chart")).absolute()
KINDS = [
    "customresourcedefinitions.apiextensions.k8s.io",
    "deployments.apps",
    "jobs.batch",
    "pages.v1.site.example.org",
    "persistentvolumeclaims",
    "services",
]
CRD = "CustomResourceDefinition"
AWAITED = {CRD, "DaemonSet", "Deployment", "Job", "StatefulSet"}


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "addon.example.com"  # never change it after you deploy


@opkit.reconcile(Addon, owns=KINDS, cross_namespace=True, health=True)
def reconcile(addon: Addon, cluster: opkit.BlockingCluster, conditions: opkit.Conditions) -> None:
    manifests = opkit.load_manifests(render(addon))
    manifests.sort(key=lambda manifest: manifest["kind"] != CRD)
    children = cluster.sync([as_child(manifest) for manifest in manifests])
    waiting = [child for child in children if child and child["kind"] in AWAITED and not opkit.is_ready(child)]
    if waiting:
        conditions.set("Ready", False, "Installing", f"Waiting for {waiting[0]['kind']} {waiting[0].name}")
    else:
        conditions.set("Ready", True, "Installed")


def render(addon: Addon) -> str:
    """Return the chart's manifests. Raise an error if Helm fails, because `sync` prunes whatever is missing."""
    command = ["helm", "template", addon.name, str(CHART), f"--namespace={addon.namespace}", "--include-crds"]
    values = addon.spec.model_dump_json(exclude_none=True)
    helm = subprocess.run([*command, "--values=-"], input=values, capture_output=True, encoding="utf-8", timeout=60)
    if helm.returncode != 0:
        raise RuntimeError(f"helm template failed: {helm.stderr.strip()}")
    return helm.stdout


def as_child(manifest: dict[str, Any]) -> opkit.Recreated | None:
    """Translate Helm's annotations for `sync`. Return `None` for a test, or a hook of a deletion or rollback."""
    annotations = manifest["metadata"].get("annotations") or {}
    if hook := annotations.get("helm.sh/hook"):
        if "install" not in hook and "upgrade" not in hook:
            return None
        if manifest["kind"] == "Job":
            manifest["spec"].pop("ttlSecondsAfterFinished", None)  # `sync` would run a deleted Job again
    is_protected = manifest["kind"] == CRD or annotations.get("helm.sh/resource-policy") == "keep"
    return opkit.recreate(opkit.retain(manifest) if is_protected else manifest)
