"""Validate Services, endpoints, Ingresses and NetworkPolicies."""

import ipaddress
from collections.abc import Iterable, Mapping
from typing import Any

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_format,
    replace_errors,
    unsupported,
)
from opkit._core.api.body import Raw
from opkit._core.api.names import domain_problems, segment_problems

_FAMILIES = ("IPv4", "IPv6")
_SOURCE_RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"
_TOPOLOGY_HINTS = "service.kubernetes.io/topology-aware-hints"
_TOPOLOGY_MODE = "service.kubernetes.io/topology-mode"
_ONLY_BALANCED = "may only be used when `type` is 'LoadBalancer'"


# Proxies disagree on what these mean in a path.
_AMBIGUOUS = ("//", "/./", "/../", "%2f", "%2F")
_AMBIGUOUS_ENDS = ("/..", "/.")


# Ingresses


def _each(values: Iterable[Any], problems: formats.Format, at: str, found: Found) -> None:
    for index, value in enumerate(values):
        found += [bad_value(f"{at}[{index}]", value, problem) for problem in problems(value)]


def _service(spec: Raw, at: str, found: Found) -> None:
    type, ports = spec["type"], spec.get("ports", ())
    is_headless = spec.get("clusterIP") == "None"
    if not ports and not is_headless and type != "ExternalName":
        found.append(required(f"{at}ports"))
    if is_headless and type in ("LoadBalancer", "NodePort"):
        found.append(bad_value(f"{at}clusterIPs[0]", "None", f"may not be set to 'None' for {type} services"))
    found += [bad_value(f"{at}selector", value, problem) for value, problem in formats.labels(spec.get("selector", {}))]
    if type == "ExternalName":
        _check_external_name(spec, at, found)
    else:
        _check_addresses(spec, at, found)
    _check_ports(ports, type, f"{at}ports", found)
    _check_traffic(spec, at, found)


def _check_external_name(spec: Raw, at: str, found: Found) -> None:
    name = spec.get("externalName", "").removesuffix(".")
    if not name:
        found.append(required(f"{at}externalName"))
    else:
        found += [bad_value(f"{at}externalName", name, problem) for problem in domain_problems(name)]
    for field, given in (
        ("clusterIPs", spec.get("clusterIPs") or spec.get("clusterIP")),
        ("ipFamilies", spec.get("ipFamilies")),
        ("ipFamilyPolicy", spec.get("ipFamilyPolicy")),
    ):
        if given:
            found.append(forbidden_value(at + field, "may not be set for ExternalName services"))


def _check_addresses(spec: Raw, at: str, found: Found) -> None:
    addresses = spec.get("clusterIPs", [])
    if addresses and "clusterIP" not in spec:
        found.append(bad_value(f"{at}clusterIPs", addresses, "must be empty when `clusterIP` is not specified"))
    elif addresses and addresses[0] != spec["clusterIP"]:
        found.append(bad_value(f"{at}clusterIPs", addresses, "first value must match `clusterIP`"))
    if addresses[:1] != ["None"]:
        _each(addresses, formats.address, f"{at}clusterIPs", found)
        if len({":" in address for address in addresses}) < len(addresses):
            found.append(bad_value(f"{at}clusterIPs", addresses, "may specify no more than one IP for each IP family"))
    elif len(addresses) > 1:
        found.append(bad_value(f"{at}clusterIPs", addresses, "'None' must be the first and only value"))
    for index, family in enumerate(families := spec.get("ipFamilies", [])):
        if family not in _FAMILIES:
            found.append(unsupported(f"{at}ipFamilies[{index}]", family, _FAMILIES))
        if family in families[:index]:
            found.append(duplicate(f"{at}ipFamilies[{index}]", family))


def _check_ports(ports: Iterable[Raw], type: str, at: str, found: Found) -> None:
    ports = list(ports)
    seen: set[tuple[Any, ...]] = set()
    for index, port in enumerate(ports):
        if len(ports) > 1 and not port.get("name"):
            found.append(required(f"{at}[{index}].name"))
        node_port = port.get("nodePort")
        if node_port and type == "ClusterIP":
            found.append(forbidden_value(f"{at}[{index}].nodePort", "may not be used when `type` is 'ClusterIP'"))
        for field, key in (
            ("", ("port", port["port"], port["protocol"])),
            (".nodePort", ("node", node_port, port["protocol"])),
        ):
            if key in seen:
                found.append(duplicate(f"{at}[{index}]{field}", port if not field else node_port))
            if key[1]:
                seen.add(key)


def _check_traffic(spec: Raw, at: str, found: Found) -> None:
    is_balanced = spec["type"] == "LoadBalancer"
    is_external = is_balanced or spec["type"] == "NodePort" or bool(spec.get("externalIPs"))
    policy = spec.get("externalTrafficPolicy")
    if policy and not is_external:
        message = "may only be set for externally-accessible services"
        found[:] = [cause for cause in found if cause.field != f"{at}externalTrafficPolicy"]
        found.append(bad_value(f"{at}externalTrafficPolicy", policy, message))
    if spec.get("healthCheckNodePort") and not (is_balanced and policy == "Local"):
        message = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        found.append(bad_value(f"{at}healthCheckNodePort", spec["healthCheckNodePort"], message))
    ranges = [text.strip() for text in spec.get("loadBalancerSourceRanges", ())]
    _each(ranges, formats.network, f"{at}LoadBalancerSourceRanges", found)
    if is_balanced:
        return
    for field in ("allocateLoadBalancerNodePorts", "loadBalancerClass"):
        if field in spec:
            found.append(forbidden_value(at + field, _ONLY_BALANCED))
    if "loadBalancerSourceRanges" in spec:
        found.append(forbidden_value(f"{at}LoadBalancerSourceRanges", _ONLY_BALANCED))


def _service_annotations(service: Raw, at: str, found: Found) -> None:
    annotations = service["metadata"].get("annotations") or {}
    mode = annotations.get(_TOPOLOGY_MODE)
    if mode is not None and annotations.get(_TOPOLOGY_HINTS, mode) != mode:
        message = f"must match annotations[{_TOPOLOGY_HINTS}] when both are specified"
        found.append(bad_value(f"{at}metadata.annotations[{_TOPOLOGY_MODE}]", mode, message))
    if _SOURCE_RANGES in annotations and "loadBalancerSourceRanges" not in service["spec"]:
        place = f"{at}metadata.annotations[{_SOURCE_RANGES}]"
        if service["spec"]["type"] != "LoadBalancer":
            found.append(forbidden_value(place, _ONLY_BALANCED))
        if ranges := annotations[_SOURCE_RANGES].strip():
            for text in ranges.split(","):
                check_format(text.strip(), formats.network, place, found)


# Endpoints


def _subset(subset: Raw, at: str, found: Found) -> None:
    if not subset.get("addresses") and not subset.get("notReadyAddresses"):
        found.append(required(at[:-1], "must specify `addresses` or `notReadyAddresses`"))
    ports = subset.get("ports", ())
    for index, port in enumerate(ports):
        if len(ports) > 1 and not port.get("name"):
            found.append(required(f"{at}ports[{index}].name"))


def _slice(slice: Raw, at: str, found: Found) -> None:
    for number, endpoint in enumerate(slice["endpoints"] or ()):
        place = f"{at}endpoints[{number}].addresses"
        if not endpoint["addresses"]:
            found.append(required(place, "must contain at least 1 address"))
        elif slice["addressType"] in _FAMILIES:
            for index, address in enumerate(endpoint["addresses"]):
                _check_family(address, slice["addressType"], place, index, found)


def _check_family(address: str, family: str, at: str, index: int, found: Found) -> None:
    if problems := list(formats.address(address)):
        found += [bad_value(f"{at}[{index}]", address, problem) for problem in problems]
    elif f"IPv{ipaddress.ip_address(address).version}" != family:
        found.append(bad_value(at, address, f"must be an {family} address"))


def _ingress(spec: Raw, at: str, found: Found) -> None:
    if not spec.get("rules") and "defaultBackend" not in spec:
        found.append(bad_value(at[:-1], None, "either `defaultBackend` or `rules` must be specified"))


def _paths(rule: Raw, at: str, found: Found) -> None:
    if not rule["paths"]:
        found.append(required(f"{at}paths"))


def _path(rule: Raw, at: str, found: Found) -> None:
    path, type = rule.get("path", ""), rule["pathType"]
    if type is None:
        found.append(required(f"{at}pathType", "pathType must be specified"))
        return
    is_strict = type in ("Exact", "Prefix")
    if not path.startswith("/") and (path or is_strict):
        found.append(bad_value(f"{at}path", path, "must be an absolute path"))
    if is_strict:
        found += [bad_value(f"{at}path", path, f"must not contain '{part}'") for part in _AMBIGUOUS if part in path]
        ends = [end for end in _AMBIGUOUS_ENDS if path.endswith(end)]
        found += [bad_value(f"{at}path", path, f"cannot end with '{end}'") for end in ends]


def _backend(backend: Raw, at: str, found: Found) -> None:
    service = backend.get("service")
    if service is not None and "resource" in backend:
        replace_errors(found, at[:-1], bad_value(at[:-1], "", "cannot set both resource and service backends"))
    elif service is not None:
        port = service["port"]
        if port.get("name") and port.get("number"):
            replace_errors(found, at[:-1], bad_value(at[:-1], "", "cannot set both port name & port number"))
        elif not port.get("name") and not port.get("number"):
            found.append(required(at[:-1], "port name or number is required"))
    elif "resource" in backend:
        for field, problems in (("apiGroup", domain_problems), ("kind", segment_problems), ("name", segment_problems)):
            if backend["resource"][field] is not None:
                check_format(backend["resource"][field], problems, f"{at}resource.{field}", found)
    else:
        found.append(bad_value(at[:-1], "", "resource or service backend is required"))


# Network policies


def _policy(spec: Raw, at: str, found: Found) -> None:
    if len(spec["policyTypes"]) > 2:
        found.append(bad_value(f"{at}policyTypes", spec["policyTypes"], "may not specify more than two policyTypes"))
        return
    for index, type in enumerate(spec["policyTypes"]):
        if type not in ("Ingress", "Egress"):
            found.append(unsupported(f"{at}policyTypes[{index}]", type, ("Ingress", "Egress")))


def _policy_port(port: Raw, at: str, found: Found) -> None:
    first, last = port.get("port"), port.get("endPort")
    if last is None:
        return
    if not isinstance(first, int):
        state = "not specified" if first is None else "non-numeric"
        found.append(bad_value(f"{at}endPort", last, f"may not be specified when `port` is {state}"))
    elif last < first:
        found.append(bad_value(f"{at}endPort", last, "must be greater than or equal to `port`"))


def _peer(peer: Raw, at: str, found: Found) -> None:
    if not peer:
        found.append(required(at[:-1], "must specify a peer"))
    elif "ipBlock" in peer and len(peer) > 1:
        found.append(forbidden_value(at[:-1], "may not specify both ipBlock and another peer"))


def _block(block: Raw, at: str, found: Found) -> None:
    outer = formats.parse_network(block["cidr"])
    for index, text in enumerate(block.get("except", ())):
        inner = formats.parse_network(text)
        if outer is None or inner is None:
            continue
        if inner.ip not in outer.network or inner.network.prefixlen <= outer.network.prefixlen:
            found.append(bad_value(f"{at}except[{index}]", text, "must be a strict subset of `cidr`"))


CHECKS: Mapping[str, Check] = {
    "core.v1.EndpointSubset": _subset,
    "core.v1.Service": _service_annotations,
    "core.v1.ServiceSpec": _service,
    "discovery.v1.EndpointSlice": _slice,
    "networking.v1.HTTPIngressPath": _path,
    "networking.v1.HTTPIngressRuleValue": _paths,
    "networking.v1.IPBlock": _block,
    "networking.v1.IngressBackend": _backend,
    "networking.v1.IngressSpec": _ingress,
    "networking.v1.NetworkPolicyPeer": _peer,
    "networking.v1.NetworkPolicyPort": _policy_port,
    "networking.v1.NetworkPolicySpec": _policy,
}
