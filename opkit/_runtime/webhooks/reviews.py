"""Check the AdmissionReview and ConversionReview requests of an API server, and wrap their responses."""

from collections.abc import Mapping
from typing import Any

from opkit._core.api.body import Raw

ADMISSION = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}
CONVERSION = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview"}

_TYPE_NAMES = {str: "a string", dict: "an object", list: "a list", bool: "a boolean"}


class MalformedReview(ValueError):
    """Report a request that is not a valid review. The message names the field, and quotes nothing from the request."""


def admission_request(review: Any) -> Raw:
    """Return the `request` of an AdmissionReview. Raises `MalformedReview`."""
    request = _request(review, ADMISSION)
    if request.get("operation") not in ("CREATE", "UPDATE", "DELETE"):
        raise MalformedReview("request.operation must be CREATE, UPDATE or DELETE")
    _require(request, "request", required={"resource": dict, "kind": dict})
    _require(request, "request", {"name": str, "namespace": str, "subResource": str, "dryRun": bool, "userInfo": dict})
    _require(request["resource"], "request.resource", {"group": str}, {"version": str, "resource": str})
    _require(request["kind"], "request.kind", required={"kind": str})
    _require(request.get("userInfo") or {}, "request.userInfo", {"username": str, "groups": list, "extra": dict})
    for field in ("object", "oldObject"):
        is_needed = field == ("oldObject" if request["operation"] == "DELETE" else "object")
        if is_needed or request.get(field) is not None:
            _check_object(request.get(field), f"request.{field}")
    return request


def conversion_request(review: Any) -> Raw:
    """Return the `request` of a ConversionReview. Raises `MalformedReview`."""
    request = _request(review, CONVERSION)
    _require(request, "request", required={"desiredAPIVersion": str, "objects": list})
    for number, raw in enumerate(request["objects"]):
        _check_object(raw, f"request.objects[{number}]")
        _require(raw, f"request.objects[{number}]", required={"apiVersion": str})
    return request


def _request(review: Any, type_meta: Mapping[str, str]) -> Raw:
    if not isinstance(review, dict) or any(review.get(key) != value for key, value in type_meta.items()):
        raise MalformedReview(f"the body must have the kind {type_meta['kind']} of {type_meta['apiVersion']}")
    if not isinstance(request := review.get("request"), dict):
        raise MalformedReview("request must be an object")
    _require(request, "request", required={"uid": str})
    return request


def _check_object(raw: Any, path: str) -> None:
    if not isinstance(raw, dict):
        raise MalformedReview(f"{path} must be an object")
    _require(raw, path, {"metadata": dict})
    fields = {"name": str, "namespace": str, "labels": dict, "annotations": dict, "finalizers": list}
    _require(raw.get("metadata") or {}, f"{path}.metadata", fields)


def _require(
    parent: Raw, path: str, optional: Mapping[str, type] | None = None, required: Mapping[str, type] | None = None
) -> None:
    for key, type_ in {**(optional or {}), **(required or {})}.items():
        value = parent.get(key)
        if not isinstance(value, type_) and (value is not None or key in (required or ())):
            raise MalformedReview(f"{path}.{key} must be {_TYPE_NAMES[type_]}")
