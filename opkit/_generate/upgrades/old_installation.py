"""Describe how to remove the installation that stays in the cluster when an operator gets another name or namespace."""

import contextlib
import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from opkit._core.api.body import Raw
from opkit._files import reader
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.helm.chart import is_generated
from opkit._generate.manifests import manifests as files
from opkit._generate.manifests.manifests import Manifests, Part
from opkit._generate.manifests.webhook_notes import MALFORMED
from opkit._generate.upgrades.retention import previous_text

# Webhooks block writes without their Pods, and Pods need their roles to stop. A cluster may lack the last kinds.
_REMOVAL_ORDER = (
    files.WEBHOOKS,
    files.OPERATOR,
    files.DISRUPTION_BUDGET,
    files.NETWORK_POLICY,
    files.RBAC,
    files.USER_ROLES,
    files.MONITORING,
)

# CRDs and namespaces take users' objects with them, and a fencing policy keeps reading its Lease.
_NEVER_DELETED = ("customresourcedefinition.apiextensions.k8s.io", "namespace", "lease.coordination.k8s.io")
_DEPLOYMENT = "deployment.apps"


class _Reference(NamedTuple):
    kind: str
    name: str
    namespace: str

    @classmethod
    def to(cls, manifest: Raw) -> _Reference:
        group = manifest["apiVersion"].rpartition("/")[0]
        metadata = manifest["metadata"]
        return cls(f"{manifest['kind'].lower()}.{group}".rstrip("."), metadata["name"], metadata.get("namespace", ""))


def kustomize_notes(target: Path, installation: Installation, manifests: Manifests) -> Iterator[str]:
    """Yield a note and the commands that remove the operator in `target`, if `manifests` would not replace it."""
    old = next((found for found in _generated_objects(target / files.OPERATOR) if found.kind == _DEPLOYMENT), None)
    if old is None or (old.name, old.namespace) == (installation.name, installation.namespace):
        return
    yield (
        f"the operator is now {installation.name} in {installation.namespace}, but an installed {old.name} in "
        f"{old.namespace} keeps running, and both would reconcile the same objects; unless you want both, run these "
        "commands before you apply the new manifests (they keep the CRDs, your objects and the namespace):"
    )
    current = manifests.objects(Part.ALL, monitored=True).values()
    kept = {_Reference.to(manifest) for objects in current for manifest in objects}
    listed = previous_text(target / files.KUSTOMIZATION)
    for name in _REMOVAL_ORDER:
        objects = [found for found in _generated_objects(target / name) if found not in kept]
        if objects and name == files.MONITORING and name not in listed:
            yield f"and if you have applied {name}:"
        yield from (f"  {command}" for command in _delete_commands(objects))


def _generated_objects(file: Path) -> list[_Reference]:
    """Return the objects that opkit has generated in a file, except those that must outlast the operator."""
    text = previous_text(file)
    with contextlib.suppress(*MALFORMED):
        documents = reader.parse_documents(text, file) if text.startswith(files.MARK) else []
        return [found for found in map(_Reference.to, filter(None, documents)) if found.kind not in _NEVER_DELETED]
    return []


def _delete_commands(objects: Iterable[_Reference]) -> Iterator[str]:
    """Yield the commands that delete objects. The Deployment's comes first, and waits until its Pods are gone."""
    command = ("kubectl", "delete", "--ignore-not-found")
    by_namespace: dict[str, list[str]] = {}
    for kind, name, namespace in objects:
        if kind == _DEPLOYMENT:
            yield shlex.join([*command, "-n", namespace, f"{kind}/{name}", "--cascade=foreground"])
        elif kind.endswith(".monitoring.coreos.com"):  # kubectl deletes nothing if one kind is not installed
            yield shlex.join([*command, "-n", namespace, f"{kind}/{name}"])
        else:
            by_namespace.setdefault(namespace, []).append(f"{kind}/{name}")
    for namespace, names in by_namespace.items():
        yield shlex.join([*command, *(("-n", namespace) if namespace else ()), *names])


def chart_notes(target: Path, installation: Installation, *, keeps_name: bool) -> Iterator[str]:
    """Yield the notes if the chart in `target` is given another name, or may be meant for another namespace."""
    if not is_generated(target):
        return
    with contextlib.suppress(*MALFORMED):
        old_name = reader.read_documents(target / "Chart.yaml")[0]["name"]
        is_renamed = old_name != installation.name and (installation.is_named or not keeps_name)
        if is_renamed and keeps_name:
            yield f"the chart keeps the name {old_name}, because you have edited Chart.yaml; change the name there"
        # A chart does not record the namespace of its release.
        if is_renamed or installation.is_namespace_named:
            yield (
                f"an installed release of {old_name} keeps running beside one with another name or namespace; to move "
                "it, run `helm uninstall RELEASE -n NAMESPACE --wait`, which keeps the generated CRDs and your "
                "objects, and install with --take-ownership"
            )
