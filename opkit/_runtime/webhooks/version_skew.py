"""
Adapt an admission request in another API version than its handler names.

That happens during a rolling update that moves a handler to a new version, because the webhook configuration can't
change at the same moment as every replica. Passed on unchanged, a renamed field would escape validation.
"""

from collections.abc import Awaitable, Callable

import jsonpatch
import jsonpointer

from opkit._core.api.body import Raw
from opkit._core.api.patches import same
from opkit._registry.plan.parts import AdmissionWebhook

Convert = Callable[[Raw, str], Awaitable[Raw]]
"""A function that converts an object to an `apiVersion`."""


def is_skewed(webhook: AdmissionWebhook, request: Raw) -> bool:
    """Return whether a request has objects of the webhook's resource in another version."""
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
