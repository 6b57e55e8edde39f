"""Convert a custom object between API versions with the user's conversion functions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from opkit._core.api.body import Raw, metadata, serialize
from opkit._core.api.resource import Resource
from opkit._core.config.settings import Settings
from opkit._core.crd.objects import Object, as_json
from opkit._registry.plan.parts import ConversionWebhook
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.webhooks.arguments import WebhookSource


async def convert(webhook: ConversionWebhook, raw: Raw, api_version: str, settings: Settings, invoker: Invoker) -> Raw:
    """Return an object in another API version. Raises `LookupError` for an unknown version, or a function's error."""
    (group, _, source), (wanted, _, target) = raw["apiVersion"].rpartition("/"), api_version.rpartition("/")
    route = webhook.route(source, target) if group == wanted == webhook.group else None
    if route is None:
        raise LookupError(f"no function is registered with @opkit.convert from {raw['apiVersion']} to {api_version}")
    for step in route:
        is_namespaced = bool(metadata(raw).get("namespace"))
        resource = Resource(group, step.source, webhook.plural, str(raw.get("kind")), namespaced=is_namespaced)
        result = await invoker.call(step.handler, WebhookSource(step.handler, raw, resource, settings))
        raw = _completed(result, raw, f"{group}/{step.target}", step.handler.name)
    return raw


def _completed(result: Any, raw: Raw, api_version: str, name: str) -> Raw:
    """Add to a function's result what it must not change or has left out."""
    if isinstance(result, Object):
        result = result.body
    if not isinstance(result, Mapping):
        raise TypeError(f"{name}() must return the converted body as a dict, not a {type(result).__name__}")
    kept = {key: raw[key] for key in ("status",) if key in raw}
    body = {key: value for key, value in {**kept, **as_json(result)}.items() if value is not None}
    meta = dict(metadata(raw))
    if (given := body.get("metadata")) is not None:
        # A copy of the whole metadata can remove all labels or annotations; a fragment keeps those that it omits.
        is_whole = given.keys() - {"labels", "annotations"} >= meta.keys() - {"labels", "annotations"}
        for key in ("labels", "annotations"):
            if key in given or is_whole:
                meta.pop(key, None)
                meta |= {key: given[key]} if given.get(key) else {}
    body |= {"apiVersion": api_version, "kind": raw.get("kind"), "metadata": meta}
    serialize(body)  # raises here, where the error can name the object
    return body
