"""Convert custom objects and admission requests between API versions, with the user's conversion functions."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import jsonpatch
import jsonpointer

from opkit._core.api.body import Body, Raw, metadata, serialize
from opkit._core.api.health import OBSERVED_GENERATION
from opkit._core.api.patches import same
from opkit._core.api.resource import Resource
from opkit._core.config.settings import Settings
from opkit._crd.objects import Object, as_json
from opkit._crd.write_back.payloads import restored_body
from opkit._crd.write_back.readings import ObjectReadings
from opkit._crd.write_back.snapshots import take_snapshot
from opkit._registry.plan.parts import AdmissionWebhook, ConversionWebhook
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.values import Memo
from opkit._runtime.webhooks.arguments import WebhookSource

_CHANGEABLE = ("labels", "annotations")

Convert = Callable[[Raw, str], Awaitable[Raw]]
"""A function that converts an object to an `apiVersion`."""


async def convert(
    webhook: ConversionWebhook, raw: Raw, api_version: str, settings: Settings, memo: Memo, invoker: Invoker
) -> Raw:
    """Return an object in another API version. Raises `LookupError` for an unknown version, or a function's error."""
    (group, _, source), (wanted, _, target) = raw["apiVersion"].rpartition("/"), api_version.rpartition("/")
    route = webhook.route(source, target) if group == wanted == webhook.group else None
    if route is None:
        raise LookupError(f"no function is registered with @opkit.convert from {raw['apiVersion']} to {api_version}")
    for step in route:
        is_namespaced = bool(metadata(raw).get("namespace"))
        resource = Resource(group, step.source, webhook.plural, str(raw.get("kind")), namespaced=is_namespaced)
        arguments = WebhookSource(step.handler, raw, resource, settings, memo)
        result = await invoker.call(step.handler, arguments)
        if _is_spec(result, arguments):
            raise TypeError(f"{step.handler.name}() returned the spec; return the whole body, or dict(spec=spec)")
        converted = _completed(result, raw, f"{group}/{step.target}", step.handler.name, arguments.readings.of(raw))
        raw = _with_health_fields(converted, raw) if webhook.has_health else converted
    return raw


def _with_health_fields(converted: Raw, original: Raw) -> Raw:
    """Return a converted object with the original's `observedGeneration`, and its conditions unless it has some."""
    status = converted.get("status") or {}
    names = (OBSERVED_GENERATION,) if status.get("conditions") else (OBSERVED_GENERATION, "conditions")
    kept = {name: value for name, value in (original.get("status") or {}).items() if name in names}
    return {**converted, "status": {**status, **kept}} if kept else converted


def _is_spec(result: Any, arguments: WebhookSource) -> bool:
    made = arguments.__dict__
    return result is not None and (result is made.get("spec") or result is made.get("body", {}).get("spec"))


def _completed(result: Any, raw: Raw, api_version: str, name: str, readings: ObjectReadings) -> Raw:
    """Add to a function's result what it must not change or has left out."""
    if isinstance(result, Object) and not isinstance(result, Body):
        # Its spec and status are copies, so edits to them would be lost.
        raise TypeError(f"{name}() must return a dict, such as dict(spec=NewSpec(...)), not the typed object")
    if not isinstance(result, Mapping):
        found = "nothing" if result is None else f"a {type(result).__name__}"
        raise TypeError(f"{name}() returned {found}; return the whole converted body as a dict")
    status = {"status": raw["status"]} if "status" in raw else {}
    converted = restored_body(take_snapshot(result), as_json(result), readings) if readings else as_json(result)
    body = {key: value for key, value in {**status, **converted}.items() if value is not None}
    meta, is_own_body = dict(metadata(raw)), isinstance(result, Body)
    if (given := body.get("metadata")) is not None:
        # A copy of the whole metadata replaces the labels and annotations. A fragment is merged into them.
        is_whole = is_own_body or (bool(others := meta.keys() - set(_CHANGEABLE)) and given.keys() >= others)
        for key in _CHANGEABLE:
            before = meta.pop(key, None) or {}
            merged = {**({} if is_whole else before), **(given.get(key) or {})}
            if kept := {entry: text for entry, text in merged.items() if text is not None}:
                meta[key] = kept
    body |= {"apiVersion": api_version, "kind": raw.get("kind"), "metadata": meta}
    serialize(body)  # raises here, where the error can name the object
    return body


def is_skewed(webhook: AdmissionWebhook, request: Raw) -> bool:
    """
    Return whether a request has objects of the webhook's resource in another version.

    That happens while a rolling update moves a handler to a new version. A renamed field would then escape validation.
    """
    has_whole_object = webhook.subresource in (None, "status")
    return has_whole_object and webhook.resource.version not in (None, request["resource"]["version"])


async def converted_request(request: Raw, version: str, convert: Convert) -> Raw:
    """Return a request with its objects in another version."""
    api_version = f"{request['resource'].get('group') or ''}/{version}".lstrip("/")
    objects = {key: await convert(request[key], api_version) for key in ("object", "oldObject") if request.get(key)}
    return {**request, **objects, "resource": {**request["resource"], "version": version}}


async def converted_patch(operations: list[Raw], converted: Raw, sent: Raw, convert: Convert) -> list[Raw]:
    """Translate a JSON patch of the object `converted` into one of the object that the API server has sent."""
    result = await convert(jsonpatch.apply_patch(converted, operations), sent["apiVersion"])
    paths = {key: f"/{jsonpointer.escape(key)}" for key in sent | result if not same(sent.get(key), result.get(key))}
    return [
        {"op": "add", "path": path, "value": result[key]} if key in result else {"op": "remove", "path": path}
        for key, path in paths.items()
    ]
