"""Install a Helm chart for an Addon: Helm renders the manifests, and opkit applies, repairs and prunes them."""

import os
import subprocess
from pathlib import Path
from typing import Any

from models import Addon
from random_values import check_same

import opkit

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
# Each has its API version, because another project's Deployment or Job may hold data.
JOB = "batch/v1 Job"
REPLACEABLE = {
    "apps/v1 DaemonSet",
    "apps/v1 Deployment",
    "rbac.authorization.k8s.io/v1 ClusterRoleBinding",
    "rbac.authorization.k8s.io/v1 RoleBinding",
}
HOOK_DATA = {"v1 PersistentVolumeClaim", "v1 Secret"}


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "addon.example.com"  # never change it after you deploy


@opkit.reconcile(Addon, owns=KINDS, cross_namespace=True, health=True)
def reconcile(addon: Addon, cluster: opkit.BlockingCluster, conditions: opkit.Conditions) -> None:
    wanted = children_of(addon)
    check_same(wanted, children_of(addon))
    children = cluster.sync(wanted)
    waiting = [child for child in children if child and child["kind"] in AWAITED and not opkit.is_ready(child)]
    if waiting:
        conditions.set("Ready", False, "Installing", f"Waiting for {waiting[0]['kind']} {waiting[0].name}")
    else:
        conditions.set("Ready", True, "Installed")


def children_of(addon: Addon) -> list[object]:
    """Render the chart, and return the argument for `sync`."""
    manifests = opkit.load_manifests(render(addon))
    manifests.sort(key=lambda manifest: manifest["kind"] != CRD)
    return [as_child(manifest) for manifest in manifests]


def render(addon: Addon) -> str:
    """Return the chart's manifests. Raise an error if Helm fails, because `sync` prunes whatever is missing."""
    command = ["helm", "template", addon.name, str(CHART), f"--namespace={addon.namespace}", "--include-crds"]
    values = addon.spec.model_dump_json(exclude_none=True)
    helm = subprocess.run([*command, "--values=-"], input=values, capture_output=True, encoding="utf-8", timeout=60)
    if helm.returncode != 0:
        raise opkit.TemporaryError(f"helm template failed: {helm.stderr.strip()}")
    return helm.stdout


def as_child(manifest: dict[str, Any]) -> object:
    """Translate Helm's annotations for `sync`. Return `None` for a test, or a hook of a deletion or rollback."""
    kind = f"{manifest['apiVersion']} {manifest['kind']}"
    annotations = manifest["metadata"].get("annotations") or {}
    is_crd = manifest["kind"] == CRD
    if hook := annotations.get("helm.sh/hook"):
        if "install" not in hook and "upgrade" not in hook:
            return None
        if kind == JOB:
            manifest["spec"].pop("ttlSecondsAfterFinished", None)  # `sync` would run a deleted Job again
        if "upgrade" not in hook:
            once = opkit.create_only(manifest)
            return opkit.retain(once) if is_crd or kind in HOOK_DATA else once
    if is_crd:
        return opkit.retain(manifest)
    if kind == JOB:
        return opkit.recreate(manifest, propagation="foreground")  # two migrations must never overlap
    return opkit.recreate(manifest) if kind in REPLACEABLE else manifest
