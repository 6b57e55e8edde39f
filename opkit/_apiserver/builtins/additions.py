"""
Set the fields that the server adds to built-in kinds beyond defaults: IPs, labels and statuses.

Cluster IPs are derived from the UID. This is deterministic, but two Services can occasionally collide. Node ports are
allocated in `writes/node_ports.py`.
"""

import base64
import zlib
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from opkit._core.api import quantities
from opkit._core.api.body import Raw
from opkit._kubemodel.defaults import is_external

# The usual service CIDR (10.96.0.0/12, without its ends).
_FIRST_ADDRESS, _ADDRESSES = (10 << 24) + (96 << 16) + 256, (1 << 20) - 512
_ALLOCATED = ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy")

_TOLERATION_SECONDS = 300
_DATA_SOURCES = (("", "PersistentVolumeClaim"), ("snapshot.storage.k8s.io", "VolumeSnapshot"))
_TOLERATED = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")


def add(kind: str, body: Raw, old: Raw | None) -> None:
    """Add the fields that kube-apiserver sets itself, such as a Service's cluster IP, to a built-in object in place."""
    if kind in _ADDITIONS:
        _ADDITIONS[kind](body, old)


def add_decoded(kind: str, body: Raw) -> None:
    """Make only the additions that kube-apiserver makes while it decodes a body, which mutating webhooks see."""
    if kind == "Secret":
        _secret(body, None)
    elif kind == "Namespace":
        _label_namespace(body["metadata"])


def preserve_autoscaler_v2_fields(spec: Raw, before: Raw) -> None:
    """Preserve the HorizontalPodAutoscaler fields that an update through autoscaling/v1 can't express."""
    if "behavior" in before:
        spec["behavior"] = before["behavior"]
    others = [metric for metric in before["metrics"] if metric.get("resource", {}).get("name") != "cpu"]
    spec["metrics"] = [*spec["metrics"], *others]


def _from_uid(body: Raw, what: str, count: int) -> int:
    return zlib.crc32(f"{body['metadata'].get('uid')} {what}".encode()) % count


def _secret(body: Raw, old: Raw | None) -> None:
    # `stringData` is write-only and overrides `data`.
    if texts := body.pop("stringData", None):
        encoded = {key: base64.b64encode(text.encode("utf-8", "replace")).decode() for key, text in texts.items()}
        body["data"] = {**body.get("data", {}), **encoded}


def _label_namespace(meta: Raw) -> None:
    if name := meta.get("name"):
        meta["labels"] = {**(meta.get("labels") or {}), "kubernetes.io/metadata.name": name}


def _namespace(body: Raw, old: Raw | None) -> None:
    _label_namespace(body["metadata"])
    spec = body["spec"]
    if old is None:
        # This finalizer keeps the namespace until it is empty.
        spec["finalizers"] = list(dict.fromkeys([*spec.get("finalizers", ()), "kubernetes"]))
    elif "finalizers" in old.get("spec", {}):
        spec["finalizers"] = old["spec"]["finalizers"]  # only /finalize changes them
    else:
        spec.pop("finalizers", None)


def _node(body: Raw, old: Raw | None) -> None:
    # A new Node is not ready until its kubelet reports in.
    taint = {"key": _TOLERATED[0], "effect": "NoSchedule"}
    if old is None and taint not in body["spec"].get("taints", ()):
        body["spec"]["taints"] = [*body["spec"].get("taints", ()), taint]


def _volume(body: Raw, old: Raw | None) -> None:
    if old is None and "creationTimestamp" in body["metadata"]:
        body["status"]["lastPhaseTransitionTime"] = body["metadata"]["creationTimestamp"]


def _claim(body: Raw, old: Raw | None) -> None:
    """Keep a PersistentVolumeClaim's `dataSource` and `dataSourceRef` in sync."""
    spec, before = body["spec"], (old or {}).get("spec", {})
    if (spec.get("dataSourceRef") or {}).get("namespace") and "dataSourceRef" not in before:
        del spec["dataSourceRef"]  # cross-namespace sources need a feature gate that is off by default
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    if reference is None and source is not None:
        is_known = (source.get("apiGroup") or "", source["kind"]) in _DATA_SOURCES
        if is_known or before.keys() & {"dataSource", "dataSourceRef"}:
            spec["dataSourceRef"] = dict(source)
        else:
            del spec["dataSource"]  # the old field ignores other kinds
    elif reference is not None and source is None and not reference.get("namespace"):
        spec["dataSource"] = {key: value for key, value in reference.items() if key != "namespace"}


def _pod(body: Raw, old: Raw | None) -> None:
    spec, before = body["spec"], (old or {}).get("spec", {})
    spec.setdefault("priority", before.get("priority", 0))
    spec.setdefault("preemptionPolicy", before.get("preemptionPolicy", "PreemptLowerPriority"))
    tolerations = spec.setdefault("tolerations", [])
    for key in _TOLERATED:
        if not any(_tolerates(toleration, key) for toleration in tolerations):
            tolerations.append(
                {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": _TOLERATION_SECONDS}
            )
    if old is None:
        # It stays pending, as there is no scheduler and no kubelet.
        containers = [*spec.get("initContainers", ()), *(spec["containers"] or ())]
        body["status"] = {"phase": "Pending", "qosClass": _qos_class(containers)}


def _tolerates(toleration: Raw, key: str) -> bool:
    return bool(toleration.get("key", key) == key and toleration.get("effect", "NoExecute") == "NoExecute")


def _qos_class(containers: Iterable[Raw]) -> str:
    given = [(item["resources"].get("requests", {}), item["resources"].get("limits", {})) for item in containers]
    names = ("cpu", "memory")
    requested = {
        (name, quantities.value(part[name])) for pair in given for part in pair for name in names if name in part
    }
    if not any(amount for _, amount in requested):
        return "BestEffort"
    is_guaranteed = all(
        limits.get(name) and requests.get(name) == limits[name] for requests, limits in given for name in names
    )
    return "Guaranteed" if is_guaranteed else "Burstable"


def job_labels(meta: Raw) -> dict[str, str]:
    labels = {"controller-uid": meta.get("uid", ""), "job-name": meta.get("name", "")}
    return labels | {f"batch.kubernetes.io/{key}": value for key, value in labels.items()}


def _job(body: Raw, old: Raw | None) -> None:
    meta, spec = body["metadata"], body["spec"]
    if old is None and not spec["manualSelector"]:
        # Given values stay, so that validation rejects a copy of another Job.
        template = spec["template"].setdefault("metadata", {})
        template["labels"] = job_labels(meta) | template.get("labels", {})
        selector = spec.setdefault("selector", {})
        selector["matchLabels"] = {"batch.kubernetes.io/controller-uid": meta.get("uid", "")} | selector.get(
            "matchLabels", {}
        )
    _copy_template_labels(meta, spec["template"])


def _replication_controller(body: Raw, old: Raw | None) -> None:
    _copy_template_labels(body["metadata"], body["spec"].get("template") or {})


def _copy_template_labels(meta: Raw, template: Raw) -> None:
    """Copy the Pod template's labels to a Job or ReplicationController that has no labels of its own."""
    if not meta.get("labels") and (labels := template.get("metadata", {}).get("labels")):
        meta["labels"] = dict(labels)


def _daemon_set(body: Raw, old: Raw | None) -> None:
    name = "deprecated.daemonset.template.generation"
    generation = "1"
    if old is not None:
        before = (old["metadata"].get("annotations") or {}).get(name, "1")
        is_changed = old["spec"].get("template") != body["spec"]["template"]
        generation = str(int(before) + 1) if is_changed and before.isdigit() else before
    body["metadata"]["annotations"] = {**(body["metadata"].get("annotations") or {}), name: generation}


def _service(body: Raw, old: Raw | None) -> None:
    spec, before = body["spec"], (old or {}).get("spec", {})
    if old is not None:
        _drop_old_type_fields(body, before)
    if spec["type"] == "ExternalName":
        for field in _ALLOCATED:
            if spec.get(field) == before.get(field):
                spec.pop(field, None)
        if spec.get("internalTrafficPolicy") in ("Cluster", "Local"):
            del spec["internalTrafficPolicy"]
    else:
        _allocate_cluster_ips(body, before)
    _keep_node_ports(spec, before)


def _drop_old_type_fields(body: Raw, before: Raw) -> None:
    """Drop the fields that only a Service's old type supports, unless the update has changed them."""
    spec = body["spec"]
    dropped = ["externalTrafficPolicy"] if is_external(before) and not is_external(spec) else []
    if before["type"] == "LoadBalancer" != spec["type"]:
        dropped += ["allocateLoadBalancerNodePorts", "loadBalancerClass"]
        body["status"] = {**body.get("status", {}), "loadBalancer": {}}
    for field in dropped:
        if field in spec and spec[field] == before.get(field):
            del spec[field]


def _allocate_cluster_ips(body: Raw, before: Raw) -> None:
    spec = body["spec"]
    if not before and "clusterIPs" in spec and "clusterIP" not in spec:
        return  # validation rejects this
    _keep_cluster_ips(spec, before)
    if "clusterIPs" in spec:
        spec.setdefault("clusterIP", spec["clusterIPs"][0])
    elif "clusterIP" not in spec:
        number = _FIRST_ADDRESS + _from_uid(body, "address", _ADDRESSES)
        spec["clusterIP"] = ".".join(str(number >> shift & 255) for shift in (24, 16, 8, 0))
    spec.setdefault("clusterIPs", [spec["clusterIP"]])
    _default_ip_families(spec)


def _keep_cluster_ips(spec: Raw, before: Raw) -> None:
    if "clusterIP" not in spec and "clusterIPs" not in spec and before.get("type") != "ExternalName":
        # Keep the allocated values when an update omits them.
        spec.update({field: before[field] for field in _ALLOCATED if field in before and field not in spec})
    if spec.get("clusterIP") and spec.get("clusterIPs") == before.get("clusterIPs"):
        # A client that sets only `clusterIP` also changes `clusterIPs`.
        spec["clusterIPs"] = [spec["clusterIP"], *spec.get("clusterIPs", ())[1:]]
    if spec.get("clusterIP") and spec.get("clusterIP") == before.get("clusterIP"):
        spec.update({field: before[field] for field in _ALLOCATED if field in before and field not in spec})


def _default_ip_families(spec: Raw) -> None:
    is_free = spec["clusterIP"] == "None" and not spec.get("selector")
    spec.setdefault("ipFamilyPolicy", "RequireDualStack" if is_free else "SingleStack")
    first = "IPv6" if ":" in spec["clusterIP"] else "IPv4"
    second = "IPv4" if first == "IPv6" else "IPv6"
    spec.setdefault("ipFamilies", [first, second] if is_free and spec["ipFamilyPolicy"] != "SingleStack" else [first])


def _keep_node_ports(spec: Raw, before: Raw) -> None:
    """Keep the node ports that an update omits, and drop those that the Service no longer needs."""
    has_ports = spec["type"] == "NodePort" or (
        spec["type"] == "LoadBalancer" and spec.get("allocateLoadBalancerNodePorts") is not False
    )
    if spec["type"] == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local":
        if number := before.get("healthCheckNodePort"):
            spec.setdefault("healthCheckNodePort", number)
    elif spec.get("healthCheckNodePort") == before.get("healthCheckNodePort"):
        spec.pop("healthCheckNodePort", None)
    known = {(port.get("port"), port.get("protocol")): port.get("nodePort") for port in before.get("ports") or ()}
    requested = {port.get("nodePort") for port in spec.get("ports", ())}
    for port in spec.get("ports", ()):
        given = known.get((port["port"], port["protocol"]))
        if has_ports and given and given not in requested:
            port.setdefault("nodePort", given)
        elif not has_ports and spec["type"] != "LoadBalancer" and given and port.get("nodePort") == given:
            del port["nodePort"]  # allocated for the former type


_ADDITIONS: Mapping[str, Callable[[Raw, Any], None]] = {
    "DaemonSet": _daemon_set,
    "Job": _job,
    "Namespace": _namespace,
    "Node": _node,
    "PersistentVolume": _volume,
    "PersistentVolumeClaim": _claim,
    "Pod": _pod,
    "ReplicationController": _replication_controller,
    "Secret": _secret,
    "Service": _service,
}
