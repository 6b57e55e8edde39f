"""
Create OpenTelemetry spans, if the user has configured a tracer provider.

OpenTelemetry is imported only after the user has imported it, because that costs time and memory. Spans get the types
of errors, but no messages or query strings, which can quote an object or a Secret.
"""

import asyncio
import contextlib
import contextvars
import logging
import os
import re
import sys
import urllib.parse
from collections.abc import Iterator, Mapping
from typing import Any

lazy from opentelemetry import context, trace
lazy from opentelemetry.context import Context
lazy from opentelemetry.trace import Tracer

from opkit._core.reconcile.report import Outcome, Report, run_id
from opkit._logging import get_logger

logger = get_logger("opkit.operator")

Attributes = dict[str, Any]

_API = "opentelemetry.trace"

# HTTP client instrumentations skip a request if the context has this key. That of aiohttp needs 0.47b0 or newer.
_SUPPRESS = "suppress_instrumentation"

# `status` and `finalize` are subresources of a Namespace, and not resources in it.
_PATH = re.compile(
    r"(/api/[^/]+|/apis/[^/]+/[^/]+)(/namespaces/[^/]+(?!/(?:status|finalize)$)(?=/))?(/[^/]+)(/[^/]+)?(/[^/]+)?"
)

_NO_SPAN = contextlib.nullcontext()

_provider: object = None
_tracer: Tracer | None = None
_has_warned = False

_result: contextvars.ContextVar[Attributes | None] = contextvars.ContextVar("opkit_span_result", default=None)
"""The attributes that the current root span gets when it ends."""


def is_enabled() -> bool:
    """Return whether a tracer provider is configured. That can change at any time."""
    global _provider, _tracer, _has_warned
    if _API not in sys.modules:
        return False
    try:
        if (provider := trace.get_tracer_provider()) is not _provider:
            tracer = provider.get_tracer("opkit")
            _tracer = None if isinstance(tracer, trace.ProxyTracer | trace.NoOpTracer) else tracer
            _provider, _has_warned = provider, False
    except Exception:
        _report_failure()
        return False
    return _tracer is not None


def outside_spans() -> contextlib.AbstractContextManager[None]:
    """Hide the current span in a `with` block, so that the tasks that start there do not inherit it."""
    if "OTEL_PYTHON_TRACER_PROVIDER" in os.environ:  # this configures a provider without an import by the user
        with contextlib.suppress(ImportError):
            import opentelemetry.trace  # noqa: F401
    if _API not in sys.modules:
        return _NO_SPAN
    return _attached(Context())


@contextlib.contextmanager
def root_span(name: str, attributes: Attributes, *, is_server: bool = False) -> Iterator[None]:
    """Trace a `with` block as a new trace, whose outcome is `skipped` until one is noted. Check `is_enabled` first."""
    result: Attributes = {"opkit.outcome": str(Outcome.SKIPPED)}
    token = _result.set(result)
    try:
        with _span(name, "SERVER" if is_server else "INTERNAL", Context(), attributes, result):
            try:
                yield
            except asyncio.CancelledError, GeneratorExit:
                result["opkit.outcome"] = str(Outcome.CANCELLED)
                raise
            except BaseException:
                result["opkit.outcome"] = str(Outcome.FAILURE)
                raise
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector closes a coroutine in another context
            _result.reset(token)


def note_outcome(outcome: str, error: BaseException | None = None) -> None:
    """Set the outcome of the current root span, if there is one."""
    if (result := _result.get()) is not None:
        result["opkit.outcome"] = str(outcome)
        if outcome == Outcome.FAILURE:
            result["error.type"] = "_OTHER" if error is None else type(error).__qualname__


def note_report(report: Report) -> None:
    """Describe a finished run in the current root span, if there is one."""
    if (result := _result.get()) is not None:
        note_outcome(report.outcome, report.error)
        if report.subject is not None and report.subject.run:
            result |= {"opkit.run": run_id(report.subject.run), "opkit.handler": report.handler}


def object_attributes(api_version: object, kind: object, meta: Mapping[str, Any]) -> Attributes:
    fields = {"api_version": api_version, "kind": kind, **{key: meta.get(key) for key in ("namespace", "name", "uid")}}
    return {f"opkit.object.{key}": value for key, value in fields.items() if value and isinstance(value, str)}


def client_span(
    method: str, server: str | None, target: str, resends: int = 0
) -> contextlib.AbstractContextManager[Attributes | None]:
    """
    Trace one attempt of an API request in a `with` block, if a span is being recorded. Pass its value to `note_status`.

    `server` is a URL, or `None` for the simulated server. `target` is the path, with any query.
    """
    return _client_span(method, server, target, resends) if is_enabled() else _NO_SPAN


@contextlib.contextmanager
def _client_span(method: str, server: str | None, target: str, resends: int) -> Iterator[Attributes | None]:
    # An instrumented aiohttp would repeat each span, and start a trace for each watch and Lease renewal.
    parent = context.set_value(_SUPPRESS, True)
    if not trace.get_current_span().is_recording():
        with _attached(parent):
            yield None
        return
    path = target.partition("?")[0]
    template = _template(path)
    attributes: Attributes = {"http.request.method": method, "url.template": template, "url.path": path}
    if resends:
        attributes["http.request.resend_count"] = resends
    if server is not None:
        url = urllib.parse.urlsplit(server)
        attributes["server.address"] = url.hostname
        attributes["server.port"] = url.port or (443 if url.scheme == "https" else 80)
        attributes["url.full"] = f"{url.scheme}://{url.netloc.rpartition('@')[2]}{url.path.rstrip('/')}{path}"
    result: Attributes = {}
    with _span(f"{method} {template}", "CLIENT", parent, attributes, result):
        yield result


def note_status(result: Attributes | None, status: int) -> None:
    """Record the status code of a response in the value of `client_span`. Status 0 means that there was none."""
    if result is not None and status:
        result["http.response.status_code"] = status
        if status >= 400:
            result["error.type"] = str(status)


def _template(path: str) -> str:
    """Replace the namespace and the object's name in a path with placeholders."""
    if (match := _PATH.match(path)) is None:
        return path  # discovery
    version, namespace, plural, name, subresource = match.groups("")
    return f"{version}{namespace and '/namespaces/{namespace}'}{plural}{name and '/{name}'}{subresource}"


def log_fields() -> dict[str, str]:
    """Return the IDs of the current span for a log record, or nothing if there is none."""
    if _API not in sys.modules:
        return {}
    # No import statement: this may run while OpenTelemetry is being imported, or the interpreter exits.
    current = getattr(sys.modules[_API], "get_current_span", None)
    if current is None or not (ids := current().get_span_context()).is_valid:
        return {}
    return {"trace_id": f"{ids.trace_id:032x}", "span_id": f"{ids.span_id:016x}"}


@contextlib.contextmanager
def _span(name: str, kind: str, parent: Context, attributes: Attributes, result: Attributes) -> Iterator[None]:
    """Make a span current in a `with` block, and add `result` to it at the end. The SDK's errors are only logged."""
    span: trace.Span = trace.INVALID_SPAN
    try:
        if _tracer is not None:
            span = _tracer.start_span(name, parent, trace.SpanKind[kind], attributes)
    except Exception:
        _report_failure()
    try:
        with _attached(trace.set_span_in_context(span, parent)):
            yield
    except Exception as error:
        result.setdefault("error.type", type(error).__qualname__)
        raise
    finally:
        try:
            span.set_attributes(result)
            if "error.type" in result:
                span.set_status(trace.Status(trace.StatusCode.ERROR))
            span.end()
        except Exception:
            _report_failure()


@contextlib.contextmanager
def _attached(wanted: Context) -> Iterator[None]:
    token = context.attach(wanted)
    try:
        yield
    finally:
        # The garbage collector closes a coroutine in another context, for which the token is invalid.
        if not isinstance(sys.exception(), GeneratorExit):
            context.detach(token)


def _report_failure() -> None:
    global _has_warned
    level, _has_warned = logging.DEBUG if _has_warned else logging.WARNING, True
    logger.log(level, "OpenTelemetry raised an exception, so spans are missing.", exc_info=True)
