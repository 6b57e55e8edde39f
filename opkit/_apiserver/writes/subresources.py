"""Handle the requests that are posted to a subresource: Evictions and Bindings of Pods, and TokenRequests."""

import dataclasses
import datetime

from opkit._apiserver import errors
from opkit._apiserver.admission import metadata
from opkit._apiserver.kinds.kind import Endpoint, Kind, KindVersion
from opkit._apiserver.storage.records import Record
from opkit._apiserver.writes.context import WriteContext
from opkit._apiserver.writes.delete import delete
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._apiserver.writes.update import patch
from opkit._core.api.body import Raw
from opkit._core.api.selector import LabelSelector
from opkit._kubemodel import decoding
from opkit.errors import ApiError

_KIND = Kind(group="policy", plural="evictions", kind="Eviction", versions=(KindVersion("v1"), KindVersion("v1beta1")))
_EVICTION = _KIND.preferred
"""The kind and version of an eviction request's body. Evictions have no URL of their own."""

_STATUS = Options(manager="kube-apiserver", subresource="status")


_V1 = (KindVersion("v1"),)
_BINDING = Kind(group="", plural="pods/binding", kind="Binding", versions=_V1).preferred
_TOKEN_REQUEST = Kind(
    group="authentication.k8s.io", plural="tokenrequests", kind="TokenRequest", versions=_V1
).preferred

_AUDIENCE = "https://kubernetes.default.svc"


def _evict(context: WriteContext, pods: Endpoint, name: str, namespace: str | None, body: Raw, options: Options) -> Raw:
    """Evict a Pod and return the Status. Raises 429 if its PodDisruptionBudget allows no disruption."""
    deletion = _parse_eviction(body, name, namespace)
    deletion = dataclasses.replace(deletion, dry_run=deletion.dry_run or options.dry_run)
    record = context.get(pods, name, namespace)
    pod = record.body()
    status = pod.get("status") or {}
    if status.get("phase") not in ("Pending", "Succeeded", "Failed") and not pod["metadata"].get("deletionTimestamp"):
        _consume_disruption_budget(context, pod, deletion.dry_run)
    # A dry run checks the preconditions before the condition changes the resource version.
    delete(context, pods, record, dataclasses.replace(deletion, dry_run=True))
    if not deletion.dry_run:
        if not _has_condition(pod, "DisruptionTarget"):
            condition = {
                "type": "DisruptionTarget",
                "status": "True",
                "lastTransitionTime": context.stamps.time(),
                "reason": "EvictionByEvictionAPI",
                "message": "Eviction API: evicting",
            }
            record = patch(
                context, pods, name, namespace, {"status": {"conditions": [condition]}}, "strategic", _STATUS
            )
        delete(context, pods, record, dataclasses.replace(deletion, version=None))
    return {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}


def _parse_eviction(body: Raw, name: str, namespace: str | None) -> DeleteOptions:
    """Validate an Eviction and return its `deleteOptions`. Raises 400 if it is invalid."""
    version, kind = body.get("apiVersion") or _EVICTION.api_version, body.get("kind") or _KIND.kind
    if kind != _KIND.kind or version not in ("policy/v1", "policy/v1beta1"):
        raise errors.bad_request(f'{kind} in version "{version}" cannot be handled as a Eviction')
    with errors.converting_decode_errors(_EVICTION):
        meta = metadata.clean(body, [])
    if meta.get("namespace", namespace) != namespace:
        raise errors.namespace_mismatch()
    if meta.get("name") != name:
        raise errors.bad_request("name in URL does not match name in Eviction object")
    return DeleteOptions.parse(body.get("deleteOptions"))


def _consume_disruption_budget(context: WriteContext, pod: Raw, dry_run: bool) -> None:
    """
    Subtract an eviction from `disruptionsAllowed` in the Pod's PodDisruptionBudget. Raises 429 if none is allowed.

    This server has no disruption controller, so nothing else updates that status.
    """
    endpoint, meta = context.catalog["policy", "poddisruptionbudgets"].preferred, pod["metadata"]
    budgets = [record.body() for record in context.records(endpoint, meta["namespace"])]
    budgets = [one for one in budgets if _selects(one, meta.get("labels"))]
    if len(budgets) > 1:
        message = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support."
        raise ApiError.of(500, "", message)
    if not budgets:
        return
    (budget,) = budgets
    name, status = budget["metadata"]["name"], budget.get("status") or {}
    healthy, desired = status.get("currentHealthy", 0), status.get("desiredHealthy", 0)
    always_allows = budget["spec"].get("unhealthyPodEvictionPolicy") == "AlwaysAllow"
    if not _has_condition(pod, "Ready") and (always_allows or healthy >= desired > 0):
        return
    if status.get("observedGeneration", 0) < budget["metadata"]["generation"]:
        raise _violation(f"The disruption budget {name} is still being processed by the server.", retry_after=10)
    if status.get("disruptionsAllowed", 0) <= 0:
        if healthy <= desired:
            raise _violation(f"The disruption budget {name} needs {desired} healthy pods and has {healthy} currently")
        raise _violation(f"The disruption budget {name} does not allow evicting pods currently")
    if not dry_run:
        left, disrupted = status["disruptionsAllowed"] - 1, {meta["name"]: context.stamps.time()}
        change = {"status": {"disruptionsAllowed": left, "disruptedPods": disrupted}}
        patch(context, endpoint, name, meta["namespace"], change, "merge", _STATUS)


def _selects(budget: Raw, labels: Raw | None) -> bool:
    """Match a PodDisruptionBudget with a Pod. An empty selector matches all Pods, and a missing one none."""
    selector = (budget.get("spec") or {}).get("selector")
    return selector is not None and LabelSelector.parse(selector).matches(labels)


def _has_condition(pod: Raw, type: str) -> bool:
    conditions = (pod.get("status") or {}).get("conditions") or ()
    return any((one.get("type"), one.get("status")) == (type, "True") for one in conditions)


def _violation(cause: str, retry_after: float | None = None) -> ApiError:
    message = "Cannot evict pod as it would violate the pod's disruption budget."
    details = {"causes": [{"reason": "DisruptionBudget", "message": cause}]}
    return ApiError.of(429, "TooManyRequests", message, details=details, retry_after=retry_after)


def _bind(context: WriteContext, pods: Endpoint, name: str, namespace: str | None, body: Raw, options: Options) -> Raw:
    """Assign a Pod to a node and return the Status. Raises 409 if it is already assigned."""
    record = context.get(pods, name, namespace)
    target = _parse(_BINDING, "core.v1.Binding", body, record).get("target") or {}
    if not target.get("name"):
        raise errors.invalid(_BINDING.kind, name, [errors.required("target.name")])
    if node := record.body()["spec"].get("nodeName"):
        raise errors.conflict(_BINDING.kind, name, f'pod {name} is already assigned to node "{node}"')
    condition = {"type": "PodScheduled", "status": "True", "lastTransitionTime": context.stamps.time()}
    change = {"spec": {"nodeName": target["name"]}, "status": {"conditions": [condition]}}
    patch(context, pods, name, namespace, change, "strategic", dataclasses.replace(options, warnings=()))
    return {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}


def _issue_token(
    context: WriteContext, accounts: Endpoint, name: str, namespace: str | None, body: Raw, options: Options
) -> Raw:
    """Return a TokenRequest with a random token, which this server does not accept as a credential."""
    record = context.get(accounts, name, namespace)
    spec = _parse(_TOKEN_REQUEST, "authentication.v1.TokenRequest", body, record).get("spec") or {}
    spec["audiences"] = spec.get("audiences") or [_AUDIENCE]
    seconds = spec["expirationSeconds"] = 3600 if spec.get("expirationSeconds") is None else spec["expirationSeconds"]
    if not 600 <= seconds <= 2**32:
        limit = "less than 10 minutes" if seconds < 600 else "larger than 2^32 seconds"
        cause = errors.bad_value("spec.expirationSeconds", seconds, f"may not specify a duration {limit}")
        raise errors.invalid(_TOKEN_REQUEST.kind, name, [cause])
    now = context.stamps.time()
    expiry = datetime.datetime.fromisoformat(now) + datetime.timedelta(seconds=seconds)
    return {
        "kind": _TOKEN_REQUEST.kind.kind,
        "apiVersion": _TOKEN_REQUEST.api_version,
        "metadata": {"name": name, "namespace": namespace, "uid": record.uid, "creationTimestamp": now},
        "spec": spec,
        "status": {"token": context.stamps.uid(), "expirationTimestamp": f"{expiry:%Y-%m-%dT%H:%M:%SZ}"},
    }


def _parse(request: Endpoint, type: str, body: Raw, parent: Record) -> Raw:
    """Decode a request's body. Raises 400 if it is invalid, and 409 if it is meant for an object with another UID."""
    version, kind = body.get("apiVersion") or request.api_version, body.get("kind") or request.kind.kind
    if (version, kind) != (request.api_version, request.kind.kind):
        raise errors.bad_request(f'{kind} in version "{version}" cannot be handled as a {request.kind.kind}')
    with errors.converting_decode_errors(request):
        meta = metadata.clean(body, [])
        found: Raw = decoding.decode(type, {key: body[key] for key in ("spec", "target") if key in body}, [])
    if meta.get("name", parent.name) != parent.name:
        raise errors.name_mismatch(meta["name"], parent.name)
    if meta.get("uid", parent.uid) != parent.uid:
        message = f"Precondition failed: UID in precondition: {meta['uid']}, UID in object meta: {parent.uid}"
        raise errors.conflict(request.kind, parent.name, message)
    return found


POSTS = {"binding": (_bind, _BINDING), "eviction": (_evict, _EVICTION), "token": (_issue_token, _TOKEN_REQUEST)}
"""The subresources that accept only a POST, each with its function and the kind of its body."""
