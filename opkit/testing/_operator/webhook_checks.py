"""Call a webhook for a test, and check that its mutation is idempotent or that its conversion loses no data."""

import base64
import json
from collections.abc import Iterator
from typing import Any

from opkit._apiserver.admission import bodies
from opkit._apiserver.merging.patches import apply_json_patch
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.webhooks.exchange import Call
from opkit._core.api.body import Raw, clone, metadata, reference
from opkit._core.api.patches import same
from opkit._crd.string_types import QUANTITY_PATTERN
from opkit._kubemodel.errors import DecodeError
from opkit._registry.plan.parts import AdmissionWebhook, ConversionWebhook
from opkit._runtime.webhooks.host import WebhookHost
from opkit.errors import NotFound


async def respond(host: WebhookHost, store: ClusterStore, call: Call) -> Raw:
    """Return a webhook's response. A failed check is reported to the host's `on_mistake`."""
    review = await host.respond(call.path, call.review, call.timeout)
    webhook, response = host.webhooks[call.path], review["response"]
    if isinstance(webhook, AdmissionWebhook):
        if "patch" in response:
            _check_known_fields(host, store, webhook, call, _operations(response))
            await _check_idempotent(host, store, webhook, call, _operations(response))
    elif "convertedObjects" in response and not call.is_partial:
        for original, converted in zip(call.review["request"]["objects"], response["convertedObjects"], strict=True):
            await _check_round_trip(host, store, webhook, call, original, converted)
    return review


def _operations(response: Raw) -> list[Raw]:
    operations: list[Raw] = json.loads(base64.b64decode(response["patch"])) if "patch" in response else []
    return operations


def _check_known_fields(
    host: WebhookHost, store: ClusterStore, webhook: AdmissionWebhook, call: Call, operations: list[Raw]
) -> None:
    body, unknown = call.review["request"]["object"], list[str]()
    _patched(store, body, operations, unknown)
    if unknown:
        host.on_mistake(
            f"{webhook.handler.name}() set {', '.join(unknown)} of {reference(body)}, which the API server drops "
            f"because {body['apiVersion']} has no such field; check the spelling"
        )


async def _check_idempotent(
    host: WebhookHost, store: ClusterStore, webhook: AdmissionWebhook, call: Call, operations: list[Raw]
) -> None:
    request = call.review["request"]
    if (once := _patched(store, request["object"], operations)) is None:
        return
    # A handler with side effects skips them in a dry run.
    again = {**request, "object": once, "dryRun": request["dryRun"] or not webhook.dry_run_safe}
    response = (await host.respond(call.path, {**call.review, "request": again}, call.timeout))["response"]
    second = _operations(response)
    if second and not same(once, _patched(store, once, second)):
        paths = [operation["path"] for operation in second]
        host.on_mistake(
            f"{webhook.handler.name}() is not idempotent: {', '.join(paths)} of {reference(once)} changed again in a "
            "second call; leave an object unchanged if it already has the change"
        )


def _patched(store: ClusterStore, body: Raw, operations: list[Raw], unknown: list[str] | None = None) -> Raw | None:
    """Return an object after a patch, pruning and defaulting, or `None` if the API server rejects the result."""
    patched = apply_json_patch(clone(body), operations)
    try:
        return bodies.decoded(store.endpoint_of(patched), patched, [] if unknown is None else unknown)
    except NotFound:  # the body of a subresource
        return patched
    except DecodeError:
        return None


async def _check_round_trip(
    host: WebhookHost, store: ClusterStore, webhook: ConversionWebhook, call: Call, original: Raw, converted: Raw
) -> None:
    source, target = (body["apiVersion"].rpartition("/")[2] for body in (original, converted))
    kind = store.kind_at((webhook.group, webhook.plural))
    if kind is None or webhook.route(target, source) is None:
        return
    schemas = {version.name: version.schema for version in kind.versions}
    if (schema := schemas.get(target)) is not None:
        converted = schema.prune(converted)
    request = {**call.review["request"], "desiredAPIVersion": original["apiVersion"], "objects": [converted]}
    response = (await host.respond(call.path, {**call.review, "request": request}, call.timeout))["response"]
    for back in response.get("convertedObjects") or ():  # a handler's exception is already reported
        if (schema := schemas.get(source)) is not None:
            original, back = schema.prune(original), schema.complete(back, [])
        meta = {key: metadata(original).get(key) for key in ("labels", "annotations")}
        if lost := list(_lost({**original, "metadata": meta}, back, "", schema.source if schema else {})):
            host.on_mistake(
                f"{webhook.name} loses data: {', '.join(lost)} of {reference(original)} changed in a conversion from "
                f"{source} to {target} and back; convert it in both directions, or keep it in an annotation "
                f"if {target} lacks it"
            )


def _lost(original: Any, back: Any, path: str, schema: Raw) -> Iterator[str]:
    """Yield the paths of the values that a round trip has removed or changed. Added fields are no loss."""
    if isinstance(original, dict) and isinstance(back, dict | None):
        for key, value in original.items():
            field = schema.get("properties", {}).get(key) or schema.get("additionalProperties")
            below = f"{path}.{key}" if path else key
            yield from _lost(value, (back or {}).get(key), below, field if isinstance(field, dict) else {})
    elif isinstance(original, list) and isinstance(back, list) and len(original) == len(back):
        for index, (item, item_back) in enumerate(zip(original, back, strict=True)):
            yield from _lost(item, item_back, f"{path}[{index}]", schema.get("items", {}))
    elif schema.get("pattern") == QUANTITY_PATTERN and back == str(original):
        return  # a model holds a quantity as text, as in Go
    elif original is not None and not (original == [] and back is None) and not same(original, back):
        yield path
