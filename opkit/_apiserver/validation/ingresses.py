"""Validate Ingresses and NetworkPolicies."""

from collections.abc import Mapping

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, forbidden_value, required
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_format,
    replace_errors,
    unsupported,
)
from opkit._core.api.body import Raw
from opkit._core.api.names import domain_problems, segment_problems

# Proxies disagree on what these mean in a path.
_AMBIGUOUS = ("//", "/./", "/../", "%2f", "%2F")
_AMBIGUOUS_ENDS = ("/..", "/.")


# Ingresses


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
    "networking.v1.HTTPIngressPath": _path,
    "networking.v1.HTTPIngressRuleValue": _paths,
    "networking.v1.IPBlock": _block,
    "networking.v1.IngressBackend": _backend,
    "networking.v1.IngressSpec": _ingress,
    "networking.v1.NetworkPolicyPeer": _peer,
    "networking.v1.NetworkPolicyPort": _policy_port,
    "networking.v1.NetworkPolicySpec": _policy,
}
