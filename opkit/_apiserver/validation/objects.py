"""Validate ConfigMaps, Secrets, RBAC, webhooks and Events."""

import base64
import dataclasses
import json
from collections.abc import Mapping

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required, too_long
from opkit._apiserver.validation.field_errors import Check, Found, unsupported
from opkit._core.api.body import Raw
from opkit._core.api.names import domain_problems, key_problems

_SIZE_LIMIT = 1024 * 1024
_SECRET_KEYS = {
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
    "kubernetes.io/tls": ("tls.crt", "tls.key"),
}
_ACCOUNT = "kubernetes.io/service-account.name"
_RBAC = "rbac.authorization.k8s.io"
_HIGHEST_PRIORITY = 1_000_000_000


def _check_keys(data: Mapping[str, str], at: str, found: Found) -> None:
    for key in data:
        found += [bad_value(f"{at}[{key}]", key, problem) for problem in formats.config_key(key)]


def _size(encoded: Mapping[str, str]) -> int:
    return sum(len(value) // 4 * 3 - value.count("=", -2) for value in encoded.values())


def _config_map(config: Raw, at: str, found: Found) -> None:
    data, binary = config.get("data", {}), config.get("binaryData", {})
    _check_keys(data, "data", found)
    _check_keys(binary, "binaryData", found)
    for key in data.keys() & binary.keys():
        found.append(bad_value(f"data[{key}]", key, "duplicate of key present in binaryData"))
    if (
        sum(len(value) if value.isascii() else len(value.encode("utf-8", "replace")) for value in data.values())
        + _size(binary)
        > _SIZE_LIMIT
    ):
        found.append(too_long("[]", _SIZE_LIMIT))


def _secret(secret: Raw, at: str, found: Found) -> None:
    data, type = secret.get("data", {}), secret["type"]
    _check_keys(data, "data", found)
    if _size(data) > _SIZE_LIMIT:
        found.append(too_long("data", _SIZE_LIMIT))
    for key in _SECRET_KEYS.get(type, ()):
        if key not in data:
            found.append(required(f"data[{key}]"))
        elif "docker" in type and not _is_object(data[key]):
            found.append(bad_value(f"data[{key}]", "<secret contents redacted>", "the value is not a JSON object"))
    if type == "kubernetes.io/basic-auth" and not {"username", "password"} & data.keys():
        found += [required("data[username]"), required("data[password]")]
    if type == "kubernetes.io/service-account-token" and not (secret["metadata"].get("annotations") or {}).get(
        _ACCOUNT
    ):
        found.append(required(f"metadata.annotations[{_ACCOUNT}]"))


def _is_object(encoded: str) -> bool:
    try:
        return isinstance(json.loads(base64.b64decode(encoded)), dict)
    except ValueError:
        return False


# RBAC


def _role(role: Raw, at: str, found: Found) -> None:
    for index, rule in enumerate(role["rules"] or ()):
        if rule.get("nonResourceURLs"):
            message = "namespaced rules cannot apply to non-resource URLs"
            found.append(bad_value(f"{at}rules[{index}].nonResourceURLs", rule["nonResourceURLs"], message))


def _cluster_role(role: Raw, at: str, found: Found) -> None:
    if "aggregationRule" in role and not role["aggregationRule"].get("clusterRoleSelectors"):
        message = "at least one clusterRoleSelector required if aggregationRule is non-nil"
        found.append(required(f"{at}aggregationRule.clusterRoleSelectors", message))


def _rule(rule: Raw, at: str, found: Found) -> None:
    if not rule["verbs"]:
        found.append(required(f"{at}verbs", "verbs must contain at least one value"))
    urls = rule.get("nonResourceURLs")
    if urls:
        if rule.keys() & {"apiGroups", "resources", "resourceNames"}:
            message = "rules cannot apply to both regular resources and non-resource URLs"
            found.append(bad_value(f"{at}nonResourceURLs", urls, message))
        return
    if not rule.get("apiGroups"):
        found.append(required(f"{at}apiGroups", "resource rules must supply at least one api group"))
    if not rule.get("resources"):
        found.append(required(f"{at}resources", "resource rules must supply at least one resource"))


def _binding(binding: Raw, at: str, found: Found) -> None:
    role = binding["roleRef"]
    kinds = ("Role", "ClusterRole")
    if role["kind"] not in kinds:
        found.append(unsupported(f"{at}roleRef.kind", role["kind"], kinds))


def _cluster_binding(binding: Raw, at: str, found: Found) -> None:
    if binding["roleRef"]["kind"] != "ClusterRole":
        found.append(unsupported(f"{at}roleRef.kind", binding["roleRef"]["kind"], ("ClusterRole",)))
    for index, subject in enumerate(binding.get("subjects", ())):
        if subject["kind"] == "ServiceAccount" and not subject.get("namespace"):
            found.append(required(f"{at}subjects[{index}].namespace"))


def _role_reference(role: Raw, at: str, found: Found) -> None:
    if role["apiGroup"] != _RBAC:
        found.append(unsupported(f"{at}apiGroup", role["apiGroup"], (_RBAC,)))


def _subject(subject: Raw, at: str, found: Found) -> None:
    kinds = {"ServiceAccount": "", "User": _RBAC, "Group": _RBAC}
    if subject["kind"] not in kinds:
        found.append(unsupported(f"{at}kind", subject["kind"], kinds))
    elif subject["kind"] == "ServiceAccount" and subject["name"] and list(domain_problems(subject["name"])):
        found += [bad_value(f"{at}name", subject["name"], problem) for problem in domain_problems(subject["name"])]
    elif subject.get("apiGroup", "") != kinds[subject["kind"]]:
        found.append(unsupported(f"{at}apiGroup", subject.get("apiGroup", ""), (kinds[subject["kind"]],)))


# Others


def _priority(priority: Raw, at: str, found: Found) -> None:
    if priority["value"] > _HIGHEST_PRIORITY and not priority["metadata"].get("name", "").startswith("system-"):
        message = f"maximum allowed value of a user defined priority is {_HIGHEST_PRIORITY}"
        found.append(forbidden_value(f"{at}value", message))


def _webhook(hook: Raw, at: str, found: Found) -> None:
    if hook["name"].count(".") < 2:
        found.append(
            bad_value(f"{at}name", hook["name"], "should be a domain with at least three segments separated by dots")
        )
    if hook["sideEffects"] not in ("None", "NoneOnDryRun"):
        found.append(unsupported(f"{at}sideEffects", hook["sideEffects"], ("None", "NoneOnDryRun")))
    if not hook["admissionReviewVersions"]:
        found.append(required(f"{at}admissionReviewVersions", "must specify one of v1, v1beta1"))
    elif not {"v1", "v1beta1"} & set(hook["admissionReviewVersions"]):
        message = "must include at least one of v1, v1beta1"
        found.append(bad_value(f"{at}admissionReviewVersions", hook["admissionReviewVersions"], message))
    client = hook["clientConfig"]
    if ("url" in client) == ("service" in client):
        found.append(required(f"{at}clientConfig", "exactly one of url or service is required"))
    elif "url" in client and not client["url"].startswith("https://"):
        found.append(bad_value(f"{at}clientConfig.url", client["url"], "'https' is the only allowed URL scheme"))


def _webhook_rule(rule: Raw, at: str, found: Found) -> None:
    for field in ("operations", "apiGroups", "apiVersions", "resources"):
        if not rule.get(field):
            found.append(required(at + field))


def _event(event: Raw, at: str, found: Found) -> None:
    namespace, involved = event["metadata"].get("namespace"), event["involvedObject"].get("namespace", "")
    # Events about cluster-scoped objects belong in the default namespace. New-style Events may refer to another
    # namespace.
    is_new = bool(event["eventTime"])
    homes = ("default", "kube-system") if is_new else ("default",)
    if (not involved and namespace not in homes) or (involved and involved != namespace and not is_new):
        found.append(bad_value(f"{at}involvedObject.namespace", involved, "does not match event.namespace"))
    if not is_new:
        return
    # New-style Events must name their reporter and action.
    for field in ("reportingComponent", "reportingInstance", "action", "reason"):
        if not event.get(field):
            found.append(required(at + field))
        elif len(event[field]) > 128 and field != "reportingComponent":
            found.append(bad_value(at + field, "", "can have at most 128 characters"))
    reporter = event.get("reportingComponent", "")
    found += [bad_value(f"{at}reportingComponent", reporter, problem) for problem in key_problems(reporter)]
    if len(event.get("message", "")) > 1024:
        found.append(bad_value(f"{at}message", "", "can have at most 1024 characters"))


def check_new_event(event: Raw, old: Raw | None, found: Found) -> None:
    """Run the stricter Event checks of events.k8s.io, where an update may change only `series`."""
    found[:] = [
        dataclasses.replace(cause, field="reportingController") if cause.field == "reportingComponent" else cause
        for cause in found
    ]
    series = event.get("series")
    if series is not None and (old is None or series != old.get("series")):
        if series.get("count", 0) < 2:
            found.append(bad_value("series.count", "", "should be at least 2"))
        if not series.get("lastObservedTime"):
            found.append(required("series.lastObservedTime"))
    if old is not None:
        for field in sorted((event.keys() | old.keys()) - {"metadata", "series"}):
            if (event.get(field) or None) != (old.get(field) or None):
                name = "reportingController" if field == "reportingComponent" else field
                found.append(bad_value(name, event.get(field), "field is immutable"))
        return
    if event["eventTime"] is None:
        found.append(required("eventTime"))
    if event.get("type") not in ("Normal", "Warning"):
        found.append(bad_value("type", "", f"has invalid value: {event.get('type', '')}"))
    for field in ("firstTimestamp", "lastTimestamp", "count", "source"):
        if event.get(field):
            found.append(bad_value(field, "", "needs to be unset"))


def _revision(revision: Raw, at: str, found: Found) -> None:
    if revision["data"] is None:
        found.append(required(f"{at}data", "data is mandatory"))


def _node(spec: Raw, at: str, found: Found) -> None:
    seen = set()
    for index, taint in enumerate(spec.get("taints", ())):
        if (key := (taint["key"], taint["effect"])) in seen:
            found.append(duplicate(f"metadata.taints[{index}]", taint))
        seen.add(key)


CHECKS: Mapping[str, Check] = {
    "admissionregistration.v1.MutatingWebhook": _webhook,
    "admissionregistration.v1.RuleWithOperations": _webhook_rule,
    "admissionregistration.v1.ValidatingWebhook": _webhook,
    "apps.v1.ControllerRevision": _revision,
    "core.v1.ConfigMap": _config_map,
    "core.v1.Event": _event,
    "core.v1.NodeSpec": _node,
    "core.v1.Secret": _secret,
    "rbac.v1.ClusterRole": _cluster_role,
    "rbac.v1.ClusterRoleBinding": _cluster_binding,
    "rbac.v1.PolicyRule": _rule,
    "rbac.v1.Role": _role,
    "rbac.v1.RoleBinding": _binding,
    "rbac.v1.RoleRef": _role_reference,
    "rbac.v1.Subject": _subject,
    "scheduling.v1.PriorityClass": _priority,
}
