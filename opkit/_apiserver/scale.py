"""Implement the scale subresource."""

import dataclasses
from typing import Any

from opkit._apiserver import errors, jsonpath
from opkit._apiserver.kinds.kind import Endpoint, Kind, KindVersion
from opkit._apiserver.merging import patches
from opkit._apiserver.storage.records import Record
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.writes.options import Options
from opkit._apiserver.writes.update import check_identity
from opkit._core.api.body import Raw
from opkit._core.api.selector import LabelSelector
from opkit._kubemodel import decoding

_SCALE = Kind(group="autoscaling", plural="scales", kind="Scale", versions=(KindVersion("v1"),)).preferred
_KEPT = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


def read(endpoint: Endpoint, record: Record) -> Raw:
    paths = _paths(endpoint)
    body = endpoint.decode(record)
    wanted = jsonpath.find(body, paths["specReplicasPath"])
    actual = jsonpath.find(body, paths["statusReplicasPath"])
    scale: Raw = {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {key: body["metadata"][key] for key in _KEPT if key in body["metadata"]},
        "spec": {"replicas": wanted[0]} if wanted and wanted[0] else {},  # kube-apiserver omits a zero
        "status": {"replicas": actual[0] if actual else 0},
    }
    if selector := jsonpath.find(body, paths.get("labelSelectorPath") or ".none"):
        scale["status"]["selector"] = selector[0]
    elif endpoint.kind.is_builtin and (labels := body["spec"].get("selector")):
        # A ReplicationController has only labels.
        scale["status"]["selector"] = str(
            LabelSelector.parse(labels if endpoint.kind.group else {"matchLabels": labels})
        )
    return scale


def write(store: ClusterStore, endpoint: Endpoint, record: Record, scale: Any, options: Options) -> Record:
    """Set an object's replicas from a Scale, whose resourceVersion is a precondition."""
    replicas = _replicas(scale)
    reviewed = dataclasses.replace(options, subresource="scale")
    if (admission := store.admission(endpoint, "UPDATE", record.name, record.namespace, reviewed)) is not None:
        old = read(endpoint, record)
        new = {**old, "spec": {"replicas": replicas} if replicas else {}}
        new = admission.mutate(new, old) or new
        replicas = _replicas(new)
        admission.validate(new, old)
    change: Any = replicas
    for name in reversed(jsonpath.names(_paths(endpoint)["specReplicasPath"])):
        change = {name: change}
    meta = scale.get("metadata") if isinstance(scale, dict) else None
    if isinstance(meta, dict) and isinstance(meta.get("resourceVersion"), str):
        change["metadata"] = {"resourceVersion": meta["resourceVersion"]}
    plain = Options(manager=options.manager, dry_run=options.dry_run)
    # The webhooks of the main resource are not called.
    with store.webhooks.dispatcher.admitted():
        return store.patch(endpoint, record.name, record.namespace or None, change, "merge", plain)


def _replicas(scale: Any) -> int:
    spec = scale.get("spec") if isinstance(scale, dict) else None
    replicas = spec.get("replicas", 0) if isinstance(spec, dict) else 0
    if isinstance(replicas, bool) or not isinstance(replicas, int):
        raise errors.bad_request("spec.replicas of a Scale must be an integer")
    return replicas


def patch(store: ClusterStore, endpoint: Endpoint, record: Record, change: Any, type: str, options: Options) -> Record:
    """Patch an object's Scale. Raises 400 or 422 if the result is not its Scale."""
    current = read(endpoint, record)
    scale = patches.apply_json_patch(current, change) if type == "json" else patches.apply_merge_patch(current, change)
    with errors.converting_decode_errors(_SCALE, scale):
        decoded = decoding.decode("autoscaling.v1.Scale", scale, [])
    check_identity(endpoint, record, decoded.get("metadata", {}), is_patch=True)
    return write(store, endpoint, record, scale, options)


def _paths(endpoint: Endpoint) -> dict[str, str]:
    if endpoint.version.scale is None:
        raise errors.no_such_resource()
    return dict(endpoint.version.scale)
