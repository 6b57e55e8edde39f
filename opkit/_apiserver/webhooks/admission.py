"""
Call the admission webhooks of one write: the mutating ones in turn, and later the validating ones in parallel.

A webhook's rules, selectors and match conditions decide whether it applies to a request.
"""

import base64
import dataclasses
import functools
import json
from collections.abc import Callable, Hashable, Iterable
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.admission import bodies
from opkit._apiserver.kinds.catalog import Catalog
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.merging import patches
from opkit._apiserver.schemas import cel_rules
from opkit._apiserver.schemas.checks import same
from opkit._apiserver.storage.records import decode, encode
from opkit._apiserver.webhooks.exchange import Call, Dispatcher, Exchange, Outcome, Pending
from opkit._core.api.body import Raw, clone, metadata
from opkit._core.api.resource import ResourceSelector
from opkit._core.api.selector import LabelSelector
from opkit._kubemodel.errors import DecodeError
from opkit.errors import ApiError

_REVIEW = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}


@dataclasses.dataclass(frozen=True, slots=True)
class _Rule:
    resource: ResourceSelector
    subresource: str
    operations: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Webhook:
    name: str
    path: str
    is_mutating: bool
    rules: tuple[_Rule, ...]
    namespaces: LabelSelector
    objects: LabelSelector
    conditions: tuple[str, ...]
    timeout: int
    ignores_failure: bool
    is_reinvoked: bool

    @classmethod
    def parse(cls, entry: Raw, *, is_mutating: bool) -> Webhook:
        """
        Read an entry of a registration, whose match policy is always `Equivalent`.

        It was built before discovery, so a rule names its resource as a decorator does, with `*` for an omitted group
        or version.
        """
        rules = tuple(
            _Rule(
                ResourceSelector(name, None if group == "*" else group, None if version == "*" else version),
                subresource,
                frozenset(rule["operations"]),
            )
            for rule in entry["rules"]
            for group in rule["apiGroups"]
            for version in rule["apiVersions"]
            for name, _, subresource in (one.partition("/") for one in rule["resources"])
        )
        return cls(
            name=entry["name"],
            path=entry["clientConfig"]["url"],
            is_mutating=is_mutating,
            rules=rules,
            namespaces=LabelSelector.parse(entry.get("namespaceSelector")),
            objects=LabelSelector.parse(entry.get("objectSelector")),
            conditions=tuple(one["expression"] for one in entry.get("matchConditions") or ()),
            timeout=entry["timeoutSeconds"],
            ignores_failure=entry["failurePolicy"] == "Ignore",
            is_reinvoked=entry.get("reinvocationPolicy") == "IfNeeded",
        )

    def target(self, catalog: Catalog, endpoint: Endpoint, operation: str, subresource: str) -> Endpoint | None:
        """Return the API version in which the webhook receives a request, or `None` if no rule matches."""
        for rule in self.rules:
            if operation in rule.operations and rule.subresource == subresource:
                for found in catalog.select(rule.resource):
                    has_subresource = not subresource or subresource in found.version.subresources
                    if found.kind.key == endpoint.kind.key and has_subresource:
                        return found
        return None

    def selects_any(self, bodies: Iterable[Raw | None]) -> bool:
        return any(body is not None and self.objects.matches(metadata(body).get("labels")) for body in bodies)

    def evaluate(self, request: Raw) -> bool | str:
        """Return whether all match conditions are true, or the message for those that fail if none is false."""
        rest = {key: value for key, value in request.items() if key not in ("object", "oldObject")}
        variables = {"object": request["object"], "oldObject": request["oldObject"], "request": rest}
        problems = []
        for text in self.conditions:
            try:
                if not cel_rules.evaluate_condition(text, variables):
                    return False
            except cel_rules.EvaluationError as error:
                problems.append(f"expression '{text}' resulted in error: {error}")
            except cel_rules.Unsupported as error:
                # Neither failure policy is right, because a real server might evaluate it.
                message = (
                    f'the simulated API server cannot evaluate the match condition "{text}" of the webhook '
                    f'"{self.name}": {error}'
                )
                raise ApiError.of(501, "NotImplemented", message) from None
        if not problems:
            return True
        return problems[0] if len(problems) == 1 else f"[{', '.join(problems)}]"


@dataclasses.dataclass(frozen=True, slots=True)
class Attributes:
    endpoint: Endpoint
    operation: str
    subresource: str
    name: str
    namespace: str
    dry_run: bool
    options: Raw


@dataclasses.dataclass(frozen=True, slots=True)
class Admission:
    """
    Review one write. Objects are passed and returned in the request's API version, with `apiVersion` and `kind`.

    `webhooks` are those whose rules match, each with the API version that it receives.
    """

    attributes: Attributes
    webhooks: list[tuple[Webhook, Endpoint]]
    dispatcher: Dispatcher
    exchange: Exchange[Any]
    namespace_labels: Callable[[str], Raw | None]

    @property
    def mutates(self) -> bool:
        return any(webhook.is_mutating for webhook, _ in self.webhooks)

    def mutate(self, new: Raw, old: Raw | None) -> Raw | None:
        """Return the object after all mutating webhooks, or `None` if they changed nothing. Raises `ApiError`."""
        current, is_changed = new, False
        called: set[Webhook] = set()
        again: set[Webhook] = set()
        for is_reinvocation in (False, True):
            for webhook, target in self.webhooks:
                if not webhook.is_mutating or (is_reinvocation and webhook not in again):
                    continue
                if (request := self._request(webhook, target, current, old)) is None:
                    continue
                key = (webhook.path, is_reinvocation, encode(request))
                self._require([(webhook, key, request)])
                if (patch := self._response(webhook, key).get("patch")) is not None:
                    patched = self._patched(target, request["object"], json.loads(base64.b64decode(patch)))
                    if not same(patched, request["object"]):
                        # As in kube-apiserver, it is converted only when another version is needed.
                        current, is_changed = patched, True
                        again |= called
                        called.clear()
                if webhook.is_reinvoked:
                    called.add(webhook)
        return self._in_version(current, self.attributes.endpoint) if is_changed else None

    def validate(self, new: Raw | None, old: Raw | None) -> None:
        """Call the validating webhooks. Raises the `ApiError` of the first one that rejects the write."""
        due = [
            (webhook, (webhook.path, encode(request)), request)
            for webhook, target in self.webhooks
            if not webhook.is_mutating and (request := self._request(webhook, target, new, old)) is not None
        ]
        self._require(list(due))
        rejections = []
        for webhook, key, _ in due:
            try:
                self._response(webhook, key)
            except ApiError as error:  # the warnings of the others are still sent
                rejections.append(error)
        if rejections:
            raise rejections[0]

    def _request(self, webhook: Webhook, target: Endpoint, new: Raw | None, old: Raw | None) -> Raw | None:
        """Return the request for a webhook, or `None` if its selectors or match conditions exclude the write."""
        given = self.attributes
        if not (webhook.selects_any([new, old]) and self._selects_namespace(webhook, new)):
            return None
        kind = _kind_of(new or old or {}) if self._has_other_kind else None
        request = {
            "kind": kind or _kind(target),
            "resource": _resource(target),
            "subResource": given.subresource,
            "requestKind": kind or _kind(given.endpoint),
            "requestResource": _resource(given.endpoint),
            "requestSubResource": given.subresource,
            "name": given.name if webhook.is_mutating or new is None else metadata(new).get("name"),
            "namespace": given.namespace,
            "operation": given.operation,
            "userInfo": self.exchange.user,
        }
        request = {key: value for key, value in request.items() if value} | {
            "object": new and self._in_version(new, target),
            "oldObject": old and self._in_version(old, target),
            "dryRun": given.dry_run,
            "options": given.options,
        }
        result = webhook.evaluate(request)
        if isinstance(result, str) and not webhook.ignores_failure:
            raise errors.forbidden(given.endpoint.kind, given.name, result)
        return request if result is True else None

    def _selects_namespace(self, webhook: Webhook, new: Raw | None) -> bool:
        given = self.attributes
        if not given.namespace:
            return True
        if given.endpoint.kind.namespaced or new is None or given.subresource:
            return webhook.namespaces.matches(self.namespace_labels(given.namespace))
        return webhook.namespaces.matches(metadata(new).get("labels"))  # the Namespace itself

    @property
    def _has_other_kind(self) -> bool:
        """Return whether the request's body is not the object itself, but a Scale, for example."""
        return self.attributes.subresource in ("scale", "binding", "eviction", "token")

    def _in_version(self, body: Raw, target: Endpoint) -> Raw:
        if self._has_other_kind or body["apiVersion"] == target.api_version:
            return body
        versions = [self.attributes.endpoint, *(one for _, one in self.webhooks)]
        source = next(one for one in versions if one.api_version == body["apiVersion"])
        try:
            # kube-apiserver does not prune what it converts for a webhook.
            return source.convert(body, target, prunes=False)
        except ApiError as error:
            raise errors.internal(errors.internal(error.message).message) from None  # it wraps the error twice

    def _patched(self, target: Endpoint, body: Raw, operations: list[Raw]) -> Raw:
        """Apply a webhook's patch, and default the result. Raises 500, whatever the failure policy."""
        try:
            patched = patches.apply_json_patch(clone(body), operations)
            if self._has_other_kind:
                return patched
            decoded = bodies.decoded(target, patched, [])
            result: Raw = decoded if target.kind.is_builtin else bodies.unpruned(patched, decoded)
            return result
        except DecodeError as error:
            raise errors.internal(str(error)) from None
        except ApiError as error:
            raise errors.internal(f"the webhook's patch does not apply: {error.message}") from None

    def _require(self, due: list[tuple[Webhook, Any, Raw]]) -> None:
        """Raise `Pending` unless the outcomes of these requests are recorded under their keys."""
        memo = self.exchange.memo
        calls = [
            Call(
                webhook.path,
                {**_REVIEW, "request": {"uid": self.dispatcher.next_uid(), **decode(encode(request))}},
                webhook.timeout,
                functools.partial(memo.__setitem__, key),
            )
            for webhook, key, request in due
            if key not in memo
        ]
        if calls:
            raise Pending(calls)

    def _response(self, webhook: Webhook, key: Hashable) -> Raw:
        """Return the recorded response of a webhook that allows the write. Otherwise, raise `ApiError`."""
        outcome: Outcome = self.exchange.memo[key]
        if isinstance(outcome, str):
            if webhook.ignores_failure:
                return {}
            post = f'Post "{webhook.path}?timeout={webhook.timeout}s"'
            raise errors.internal(f'failed calling webhook "{webhook.name}": failed to call webhook: {post}: {outcome}')
        response: Raw = outcome["response"]
        self.exchange.warnings.update(dict.fromkeys(response.get("warnings") or ()))
        if not response["allowed"]:
            raise _denial(webhook, response.get("status") or {})
        return response


def _denial(webhook: Webhook, status: Raw) -> ApiError:
    why = status.get("message") or status.get("reason")
    message = f'admission webhook "{webhook.name}" denied the request{f": {why}" if why else " without explanation"}'
    details = {key: value for key, value in (status.get("details") or {}).items() if value}
    return ApiError.of(max(400, status.get("code") or 0), status.get("reason") or "", message, details=details)


def _kind(endpoint: Endpoint) -> Raw:
    return {"group": endpoint.kind.group, "version": endpoint.version.name, "kind": endpoint.kind.kind}


def _kind_of(body: Raw) -> Raw:
    group, _, version = body["apiVersion"].rpartition("/")
    return {"group": group, "version": version, "kind": body["kind"]}


def _resource(endpoint: Endpoint) -> Raw:
    return {"group": endpoint.kind.group, "version": endpoint.version.name, "resource": endpoint.kind.plural}
