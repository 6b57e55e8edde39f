"""Handle the Bindings of Pods and the TokenRequests of ServiceAccounts, which are posted to subresources."""

import dataclasses
import datetime

from opkit._apiserver import errors
from opkit._apiserver.admission import metadata
from opkit._apiserver.kinds.kind import Endpoint, Kind, KindVersion
from opkit._apiserver.storage.records import Record
from opkit._apiserver.writes.context import WriteContext
from opkit._apiserver.writes.options import Options
from opkit._apiserver.writes.update import patch
from opkit._core.api.body import Raw
from opkit._kubemodel import decoding

_V1 = (KindVersion("v1"),)
BINDING = Kind(group="", plural="pods/binding", kind="Binding", versions=_V1).preferred
TOKEN_REQUEST = Kind(group="authentication.k8s.io", plural="tokenrequests", kind="TokenRequest", versions=_V1).preferred

_AUDIENCE = "https://kubernetes.default.svc"


def bind(context: WriteContext, pods: Endpoint, name: str, namespace: str | None, body: Raw, options: Options) -> Raw:
    """Assign a Pod to a node and return the Status. Raises 409 if it is already assigned."""
    record = context.get(pods, name, namespace)
    target = _parse(BINDING, "core.v1.Binding", body, record).get("target") or {}
    if not target.get("name"):
        raise errors.invalid(BINDING.kind, name, [errors.required("target.name")])
    if node := record.body()["spec"].get("nodeName"):
        raise errors.conflict(BINDING.kind, name, f'pod {name} is already assigned to node "{node}"')
    condition = {"type": "PodScheduled", "status": "True", "lastTransitionTime": context.stamps.time()}
    change = {"spec": {"nodeName": target["name"]}, "status": {"conditions": [condition]}}
    patch(context, pods, name, namespace, change, "strategic", dataclasses.replace(options, warnings=()))
    return {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}


def issue_token(
    context: WriteContext, accounts: Endpoint, name: str, namespace: str | None, body: Raw, options: Options
) -> Raw:
    """Return a TokenRequest with a random token, which this server does not accept as a credential."""
    record = context.get(accounts, name, namespace)
    spec = _parse(TOKEN_REQUEST, "authentication.v1.TokenRequest", body, record).get("spec") or {}
    spec["audiences"] = spec.get("audiences") or [_AUDIENCE]
    seconds = spec["expirationSeconds"] = 3600 if spec.get("expirationSeconds") is None else spec["expirationSeconds"]
    if not 600 <= seconds <= 2**32:
        limit = "less than 10 minutes" if seconds < 600 else "larger than 2^32 seconds"
        cause = errors.bad_value("spec.expirationSeconds", seconds, f"may not specify a duration {limit}")
        raise errors.invalid(TOKEN_REQUEST.kind, name, [cause])
    now = context.stamps.time()
    expiry = datetime.datetime.fromisoformat(now) + datetime.timedelta(seconds=seconds)
    return {
        "kind": TOKEN_REQUEST.kind.kind,
        "apiVersion": TOKEN_REQUEST.api_version,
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
