"""Convert custom objects between API versions by calling their CRD's conversion webhook."""

import functools
from collections.abc import Hashable, Iterator, Mapping, Sequence
from typing import Any

from opkit._apiserver.kinds.kind import Kind
from opkit._apiserver.storage.records import decode, encode
from opkit._apiserver.webhooks.exchange import Call, Dispatcher, Outcome, Pending
from opkit._core.api.body import Raw, clone
from opkit.errors import ApiError

_REVIEW = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview"}
_TIMEOUT = 30
_BATCH_BYTES = 2 * 1024 * 1024

_CHANGEABLE = ("labels", "annotations")


class WebhookConverter:
    """Implement `Converter` for the CRDs in `paths`, which maps their names to the URL paths of their webhooks."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self.paths: dict[str, str] = {}
        self._dispatcher = dispatcher

    def converts(self, kind: Kind) -> bool:
        return kind.qualified in self.paths

    def is_bypassed(self) -> bool:
        return self._dispatcher.current is not None and self._dispatcher.current.is_bypassing

    def convert(self, kind: Kind, bodies: Sequence[Raw], api_version: str, is_partial: bool = False) -> list[Raw]:
        exchange = self._dispatcher.current
        if exchange is None:
            raise RuntimeError(
                f"can't convert {kind.qualified} to {api_version}: direct access to the store can't wait for the "
                "conversion webhook; use a client, or the methods of the event injector"
            )
        keys = [(api_version, _identity(body)) for body in bodies]
        missing = {key: body for key, body in zip(keys, bodies, strict=True) if key not in exchange.memo}
        if missing:
            path, calls = self.paths[kind.qualified], []
            for batch in _batches(missing):
                objects = decode(encode([missing[key] for key in batch]))
                request = {"uid": self._dispatcher.next_uid(), "desiredAPIVersion": api_version, "objects": objects}
                record = functools.partial(_record, exchange.memo, batch, path)
                calls.append(Call(path, {**_REVIEW, "request": request}, _TIMEOUT, record, is_partial))
            raise Pending(calls)
        return [_result(body, exchange.memo[key]) for key, body in zip(keys, bodies, strict=True)]


def _batches(bodies: Mapping[tuple[str, bytes], Raw]) -> Iterator[list[tuple[str, bytes]]]:
    """Group the keys of objects so that each review stays well below the size limit of a webhook server."""
    batch, size = [], 0
    for key, body in bodies.items():
        batch.append(key)
        size += len(encode(body))
        if size >= _BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _identity(body: Raw) -> bytes:
    """Identify an object apart from the metadata that storing it changes, so that a response needs no further call."""
    meta = body["metadata"]
    return encode({**body, "metadata": [meta.get(key) for key in ("namespace", "name", *_CHANGEABLE)]})


def _record(memo: dict[Hashable, Any], keys: Sequence[Hashable], path: str, outcome: Outcome) -> None:
    """Store each object's converted form, or the reason why the review failed."""
    if isinstance(outcome, str):
        memo.update(dict.fromkeys(keys, f'Post "{path}?timeout={_TIMEOUT}s": {outcome}'))
    elif (result := outcome["response"]["result"])["status"] != "Success":
        memo.update(dict.fromkeys(keys, result["message"]))
    else:
        memo.update(zip(keys, outcome["response"]["convertedObjects"], strict=True))


def _result(body: Raw, converted: Raw | str) -> Raw:
    if isinstance(converted, str):
        message = f"conversion webhook for {body['apiVersion']}, Kind={body['kind']} failed: {converted}"
        raise ApiError.of(500, "", message)
    meta = dict(body["metadata"])
    for key in _CHANGEABLE:
        if converted["metadata"].get(key):
            meta[key] = converted["metadata"][key]
        else:
            meta.pop(key, None)
    result: Raw = clone({**converted, "metadata": meta})
    return result
