"""Compare the manifests that grant or restrict access with those that were generated in a directory before."""

import contextlib
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from opkit._core.api.body import Raw
from opkit._files import reader
from opkit._generate.deployment_options import table
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.record import Option
from opkit._generate.manifests import folder, network_policy
from opkit._generate.manifests.manifests import (
    KUSTOMIZATION,
    MARK,
    MONITORING,
    NAMESPACE,
    NETWORK_POLICY,
    RBAC,
    USER_ROLES,
)
from opkit._generate.manifests.user_roles import AGGREGATE_TO
from opkit._generate.manifests.webhook_changes import MALFORMED
from opkit._generate.manifests.workload import POD_SECURITY_LABEL
from opkit._generate.upgrades import option_changes


def notes(target: Path, files: Mapping[str, str], stale: list[Path], installation: Installation) -> Iterator[str]:
    """Yield the notes on dropped options, on objects that stay in the cluster, and on files to apply separately."""
    listed_before = folder.read(target / KUSTOMIZATION) or ""
    listed = files.get(KUSTOMIZATION, listed_before)
    for name in (USER_ROLES, NETWORK_POLICY):
        if name not in files and target / name not in stale:
            continue
        text = folder.read(target / name) or ""
        if name in files and listed and name not in listed and (files[name] != text or name in listed_before):
            yield f"{KUSTOMIZATION} does not list {name}, so apply it separately: kubectl apply -f {target / name}"
        if not text.startswith(MARK):
            continue
        with contextlib.suppress(*MALFORMED):
            previous = _objects(text, name)
            yield from option_changes.dropped(installation.with_options(_options_of(previous)), installation)
            yield from _removed_objects(name, previous, files)
    yield from _removed_roles(folder.read(target / RBAC) or "", files, installation)
    text = folder.read(target / MONITORING) or ""
    if MONITORING in files and ":metrics-reader" in text and not installation.reviews_metrics_tokens:
        with contextlib.suppress(*MALFORMED):
            yield from _removed_objects(MONITORING, _objects(text, MONITORING), files)
    yield from _removed_pod_security(folder.read(target / NAMESPACE) or "", files.get(NAMESPACE, ""))


def _removed_roles(old_text: str, files: Mapping[str, str], installation: Installation) -> Iterator[str]:
    """Yield a line for each role and binding that the operator has lost, as when it watches fewer namespaces."""
    if RBAC not in files or not old_text.startswith(MARK):
        return
    with contextlib.suppress(*MALFORMED):
        previous = _objects(old_text, RBAC)
        account = f"serviceaccount {installation.account_name} -n {installation.namespace}"
        has_moved = account not in map(_for_kubectl, previous)  # that has its own note
        if not has_moved and (deletions := list(_removed_objects(RBAC, previous, files))):
            yield "before the following deletions, roll out a Deployment that was generated with the same options"
            yield from deletions


def _removed_pod_security(old_text: str, new_text: str) -> Iterator[str]:
    with contextlib.suppress(*MALFORMED):
        old = _objects(old_text, NAMESPACE)[0]["metadata"]
        new = _objects(new_text, NAMESPACE)[0]["metadata"]
        if old["name"] == new["name"] and POD_SECURITY_LABEL not in new.get("labels", {}):
            yield (
                f"{NAMESPACE} no longer has a Pod Security level, because other pods may share the namespace; to keep "
                f"it, apply the file, and run: kubectl label namespace {new['name']} "
                f"{POD_SECURITY_LABEL}={old['labels'][POD_SECURITY_LABEL]}"
            )


def _removed_objects(name: str, previous: list[Raw], files: Mapping[str, str]) -> Iterator[str]:
    kept = set(map(_for_kubectl, _objects(files.get(name, ""), name)))
    for gone in sorted(set(map(_for_kubectl, previous)) - kept):
        yield f"an object has left {name}, but stays in effect until you run: kubectl delete {gone}"


def _objects(text: str, name: str) -> list[Raw]:
    return list(filter(None, reader.parse_documents(text, name)))


def _options_of(objects: Iterable[Raw]) -> dict[Option, Any]:
    """Return the options that generate these objects."""
    values: dict[Option, Any] = {}
    for manifest in objects:
        if manifest["kind"] == "NetworkPolicy":
            values[table.NETWORK_POLICY] = True
            rules = network_policy.configurable_rules(manifest)
            values |= {option: network_policy.sources_of(rule) for option, rule in rules}
        else:
            values[table.USER_ROLES] = "auto"
            if any(label.startswith(AGGREGATE_TO) for label in manifest["metadata"]["labels"]):
                values[table.AGGREGATE_ROLES] = True
    return values


def _for_kubectl(manifest: Raw) -> str:
    metadata = manifest["metadata"]
    place = f" -n {metadata['namespace']}" if "namespace" in metadata else ""
    return f"{manifest['kind'].lower()} {metadata['name']}{place}"
