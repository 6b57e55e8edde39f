"""Call a validating or mutating handler for an admission request, and build the response."""

import base64
import dataclasses
import http
from typing import Any

from opkit._core.api.body import Body, Raw, serialize
from opkit._crd.objects import as_json
from opkit._registry.plan.parts import AdmissionWebhook, Handler
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.run import ObjectSource, typed_values
from opkit._runtime.webhooks.arguments import AdmissionSource
from opkit._runtime.webhooks.mutation import json_patch
from opkit._runtime.webhooks.redaction import redacted_message
from opkit.errors import Denied, InvalidObject

# The reasons that differ from the HTTP status text.
_REASONS = {410: "Gone", 413: "RequestEntityTooLarge", 422: "Invalid", 500: "InternalError", 504: "Timeout"}

# The number of validation errors in a message.
_MAX_ERRORS = 10


async def admit(webhook: AdmissionWebhook, source: AdmissionSource, invoker: Invoker) -> list[Raw]:
    """Call a handler, and return the JSON patch of its changes. Raises `Denied`, or the handler's exception."""
    handler = webhook.handler
    if not _meets_condition(webhook, source):
        return []
    if handler.typed:
        source.__dict__["typed"] = _typed(webhook, source)
        if webhook.kind == "mutate":
            source.declared = source.typed_json()
    result = await invoker.call(handler, source)
    # Otherwise, `return False` or `return opkit.Denied(...)` would allow the request.
    if result is not None and result is not True:
        action = "write changes to `patch`, " if webhook.kind == "mutate" else ""
        raise TypeError(
            f"{handler.name}() returned a {type(result).__name__}; return nothing to allow the request, {action}"
            "or raise opkit.Denied to reject it"
        )
    if "patch" not in source.__dict__:
        return []
    source.patch._finish_edit(source.raw)
    source.patch._follow_models()
    merge_patch = as_json(source.patch, nulls=True)
    serialize(merge_patch)  # raises here, where the error can name the field
    return json_patch(source.raw, merge_patch)


def _meets_condition(webhook: AdmissionWebhook, source: AdmissionSource) -> bool:
    """Return whether a request's object meets `when=`. Raises `Denied` if it fails validation against that model."""
    try:
        return webhook.when is None or webhook.when.accepts(Body.of(source.raw))
    except InvalidObject as error:
        if source.operation == "delete":
            return True  # a stored object must remain deletable, so the handler decides
        raise _invalid(error, source) from None


def _invalid(error: InvalidObject, source: AdmissionSource) -> Denied:
    if error.__cause__ is not None:
        source.logger.warning("A validator raised %s", redacted_message(error.__cause__, [source.raw]))
    shown = "; ".join(f"{path}: {message}" for path, message in error.errors[:_MAX_ERRORS])
    more = f" (and {len(error.errors) - _MAX_ERRORS} more)" if len(error.errors) > _MAX_ERRORS else ""
    return Denied(shown + more, status=422, causes=error.errors[:_MAX_ERRORS])


def _typed(webhook: AdmissionWebhook, source: AdmissionSource) -> dict[str, Any]:
    """Parse the object, and the old one, into a handler's types. Raises `Denied` if the new object is invalid."""
    handler = webhook.handler
    # A mutating handler may be there to repair the object, and a stored object must remain deletable.
    is_lenient = webhook.kind == "mutate" or source.operation == "delete"
    new = [
        dataclasses.replace(one, is_none_if_invalid=True) if is_lenient and one.takes_none else one
        for one in handler.typed
        if one.parameter != "old"
    ]
    try:
        values = typed_values(_with_typed(handler, new), source)
    except InvalidObject as error:
        raise _invalid(error, source) from None
    if old := [dataclasses.replace(one, is_none_if_invalid=True) for one in handler.typed if one.parameter == "old"]:
        raw = source.request.get("oldObject")
        values |= typed_values(_with_typed(handler, old), ObjectSource(raw, source.resource)) if raw else {"old": None}
    return values


def _with_typed(handler: Handler, typed: list[Any]) -> Handler:
    return dataclasses.replace(handler, typed=tuple(typed))


def allowed(operations: list[Raw]) -> Raw:
    """Return the fields of a response that allows the request, with these changes."""
    if not operations:
        return {"allowed": True}
    return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(serialize(operations)).decode()}


def rejected(code: int, message: str, details: Raw | None = None) -> Raw:
    """Return the fields of a response that rejects the request."""
    try:
        reason = _REASONS.get(code) or http.HTTPStatus(code).phrase.replace(" ", "")
    except ValueError:
        reason = ""
    status = {"status": "Failure", "code": code, "reason": reason, "message": message}
    return {"allowed": False, "status": {**status, "details": details} if details else status}


def denied(error: Denied, source: AdmissionSource) -> Raw:
    causes = [{"reason": "FieldValueInvalid", "field": field, "message": text} for field, text in error.causes]
    details = {"name": source.name, "group": source.resource.group, "kind": source.resource.kind, "causes": causes}
    return rejected(error.status, error.message, details if causes else None)
