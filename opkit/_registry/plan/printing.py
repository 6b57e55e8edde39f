"""
Format a plan as text or JSON data for `opkit check`.

Options that come from the settings are marked as such, because a startup handler may still change them. Both formats
iterate over the fields of `ControllerPlan`, so new options appear automatically.
"""

import dataclasses
import os
from collections.abc import Iterator
from typing import Any

import msgspec

from opkit._core.api.watch import WatchOptions
from opkit._core.config.settings import WatchStrategy
from opkit._core.reconcile.retry import Retry
from opkit._registry.declarations.declarations import FROM_SETTINGS, FromSettings
from opkit._registry.plan.kept_watches import can_be_unselected, kept_watch
from opkit._registry.plan.parts import (
    NAMESPACES,
    AdmissionWebhook,
    ControllerPlan,
    Filters,
    Finalizer,
    Handler,
    Parts,
    Poll,
    Reference,
    ResourcePlan,
    Secondary,
    Watched,
)
from opkit._registry.predicates.expressions import Filter, function_name

_FROM_SETTINGS = "from settings"


def short_path(file: str) -> str:
    """Return a path relative to the working directory if the file is inside it."""
    here = os.path.join(os.getcwd(), "")
    return file[len(here) :] if file.startswith(here) else file


def as_text(plan: Parts) -> str:
    """Format an operator's controllers and handlers as the indented tree that `opkit check` prints."""
    lines: list[str] = []
    for resource in plan.resources:
        lines += [f"resource {resource.resource}", *_indented(_resource_lines(resource)), ""]
    lines += _webhook_lines(plan)
    lines += _kopf_lines(plan)
    lines += _activity_lines(plan)
    lines += _definition_lines(plan)
    lines.append(_summary(plan))
    return "\n".join(lines)


def _resource_lines(resource: ResourcePlan) -> Iterator[str]:
    for controller in resource.controllers:
        yield f"controller {controller.name}"
        yield from _indented(_controller_lines(controller))
    if resource.finalizers:
        yield "finalizers, in this order"
        yield from _indented(_finalizer_lines(resource.finalizers))
    for secondary in resource.secondaries:
        yield f"secondary {Watched(secondary.resource, secondary.watch)}: {_handler(secondary.mapper)}"
        yield from _indented(_filter_lines(secondary.filters))
    for reference in _references(resource):
        how = (f" through {reference.of}" if reference.via else "") + (", protected" if reference.protect else "")
        how += ", with namespace selectors" if reference.namespace_selectors else ""
        how += ", across namespaces" if reference.cross_namespace else ""
        yield f"references {Watched(reference.resource, reference.watch)}{how}: {_handler(reference.function)}"
        yield from _indented(_filter_lines(reference.filters))
    for poll in resource.polls:
        each = ", each object" if poll.each else ""
        yield f"poll every {_time(poll.interval)}{each}: {_handler(poll.handler)}"


def _references(resource: ResourcePlan) -> tuple[Reference, ...]:
    return (*resource.references, *resource.any_references, *resource.chained)


def _controller_lines(controller: ControllerPlan) -> Iterator[str]:
    for field in msgspec.structs.fields(controller):
        value = getattr(controller, field.name)
        match field.name:
            case "name" | "resource" | "strategy":
                pass  # shown in the headings and with the default filters
            case "delete" if value is not None:
                # Delete handlers are mistaken for finalizers, but they miss deletions while the operator is down.
                yield _row("delete", f"{_handler(value)}, best effort, after deletion")
            case "metrics_name" if controller.resource.is_wildcard:
                yield _row("metrics", "controller= names each kind")
            case "metrics_name":
                yield _row("metrics", f'controller="{value}"')
            case "default_filters":
                yield _row("updates", _default_filters(controller))
            case "filters":
                yield from _filter_lines(value)
            case "owned" if value:
                yield _row("owns", _option(value))
                yield from (f"{line}, for {owned}" for owned in value for line in _filter_lines(owned.filters))
            case "owned_any" if value:
                yield _row(
                    "owns",
                    "any kind of child" + ("; metadata only" if value.watch.metadata_only else ""),
                )
                yield from (f"{line}, for *" for line in _filter_lines(value.filters))
            case "error_condition" if value:
                yield _row("errors", f"set the condition {value} to False")
            case "health" if value:
                yield _row("health", "report Ready, Stalled and observedGeneration for every generation")
            case "cross_namespace" if value:
                yield _row("children", "also in other namespaces, and cluster-scoped")
            case "metadata_only" if value:
                yield _row("cache", "metadata only")
            case "terminating" if value:
                yield _row("deletion", "also reconcile terminating objects")
            case "throttle_key" if value:
                yield _row("throttle", f"by {function_name(value)}")
            case "external_fields" if value is not None:
                yield _row("external", ", ".join(f"status.{name}" for name in value) or "none")
            case "min_interval" if value:
                yield _row("interval", f"at least {_time(value)} between the starts of an object's reconciles")
            case "retry":
                yield _row("retry", _retry(value))
            case "resync":
                yield _row("resync", _limit(value, "every "))
            case "timeout":
                yield _row("timeout", _limit(value))
            case _ if value != field.default:
                yield _row(field.name.replace("_selector", "s"), _option(value))


def _default_filters(controller: ControllerPlan) -> str:
    if controller.default_filters:
        return "filtered by " + (
            f"the strategy {controller.strategy}" if controller.strategy else "settings.reconcile.strategy"
        )
    alone = controller.filters.update is None and controller.filters.generic is None
    return f"default filters are off: {'every update is accepted' if alone else 'only the filters below apply'}"


def _option(value: Any) -> str:
    if isinstance(value, Handler):
        return _handler(value)
    return ", ".join(map(str, value)) if isinstance(value, tuple) else str(value)


def _filter_lines(filters: Filters) -> Iterator[str]:
    return (_row("filter", f"{kind}: {text}") for kind, text in _filters_dict(filters).items())


def _finalizer_lines(finalizers: tuple[Finalizer, ...]) -> Iterator[str]:
    for number, finalizer in enumerate(finalizers, 1):
        when = f" when {finalizer.when}" if finalizer.when is not None else ""
        yield f"{number}. {finalizer.name}: {_handler(finalizer.handler)}{when}"


def _webhook_lines(plan: Parts) -> Iterator[str]:
    for webhook in plan.webhooks:
        yield f"{'mutating' if webhook.kind == 'mutate' else 'validating'} webhook {webhook.name}"
        yield from _indented(_admission_lines(webhook))
        yield ""
    for conversion in plan.conversions:
        yield f"conversion webhook {conversion.name}"
        yield from _indented(f"{one.source} to {one.target}: {_handler(one.handler)}" for one in conversion.converters)
        yield ""


def _admission_lines(webhook: AdmissionWebhook) -> Iterator[str]:
    yield _row("handler", _handler(webhook.handler))
    subresource = f", subresource {webhook.subresource}" if webhook.subresource else ""
    yield _row("requests", f"{', '.join(webhook.operations)} of {webhook.resource}{subresource}")
    if webhook.label_selector is not None:
        yield _row("labels", str(webhook.label_selector) or "all")
    if webhook.namespace_selector or webhook.all_namespaces:
        among = "all in the cluster" if webhook.all_namespaces else "those of the installation"
        yield _row(
            "namespaces", f"{webhook.namespace_selector}, among {among}" if webhook.namespace_selector else among
        )
    yield from (_row("match", one) for one in webhook.match)
    if webhook.when is not None:
        yield _row("when", str(webhook.when))
    outcome = "is allowed" if webhook.on_failure == "ignore" else "fails"
    yield _row("failure", f"the write {outcome} after an error or {_time(webhook.timeout)}")


def _kopf_lines(plan: Parts) -> list[str]:
    rows = (
        _row(one.kind, f"{one.name} ({short_path(one.file)}:{one.line}){f' for {one.target}' if one.target else ''}")
        for one in plan.kopf_handlers
    )
    return ["hosted kopf handlers", *_indented(rows), ""] if plan.kopf_handlers else []


def _activity_lines(plan: Parts) -> list[str]:
    named = [
        *(("startup", handler) for handler in plan.startup),
        *(("shutdown", handler) for handler in plan.shutdown),
        *(("login", handler) for handler in plan.logins),
        *((f"probe {name}", handler) for name, handler in plan.probes),
        *(("task", handler) for handler in plan.tasks),
    ]
    lines = [f"{what}: {_handler(handler)}" for what, handler in named]
    lines += [f"rbac: {permission}" for permission in plan.permissions]
    return [*lines, ""] if lines else []


def _definition_lines(plan: Parts) -> list[str]:
    """Return the lines of `opkit check` that list the generated CRDs and the warnings about them."""
    names = [
        f"CRD {body['metadata']['name']}: {', '.join(one['name'] for one in body['spec']['versions'])}"
        for body in plan.definitions
    ]
    lines = [*names, *(f"note: {note}" for note in plan.notes)]
    return [*lines, ""] if lines else []


def _summary(plan: Parts) -> str:
    controllers = sum(len(resource.controllers) for resource in plan.resources)
    finalizers = sum(len(resource.finalizers) for resource in plan.resources)
    each, shared = len(watches(plan)), len(watches(plan, WatchStrategy.SHARED))
    counts = [
        _count(len(plan.resources), "resource"),
        _count(controllers, "controller"),
        _count(finalizers, "finalizer"),
        f"{_count(each, 'watch', 'watches')} (cluster-wide or in each namespace)",
    ]
    own = ", ".join(counts) + (f"; {shared} if watches are shared" if shared != each else "")
    if plan.has_dynamic_kinds or plan.has_wildcards:
        own += ', and one for each kind that "*" stands for'
    webhooks = len(plan.webhooks) + len(plan.conversions)
    others = {"webhook": webhooks, "kopf handler": len(plan.kopf_handlers), "task": len(plan.tasks)}
    found = [_count(number, what) for what, number in others.items() if number]
    return "; ".join([own, *found] if plan.resources or not found else found)


def watches(plan: Parts, strategy: WatchStrategy = WatchStrategy.PER_CONTROLLER) -> list[tuple[str, WatchOptions]]:
    """Return the resource and options of each watch that is needed per namespace."""
    found: dict[tuple[str, WatchOptions], None] = {}
    for resource in plan.resources:
        shared = strategy is WatchStrategy.SHARED and len(resource.controllers) > 1
        has_finalizers = bool(resource.finalizers) or any(one.cross_namespace for one in resource.controllers)
        keeps_finalizers = has_finalizers and can_be_unselected(resource.controllers)
        kind_key = (resource.resource.group or "", resource.resource.name)
        for controller in resource.controllers:
            watch = kept_watch(controller, kind_key) if keeps_finalizers else controller.watch(is_shared=shared)
            found[str(resource.resource), watch] = None
            found.update({(str(one.resource), one.watch): None for one in controller.owned})
        found.update({(str(one.resource), one.watch): None for one in resource.relations})
        if resource.selects_namespaces:
            found[str(NAMESPACES.resource), NAMESPACES.watch] = None
    return list(found)


def as_dict(plan: Parts) -> dict[str, Any]:
    """Return the plan as JSON-compatible data. A controller option is null if its value comes from the settings."""
    return {
        "resources": [
            {
                "resource": str(resource.resource),
                "controllers": [_controller_dict(one) for one in resource.controllers],
                "finalizers": [_finalizer_dict(one) for one in resource.finalizers],
                "secondaries": [_secondary_dict(one) for one in resource.secondaries],
                "references": [_reference_dict(one) for one in _references(resource)],
                "polls": [_poll_dict(one) for one in resource.polls],
            }
            for resource in plan.resources
        ],
        "startup": [_handler_dict(one) for one in plan.startup],
        "shutdown": [_handler_dict(one) for one in plan.shutdown],
        "logins": [_handler_dict(one) for one in plan.logins],
        "probes": [{"id": name, **_handler_dict(one)} for name, one in plan.probes],
        "tasks": [_handler_dict(one) for one in plan.tasks],
        "permissions": [msgspec.structs.asdict(one) for one in plan.permissions],
        "definitions": [body["metadata"]["name"] for body in plan.definitions],
        "notes": list(plan.notes),
        "watches": [{"resource": resource, **options._asdict()} for resource, options in watches(plan)],
        "kopf_handlers": [
            {
                "kind": one.kind,
                "id": one.name,
                "resource": one.target or None,
                "file": short_path(one.file),
                "line": one.line,
            }
            for one in plan.kopf_handlers
        ],
        "webhooks": [
            {name: _plain(value) for name, value in msgspec.structs.asdict(one).items()} for one in plan.webhooks
        ],
        "conversions": [
            {"crd": conversion.name, "from": one.source, "to": one.target, **_handler_dict(one.handler)}
            for conversion in plan.conversions
            for one in conversion.converters
        ],
    }


def _controller_dict(controller: ControllerPlan) -> dict[str, Any]:
    options = {}
    for field in msgspec.structs.fields(controller):
        value = getattr(controller, field.name)
        if field.default is FROM_SETTINGS:
            # Null means that the settings apply, so a disabled option is written as a string.
            value = None if value is FROM_SETTINGS else value or "off"
        options[field.name] = _plain(value)
    del options["resource"], options["owned"]  # the enclosing objects have the resource and the watches
    wildcard = ("*",) if options.pop("owned_any") else ()
    return {**options, "owns": _plain((*controller.owns, *wildcard))}


def _plain(value: Any) -> Any:
    """Convert a field of a plan to JSON-compatible data."""
    if isinstance(value, Handler):
        return _handler_dict(value)
    if isinstance(value, Filters):
        return _filters_dict(value)
    if isinstance(value, Retry):
        return dataclasses.asdict(value)
    if isinstance(value, tuple):
        return [str(one) for one in value]
    if callable(value) and not isinstance(value, Filter):
        return function_name(value)
    # Convert enum members to plain strings too.
    return value if value is None or isinstance(value, (bool, int, float)) else str(value)


def _filters_dict(filters: Filters) -> dict[str, str]:
    kinds = ((kind, getattr(filters, kind)) for kind in ("generic", "add", "update", "delete"))
    return {kind: str(found) for kind, found in kinds if found is not None}


def _finalizer_dict(finalizer: Finalizer) -> dict[str, Any]:
    when = str(finalizer.when) if finalizer.when is not None else None
    return {
        "name": finalizer.name,
        "when": when,
        "order": finalizer.order,
        **_handler_dict(finalizer.handler),
    }


def _secondary_dict(secondary: Secondary) -> dict[str, Any]:
    return {
        "resource": str(secondary.resource),
        "mapper": _handler_dict(secondary.mapper),
        "filters": _filters_dict(secondary.filters),
    }


def _reference_dict(reference: Reference) -> dict[str, Any]:
    return {
        "resource": str(reference.resource),
        "function": _handler_dict(reference.function),
        "through": str(reference.of) if reference.via else None,
        "protect": reference.protect,
        "namespace_selectors": reference.namespace_selectors,
        "cross_namespace": reference.cross_namespace,
        "filters": _filters_dict(reference.filters),
    }


def _poll_dict(poll: Poll) -> dict[str, Any]:
    return {"interval": poll.interval, "each": poll.each, **_handler_dict(poll.handler)}


def _handler_dict(handler: Handler) -> dict[str, Any]:
    return {
        "handler": handler.name,
        "file": short_path(handler.file),
        "line": handler.line,
        "async": handler.is_async,
        "object": handler.object_argument,
    }


def _handler(handler: Handler) -> str:
    is_object = handler.object_argument is not None and handler.object_argument not in handler.arguments
    receives = f", {handler.object_argument} is the object" if is_object else ""
    return f"{handler.name} ({short_path(handler.file)}:{handler.line}){receives}"


def _row(what: str, value: str) -> str:
    return f"{what:<10} {value}"


def _retry(retry: Retry | None) -> str:
    if retry is None:
        return _FROM_SETTINGS
    end = f", {_count(retry.attempts, 'attempt')} at most" if retry.attempts is not None else ""
    delays = f"{_time(retry.initial)}, then times {retry.factor:g} up to {_time(retry.maximum)}"
    return f"after {delays}{end}"


def _limit(seconds: float | FromSettings | None, prefix: str = "") -> str:
    if isinstance(seconds, FromSettings):
        return _FROM_SETTINGS
    return prefix + _time(seconds) if seconds is not None else "off"


def _time(seconds: float) -> str:
    return f"{seconds:g} s"


def _count(number: int, what: str, several: str | None = None) -> str:
    return f"{number} {what if number == 1 else several or what + 's'}"


def _indented(lines: Iterator[str]) -> Iterator[str]:
    return (f"  {line}" for line in lines)
