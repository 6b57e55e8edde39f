"""
Convert models of the `kubernetes` and `kubernetes_asyncio` clients, and pykube objects, to dicts.

The libraries are optional and slow to import, so their classes are recognized by module name.
"""

from __future__ import annotations

import copy
import re
import sys
from typing import Any, NamedTuple, Protocol

from opkit._crd.type_caches import cached_by_type


class KubernetesModel(Protocol):
    """Describe a model of the `kubernetes` client, such as `V1Deployment`."""

    def to_dict(self) -> Any: ...

    def to_str(self) -> str: ...


class PykubeObject(Protocol):
    """Describe a pykube object, such as `pykube.Deployment`."""

    def set_obj(self, obj: Any) -> None: ...


LibraryObject = KubernetesModel | PykubeObject

# A model's class name has its version and kind. Only the API classes know its group, and take seconds to import.
_KINDS = {
    "": "Binding ComponentStatus ConfigMap Endpoints Event LimitRange Namespace Node PersistentVolume "
    "PersistentVolumeClaim Pod PodTemplate ReplicationController ResourceQuota Secret Service ServiceAccount",
    "admissionregistration.k8s.io": "MutatingAdmissionPolicy MutatingAdmissionPolicyBinding "
    "MutatingWebhookConfiguration ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding "
    "ValidatingWebhookConfiguration",
    "apiextensions.k8s.io": "CustomResourceDefinition",
    "apiregistration.k8s.io": "APIService",
    "apps": "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet",
    "authentication.k8s.io": "SelfSubjectReview TokenRequest TokenReview",
    "authorization.k8s.io": "LocalSubjectAccessReview SelfSubjectAccessReview SelfSubjectRulesReview "
    "SubjectAccessReview",
    "autoscaling": "HorizontalPodAutoscaler Scale",
    "batch": "CronJob Job",
    "certificates.k8s.io": "CertificateSigningRequest ClusterTrustBundle PodCertificateRequest",
    "coordination.k8s.io": "Lease LeaseCandidate",
    "discovery.k8s.io": "EndpointSlice",
    "flowcontrol.apiserver.k8s.io": "FlowSchema PriorityLevelConfiguration",
    "networking.k8s.io": "IPAddress Ingress IngressClass NetworkPolicy ServiceCIDR",
    "node.k8s.io": "RuntimeClass",
    "policy": "Eviction PodDisruptionBudget",
    "rbac.authorization.k8s.io": "ClusterRole ClusterRoleBinding Role RoleBinding",
    "resource.k8s.io": "DeviceClass DeviceTaintRule ResourceClaim ResourceClaimTemplate ResourceSlice",
    "scheduling.k8s.io": "PriorityClass",
    "storage.k8s.io": "CSIDriver CSINode CSIStorageCapacity StorageClass VolumeAttachment VolumeAttributesClass",
}
_GROUPS = {kind: group for group, kinds in _KINDS.items() for kind in kinds.split()}

# The library adds a prefix, as in `EventsV1Event`, if several groups have a type of that name.
_MODEL_NAME = re.compile(r"(?P<prefix>[A-Z][a-z]+)?(?P<version>V\d+(?:(?:alpha|beta)\d+)?)(?P<kind>[A-Z]\w*)")


class ModelName(NamedTuple):
    """Hold the parts of a model's class name, such as `Events`, `v1` and `Event`. The prefix is usually empty."""

    prefix: str
    version: str
    type: str


def model_name(cls: type) -> ModelName | None:
    """Return the parts of the name of a `kubernetes` model class, also for a subclass; `None` for other classes."""
    model = _library_class(cls)
    name = _MODEL_NAME.fullmatch(model.__name__) if model is not None else None
    return None if name is None else ModelName(name["prefix"] or "", name["version"].lower(), name["kind"])


def is_library_object(value: object) -> bool:
    """Return whether a value is a model of the `kubernetes` client or a pykube object."""
    cls: type = type(value)
    return _library_class(cls) is not None


def library_json(value: Any) -> Any:
    """Return a copy of a library object as its library would send it: with camelCase keys, and no unset fields."""
    if _is_pykube(value):
        return copy.deepcopy(value.obj)
    # The serializer needs no state, and the constructor would load a configuration and create connection pools.
    cls: type = type(value)
    library = (_library_class(cls) or cls).__module__.partition(".")[0]
    client = object.__new__(sys.modules[f"{library}.client"].ApiClient)
    return client.sanitize_for_serialization(value)


def type_meta(value: Any) -> dict[str, str]:
    """Return the `apiVersion` and `kind` that a library object's class implies, or nothing if they are unknown."""
    if _is_pykube(value):
        version, kind = getattr(value, "version", None), getattr(value, "kind", None)
        if (version, kind) == ("v1", "Endpoint"):  # pykube's name for it
            kind = "Endpoints"
        return {"apiVersion": version, "kind": kind} if version and kind else {}
    cls: type = type(value)
    model = _library_class(cls)
    name = _MODEL_NAME.fullmatch(model.__name__) if model is not None else None
    # Some nested types have the name of a kind, such as a container's ResourceClaim.
    if name is None or name["kind"] not in _GROUPS or "metadata" not in value.attribute_map:
        return {}
    group = "events.k8s.io" if name["prefix"] == "Events" else _GROUPS[name["kind"]]
    if name["kind"] == "Eviction" and name["version"] not in ("V1", "V1beta1"):
        return {}  # a kind of another group
    return {"apiVersion": f"{group}/{name['version'].lower()}".lstrip("/"), "kind": name["kind"]}


def _is_pykube(value: object) -> bool:
    return "pykube.objects" in sys.modules and isinstance(value, sys.modules["pykube.objects"].APIObject)


@cached_by_type
def _library_class(cls: type) -> type | None:
    """Return the nearest base class that is a `kubernetes` model or pykube's base class, if any."""
    for base in cls.__mro__:
        if base.__module__.startswith(("kubernetes.client.models.", "kubernetes_asyncio.client.models.")):
            return base
        if (base.__module__, base.__name__) == ("pykube.objects", "APIObject"):
            return base
    return None
