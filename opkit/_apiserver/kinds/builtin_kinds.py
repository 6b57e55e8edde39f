"""
Define the simulated server's built-in kinds, and their version conversions.

These kinds have no controllers here: a Deployment creates no Pods.
"""

import functools
from collections.abc import Iterator, Mapping

from opkit._apiserver.kinds.kind import ALL_VERBS, METADATA_FIELDS, Conversion, Kind, KindVersion
from opkit._apiserver.schemas.schema import Schema
from opkit._core.api.body import Raw
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES, BuiltinResource

# The verbs of resources without `deletecollection`.
_NO_COLLECTION = tuple(verb for verb in ALL_VERBS if verb != "deletecollection")
_REPLICAS = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}

REQUIRES_RESOURCE_VERSION = frozenset(
    {"leases", "mutatingwebhookconfigurations", "poddisruptionbudgets", "validatingwebhookconfigurations"}
)
"""Resources whose updates require a resourceVersion."""

RETURNED_WHEN_DELETED = frozenset(
    {
        ("", "persistentvolumeclaims"),
        ("", "persistentvolumes"),
        ("", "pods"),
        ("", "podtemplates"),
        ("", "resourcequotas"),
        ("", "serviceaccounts"),
        ("", "services"),
        ("storage.k8s.io", "storageclasses"),
    }
)
"""Resources whose delete response is the object instead of a Status, as typed clients expect."""

GENERATION_METADATA: Mapping[tuple[str, str], str] = {
    ("apps", "deployments"): "annotations",
    ("discovery.k8s.io", "endpointslices"): "labels",
}
"""For each resource that has one, the metadata field whose changes also increase `metadata.generation`."""

CREATED_WITHOUT_GENERATION = frozenset({("storage.k8s.io", "csidrivers")})
"""Resources that get their `metadata.generation` only with the first change."""

FIXED_GENERATION = frozenset({("scheduling.k8s.io", "priorityclasses")})
"""Resources whose `metadata.generation` no update increases."""

_OTHER_SUBRESOURCES = {
    "namespaces": {"finalize"},
    "pods": {"binding", "ephemeralcontainers", "eviction", "log", "resize"},
    "serviceaccounts": {"token"},
}

_VERBS: Mapping[str, tuple[str, ...]] = {
    "selfsubjectaccessreviews": ("create",),
    "namespaces": _NO_COLLECTION,
    "services": _NO_COLLECTION,
}

# The fields that each kind supports in field selectors, as in kube-apiserver.
_EVENT_FIELDS = ("kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath")
_FIELDS: Mapping[str, tuple[str, ...]] = {
    "events": (
        *(f"involvedObject.{name}" for name in _EVENT_FIELDS),
        "reason",
        "reportingComponent",
        "source",
        "type",
    ),
    "namespaces": ("status.phase",),
    "nodes": ("spec.unschedulable",),
    "pods": (
        "spec.hostNetwork",
        "spec.nodeName",
        "spec.restartPolicy",
        "spec.schedulerName",
        "spec.serviceAccountName",
        "status.phase",
        "status.podIP",
        "status.nominatedNodeName",
    ),
    "replicationcontrollers": ("status.replicas",),
    "replicasets": ("status.replicas",),
    "jobs": ("status.successful",),
    "secrets": ("type",),
}


@functools.cache
def builtin_kinds() -> tuple[Kind, ...]:
    """Return the built-in kinds. They are immutable, so all simulated API servers share them."""
    return tuple(_describe_kinds())


@functools.cache
def plain_storage_kinds() -> tuple[Kind, ...]:
    """Return the other kinds that Kubernetes stores. They accept any fields, and have a status subresource."""
    schema = Schema({"type": "object", "x-kubernetes-preserve-unknown-fields": True})
    return tuple(
        Kind(
            group=resource.group,
            plural=resource.plural,
            kind=resource.kind,
            versions=(KindVersion(resource.versions[0], frozenset({"status"}), schema, is_storage=True),),
            namespaced=resource.namespaced,
            singular=resource.kind.lower(),
            short_names=resource.short_names,
            has_generation=resource.has_generation,
            is_builtin=False,
            is_plain_storage=True,
        )
        for resource in BUILTIN_RESOURCES
        if resource.is_plain_storage
    )


def _describe_kinds() -> Iterator[Kind]:
    for resource in BUILTIN_RESOURCES:
        if not resource.is_simulated:
            continue
        # Events are served in two groups, and stored in the core group.
        is_foreign_event = (resource.group, resource.plural) == ("events.k8s.io", "events")
        yield Kind(
            group=resource.group,
            plural=resource.plural,
            kind=resource.kind,
            versions=tuple(_version(name, resource, is_foreign_event) for name in resource.versions),
            namespaced=resource.namespaced,
            singular=resource.kind.lower(),
            short_names=resource.short_names,
            categories=("all",) if resource.is_in_all else (),
            verbs=_VERBS.get(resource.plural, ALL_VERBS),
            has_generation=resource.has_generation,
            fields=METADATA_FIELDS | frozenset(_FIELDS.get(resource.plural, ())),
            storage=("", "events") if is_foreign_event else ("", ""),
        )


def _conversions(name: str, plural: str, is_foreign_event: bool) -> tuple[Conversion | None, Conversion | None]:
    if is_foreign_event:
        return event_to_core, event_from_core
    if (plural, name) == ("horizontalpodautoscalers", "v1"):
        return autoscaler_to_v2, autoscaler_from_v2
    return None, None


def _version(name: str, resource: BuiltinResource, is_foreign_event: bool) -> KindVersion:
    to_storage, from_storage = _conversions(name, resource.plural, is_foreign_event)
    subresources = set(_OTHER_SUBRESOURCES.get(resource.plural, ()))
    if resource.has_status:
        subresources.add("status")
    if resource.has_scale:
        subresources.add("scale")
    return KindVersion(
        name,
        subresources=frozenset(subresources),
        scale=_REPLICAS if resource.has_scale else None,
        to_storage=to_storage,
        from_storage=from_storage,
    )


def autoscaler_to_v2(body: Raw) -> Raw:
    if not isinstance(body.get("spec"), dict):
        return body  # rejected later, during decoding
    spec = dict(body["spec"])
    percent = spec.pop("targetCPUUtilizationPercentage", None)
    if percent is not None:
        target = {"type": "Utilization", "averageUtilization": percent}
        spec["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    return {**body, "spec": spec}


def autoscaler_from_v2(body: Raw) -> Raw:
    """Convert a stored HorizontalPodAutoscaler to v1, which has only the CPU metric."""
    spec = {key: value for key, value in body["spec"].items() if key not in ("metrics", "behavior")}
    for metric in body["spec"].get("metrics") or ():
        target = metric["resource"]["target"] if metric.get("type") == "Resource" else {}
        if "averageUtilization" in target and metric["resource"]["name"] == "cpu":
            spec["targetCPUUtilizationPercentage"] = target["averageUtilization"]
    words = ("observedGeneration", "lastScaleTime", "currentReplicas", "desiredReplicas")
    status = {"currentReplicas": 0, "desiredReplicas": 0, **(body.get("status") or {})}
    return {**body, "spec": spec, "status": {key: value for key, value in status.items() if key in words}}


_EVENT_NAMES = {
    "note": "message",
    "regarding": "involvedObject",
    "reportingController": "reportingComponent",
    "deprecatedCount": "count",
    "deprecatedFirstTimestamp": "firstTimestamp",
    "deprecatedLastTimestamp": "lastTimestamp",
    "deprecatedSource": "source",
}
_CORE_EVENT_NAMES = {core: name for name, core in _EVENT_NAMES.items()}


def event_to_core(body: Raw) -> Raw:
    """Convert an Event from events.k8s.io to the core group, in which it is stored."""
    return {_EVENT_NAMES.get(key, key): value for key, value in body.items()}


def event_from_core(body: Raw) -> Raw:
    return {_CORE_EVENT_NAMES.get(key, key): value for key, value in body.items()}
