"""
Respond to the admission and conversion reviews for one operator.

The HTTPS server, the embedded API server and the event injector all call `WebhookHost.respond`. Every replica responds,
whether or not it is the leader. See section 23 of the specification.
"""

import asyncio
import collections
import contextlib
import dataclasses
import functools
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from opkit import _tracing
from opkit._core.api.body import Raw, metadata, reference
from opkit._core.api.protocol import ClusterApi
from opkit._core.config.settings import Settings
from opkit._core.reconcile.report import Outcome, run_id
from opkit._core.safe_text import escape_controls, escape_line
from opkit._logging import get_logger
from opkit._registry.plan.parts import AdmissionWebhook, ConversionWebhook
from opkit._registry.plan.plan import Plan
from opkit._registry.predicates.kopf_state import KopfState
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.values import Memo
from opkit._runtime.webhooks import admission, conversion, deletion, reviews
from opkit._runtime.webhooks.arguments import AdmissionSource
from opkit._runtime.webhooks.mutation import find_mistake
from opkit._runtime.webhooks.redaction import redacted_traceback
from opkit._runtime.writer.writer import Writer
from opkit.errors import Denied, errors_in

logger = get_logger("opkit.webhooks")

# The part of the API server's timeout that a handler gets, so that the response still arrives in time.
_SHARE = 0.9

# The API server's fixed timeout for conversion webhooks, in seconds.
_CONVERSION_TIMEOUT = 30.0


@dataclasses.dataclass(frozen=True, slots=True)
class Components:
    """Group the parts of a running operator that webhook handlers need."""

    settings: Settings
    memo: Memo
    """The memo of the startup handlers, which all webhook calls share."""
    cluster: ClusterApi
    writer: Writer
    """A writer that only reads, and is independent of leadership and of the caches."""
    invoker: Invoker
    run_numbers: Iterator[int]
    kopf: KopfState | None
    """The places in which hosted kopf handlers store their progress."""


class WebhookHost:
    """Route reviews to an operator's webhook handlers. Use it in the operator's event loop."""

    def __init__(self, plan: Plan) -> None:
        self.webhooks: dict[str, AdmissionWebhook | ConversionWebhook] = {one.path: one for one in plan.webhooks}
        """The webhooks by URL path."""
        self.webhooks |= {one.path: one for one in plan.conversions}
        self.errors: collections.Counter[str] = collections.Counter()
        """The number of unexpected exceptions from handlers, by URL path."""
        self.on_error: Callable[[BaseException], None] = lambda error: None
        """A callback for a handler's unexpected exception, after it has been logged."""
        self.on_mistake: Callable[[str], None] = self._warn_once
        """A callback for a mutation that the API server will not store."""
        self.before_watching: list[Callable[[], Awaitable[None]]] = []
        """The functions to await between the login and the first list request, which may depend on conversion."""
        self.before_closing: list[Callable[[], Awaitable[None]]] = []
        """The functions to await during shutdown, while handlers can still be called."""
        self.has_listener = False
        """Whether the webhooks are served over HTTPS, so that the pod's readiness depends on them alone."""
        self.listener_problem: str | None = None
        """The reason why the HTTPS listener does not accept connections, if it does not."""
        self.shutdown_delay = 0.0
        """The seconds for which the operator keeps responding after a shutdown request."""
        self._components: Components | None = None
        self._started = asyncio.Event()
        self._warned: set[str] = set()

    @property
    def is_ready(self) -> bool:
        """Return whether handlers can be called: the startup handlers and the login have finished."""
        return self._components is not None

    def start(self, components: Components) -> None:
        self._components = components
        self._started.set()

    def close(self) -> None:
        """Stop calling handlers, because the shutdown handlers may release what they use."""
        self._components = None
        self._started = asyncio.Event()

    async def wait_until_ready(self) -> Components:
        while self._components is None:
            await self._started.wait()
        return self._components

    async def respond(self, path: str, review: Any, timeout: float | None = None) -> Raw:
        """
        Return the response to a decoded review. `path` is a key of `webhooks`, and `timeout` that of the API server.

        The review is not modified, but the response may share parts with it. Raises `MalformedReview`.
        """
        webhook = self.webhooks[path]
        if isinstance(webhook, AdmissionWebhook):
            type_meta, request = reviews.ADMISSION, reviews.admission_request(review)
            with _span(webhook, request):
                response = await self._admit(webhook, request, _SHARE * (timeout or webhook.timeout))
        else:
            type_meta, request = reviews.CONVERSION, reviews.conversion_request(review)
            with _span(webhook, request):
                response = await self._convert(webhook, request, _SHARE * (timeout or _CONVERSION_TIMEOUT))
        return {**type_meta, "response": {"uid": request["uid"], **response}}

    async def _admit(self, webhook: AdmissionWebhook, request: Raw, limit: float) -> Raw:
        _tracing.note_outcome(Outcome.SUCCESS)
        # An object that was stored before a rule existed must remain deletable.
        kopf, cluster = (self._components.kopf, self._components.cluster) if self._components else (None, None)
        if await deletion.only_advances_deletion(request, kopf, cluster):
            return admission.allowed([])
        source = None
        objects = [request.get("object"), request.get("oldObject")]
        try:
            async with asyncio.timeout(limit) as deadline:
                parts = await self.wait_until_ready()
                own, convert = request, functools.partial(self._convert_one, parts, request["resource"])
                if conversion.is_skewed(webhook, request):
                    own = await conversion.converted_request(request, str(webhook.resource.version), convert)
                source = AdmissionSource(webhook, own, parts.settings, parts.memo, parts.writer)
                try:
                    operations = await admission.admit(webhook, source, parts.invoker)
                except (Denied, ExceptionGroup) as error:
                    denials = [member for member in errors_in(error) if isinstance(member, Denied)]
                    if not denials:
                        raise
                    # Another task's failure does not lift a denial, even with on_failure="ignore".
                    if isinstance(error, ExceptionGroup) and (others := error.split(Denied)[1]):
                        self._report(webhook, objects, others, None)
                    _tracing.note_outcome("denied")
                    response = admission.denied(denials[0], source)
                else:
                    if webhook.kind == "mutate" and (mistake := await find_mistake(source, operations)):
                        self.on_mistake(mistake)
                    if operations and own is not request:
                        operations = await conversion.converted_patch(
                            operations, source.raw, request["object"], convert
                        )
                    response = admission.allowed(operations)
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            _raise_if_cancelled(error)
            code, message = self._report(webhook, objects, error, limit if deadline.expired() else None)
            return admission.allowed([]) if webhook.on_failure == "ignore" else admission.rejected(code, message)
        return {**response, "warnings": source.warnings} if source.warnings else response

    async def _convert_one(self, parts: Components, resource: Raw, raw: Raw, api_version: str) -> Raw:
        """Convert the object of an admission request. Raises `LookupError` if its resource has no converters."""
        for webhook in self.webhooks.values():
            if (
                isinstance(webhook, ConversionWebhook)
                and webhook.name == f"{resource['resource']}.{resource.get('group')}"
            ):
                return await conversion.convert(webhook, raw, api_version, parts.settings, parts.memo, parts.invoker)
        raise LookupError(
            f"the API server sent {raw.get('apiVersion')}, but the handler takes {api_version} and nothing converts "
            "it; apply the webhook configuration that matches this version of the operator"
        )

    async def _convert(self, webhook: ConversionWebhook, request: Raw, limit: float) -> Raw:
        _tracing.note_outcome(Outcome.SUCCESS)
        converted: list[Raw] = []
        objects, api_version = request["objects"], request["desiredAPIVersion"]
        try:
            async with asyncio.timeout(limit) as deadline:
                for raw in objects:
                    parts = await self.wait_until_ready()
                    converted.append(
                        await conversion.convert(webhook, raw, api_version, parts.settings, parts.memo, parts.invoker)
                    )
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            _raise_if_cancelled(error)
            raw = objects[len(converted)]
            _, message = self._report(webhook, [raw], error, limit if deadline.expired() else None)
            message = f"cannot convert {reference(raw)} from {raw['apiVersion']} to {api_version}: {message}"
            return {"result": {"status": "Failure", "message": message}}
        return {"convertedObjects": converted, "result": {"status": "Success"}}

    def _report(
        self,
        webhook: AdmissionWebhook | ConversionWebhook,
        objects: list[Raw | None],
        error: BaseException,
        timed_out_after: float | None,
    ) -> tuple[int, str]:
        """Log why a review failed, and return the status code and the message for the client."""
        _tracing.note_outcome(Outcome.FAILURE, error)
        subject = escape_line(next(reference(raw) for raw in objects if raw is not None))
        if self._components is None:
            logger.warning("The webhook %s was called for %s while the operator is not running.", webhook.name, subject)
            return 503, "the operator is starting or stopping"
        if timed_out_after is not None:
            logger.error("The webhook %s did not finish for %s within %g s.", webhook.name, subject, timed_out_after)
            return 504, f"the handler did not finish within {timed_out_after:g} s"
        self.errors[webhook.path] += 1
        run = run_id(next(self._components.run_numbers))
        details = escape_controls(redacted_traceback(error, objects))
        kind = "webhook" if isinstance(webhook, AdmissionWebhook) else "conversion webhook"
        logger.error("The %s %s failed for %s (run %s).\n%s", kind, webhook.name, subject, run, details)
        self.on_error(error)
        return 500, f"internal error (run {run})"

    def _warn_once(self, mistake: str) -> None:
        if mistake not in self._warned:
            self._warned.add(mistake)
            logger.warning("The webhook %s.", mistake)


def _span(webhook: AdmissionWebhook | ConversionWebhook, request: Raw) -> contextlib.AbstractContextManager[None]:
    if not _tracing.is_enabled():
        return contextlib.nullcontext()
    if isinstance(webhook, ConversionWebhook):
        attributes = {
            "opkit.webhook.objects": len(request["objects"]),
            "opkit.object.api_version": request["desiredAPIVersion"],
        }
        return _tracing.root_span(f"convert {webhook.name}", attributes, is_server=True)
    raw = request.get("object") or request.get("oldObject") or {}
    attributes = {
        **_tracing.object_attributes(raw.get("apiVersion"), raw.get("kind"), metadata(raw)),
        "opkit.webhook.operation": request["operation"].lower(),
    }
    return _tracing.root_span(f"{webhook.kind} {webhook.name}", attributes, is_server=True)


def _raise_if_cancelled(error: BaseException) -> None:
    """Propagate a cancellation of the request, but not one that a handler raised itself."""
    if isinstance(error, asyncio.CancelledError) and (task := asyncio.current_task()) and task.cancelling():
        raise error
