"""Provide the arguments of admission and conversion handlers."""

import asyncio
import logging
from collections.abc import Coroutine
from typing import Any

from opkit._core.api.body import Body, Raw, clone, metadata
from opkit._core.api.resource import Resource
from opkit._core.config.settings import Settings
from opkit._core.reconcile.report import object_reference
from opkit._crd.objects import as_json
from opkit._logging import get_logger
from opkit._registry.declarations.signature import HandlerRole
from opkit._registry.plan.parts import AdmissionWebhook, Handler
from opkit._runtime.children.call import HandlerCall
from opkit._runtime.handlers.blocking_cluster import BlockingCluster
from opkit._runtime.handlers.cluster import Cluster
from opkit._runtime.handlers.patch import Patch
from opkit._runtime.handlers.run import OBJECT_MAKERS, Calls, ObjectSource, note_foreign_kind
from opkit._runtime.handlers.values import Memo, UserInfo
from opkit._runtime.writer.writer import Writer

logger = get_logger("opkit.objects")

# The limits that the Kubernetes documentation recommends, in characters.
_WARNING_LIMIT = 120
_WARNINGS_LIMIT = 4096


class _Reads(Calls):
    """Reject the `cluster` methods that write."""

    def note[T](self, name: str, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        if name not in ("get", "list", "logs"):
            coroutine.close()
            raise TypeError(
                f"cluster.{name}() is not available in a webhook, because the request may still be rejected or "
                "repeated; write from a reconcile handler"
            )
        return super().note(name, coroutine)


class WebhookSource(ObjectSource):
    role = HandlerRole.CONVERT
    is_webhook = True
    logger: logging.LoggerAdapter[logging.Logger]

    def __init__(self, handler: Handler, raw: Raw, resource: Resource, settings: Settings, memo: Memo) -> None:
        super().__init__(raw, resource, f"the webhook {handler.name}", settings=settings, memo=memo)
        self.handler = handler
        note_foreign_kind(handler, self)

    def names(self) -> frozenset[str]:
        return self.role.known


class AdmissionSource(WebhookSource):
    """Provide the arguments of a validating or mutating handler, and collect its warnings."""

    patch: Patch

    def __init__(
        self,
        webhook: AdmissionWebhook,
        request: Raw,
        settings: Settings,
        memo: Memo,
        writer: Writer,
    ) -> None:
        self.operation: str = request["operation"].lower()
        raw = request["oldObject" if self.operation == "delete" else "object"]
        named = request["resource"]
        group, plural = named.get("group") or "", named["resource"]
        # For a Namespace, the request has its name as the namespace.
        self.namespace = (request.get("namespace") or None) if (group, plural) != ("", "namespaces") else None
        resource = Resource(group, named["version"], plural, request["kind"]["kind"], namespaced=bool(self.namespace))
        super().__init__(webhook.handler, raw, resource, settings, memo)
        self.role = HandlerRole.MUTATE if webhook.kind == "mutate" else HandlerRole.VALIDATE
        self.proposes_status = self.operation == "create" or request.get("subResource") == "status"
        self.request = request
        self.writer = writer
        self.warnings: list[str] = []
        self.declared: Raw = {}
        """The result of `typed_json` before a mutating handler is called."""

    def typed_json(self) -> Raw:
        """Serialize the parts of the new object that the handler has received as models."""
        found: Raw = as_json(self.typed_parts(), nulls=True)
        return found

    def typed_parts(self) -> dict[str, Any]:
        """Return the models that the handler has received, by their top-level field in the new object."""
        values = self.__dict__.get("typed") or {}
        parts: dict[str, Any] = {}
        for one in self.handler.typed:
            if one.parameter == "old" or (value := values.get(one.parameter)) is None:
                continue
            if one.part:
                parts[one.part] = value
            elif one.is_kubernetes_object:
                parts |= {name: getattr(value, attribute) for attribute, name in value.attribute_map.items()}
            else:
                parts |= {name: getattr(value, name) for name in value.__opkit_parts__}
        return parts

    def add_warning(self, message: str) -> None:
        """Add a warning on one line, because the API server drops those with control characters."""
        text = "".join(one for one in " ".join(str(message).split()) if one.isprintable())
        text = text if len(text) <= _WARNING_LIMIT else f"{text[: _WARNING_LIMIT - 3]}..."
        if text and text not in self.warnings and len(text) + sum(map(len, self.warnings)) <= _WARNINGS_LIMIT:
            self.warnings.append(text)


def _logger(source: WebhookSource) -> logging.LoggerAdapter[logging.Logger]:
    name = source.name or metadata(source.raw).get("generateName")
    reference = {**object_reference(source.raw), "name": name, "namespace": source.namespace}
    return logging.LoggerAdapter(logger, {"k8s_ref": reference, "controller": source.handler.name})


def _cluster(source: AdmissionSource) -> Cluster | BlockingCluster:
    call = HandlerCall(writer=source.writer, manager="", raw=source.raw, namespace=source.namespace)
    cluster = Cluster(call, source.calls)
    return cluster if source.handler.is_async else BlockingCluster(cluster, asyncio.get_running_loop())


def _patch(source: AdmissionSource) -> Patch:
    patch = Patch(stored=source.raw)
    patch._readings = source.readings.of(source.raw)
    patch._is_admission = True
    return patch


def _user(source: AdmissionSource) -> UserInfo:
    user = source.request.get("userInfo") or {}
    groups = tuple(user.get("groups") or ())
    return UserInfo(user.get("username") or "", user.get("uid") or "", groups, clone(user.get("extra") or {}))


def _dry_run(source: AdmissionSource) -> bool:
    # `kubectl drain --dry-run=server` says so only in the Eviction, which the request's `dryRun` does not reflect.
    options = source.raw.get("deleteOptions") if source.request.get("subResource") == "eviction" else None
    return bool(source.request.get("dryRun") or (isinstance(options, dict) and options.get("dryRun")))


def _old(source: AdmissionSource) -> Body | None:
    raw = source.request.get("oldObject")
    return Body.of(clone(raw)) if raw is not None else None


WebhookSource.makers = {
    **OBJECT_MAKERS,
    # A new object has neither until after the mutating webhooks, if it uses `generateName`.
    "name": lambda source: metadata(source.raw).get("name") or "",
    "uid": lambda source: metadata(source.raw).get("uid") or "",
    "logger": _logger,
}

AdmissionSource.makers = {
    **WebhookSource.makers,
    "old": _old,
    "user": _user,
    "dry_run": _dry_run,
    "subresource": lambda source: source.request.get("subResource") or None,
    "warn": lambda source: source.add_warning,
    "patch": _patch,
    "calls": lambda source: _Reads(),
    "cluster": _cluster,
}
