"""Compile the functions decorated with `@opkit.validate` and `@opkit.mutate` into admission webhooks."""

import dataclasses
import functools
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.names import DNS_LABEL, DOMAIN, bounded
from opkit._core.api.resource import ResourceSelector
from opkit._core.api.selector import LabelSelector
from opkit._core.reconcile.results import seconds
from opkit._registry.declarations.declarations import AdmissionDeclaration, MutateDeclaration
from opkit._registry.declarations.signature import HandlerRole
from opkit._registry.plan import options, resources
from opkit._registry.plan.functions import compile_handler, compile_when
from opkit._registry.plan.parts import AdmissionWebhook, Handler
from opkit._registry.plan.problems import Problems
from opkit._registry.plan.resource_names import group_of

_NAME = bounded(DOMAIN, 253)
_OPERATIONS = ("create", "update", "delete")

# The API server admits requests to these as CONNECT operations.
_CONNECT = ("attach", "exec", "portforward", "proxy")

# The subresources whose requests contain the whole object. Others contain a Scale, an Eviction or a Binding.
_WHOLE_OBJECT = (None, "status")

# The API server's limits.
_MAX_TIMEOUT = 30
_MAX_CONDITIONS = 64


def compile_webhooks(
    declarations: Iterable[tuple[AdmissionDeclaration, ResourceSelector]],
    known: Sequence[ResourceSelector],
    definitions: Sequence[Raw],
    problems: Problems,
) -> tuple[AdmissionWebhook, ...]:
    """Compile admission handlers with their resources. `known` are resources that may complete a partial name."""
    found: dict[str, AdmissionWebhook] = {}
    for declaration, resource in declarations:
        if len(same := resources.matching(resource, known)) == 1:
            resource = resources.joined(resource, same[0])
        webhook = _compile(declaration, resource, problems)
        problems.attempt(declaration.place, _check_served, resource, definitions)
        if found.setdefault(webhook.path, webhook) is not webhook:
            problems.add(declaration.place, f"there already is a webhook {webhook.name}; name this one with name=")
    return tuple(found.values())


def _compile(declaration: AdmissionDeclaration, resource: ResourceSelector, problems: Problems) -> AdmissionWebhook:
    is_mutating, place = isinstance(declaration, MutateDeclaration), declaration.place
    checked = {
        name: value
        for name, check in _OPTIONS.items()
        if name in declaration.options
        and (value := problems.attempt(place, check, declaration.options[name])) is not None
    }
    handler = compile_handler(declaration, HandlerRole.MUTATE if is_mutating else HandlerRole.VALIDATE, problems)
    webhook = AdmissionWebhook(
        kind="mutate" if is_mutating else "validate",
        name=problems.attempt(place, _name, declaration.name, handler, resource) or handler.name,
        resource=resource,
        handler=handler,
        when=compile_when(declaration, problems),
        **checked,
    )
    problems.attempt(place, _check_combination, webhook)
    if webhook.subresource == "status":  # unlike elsewhere, an invalid status is what the webhook is there to reject
        typed = tuple(dataclasses.replace(one, is_none_if_invalid=False) for one in handler.typed)
        return dataclasses.replace(webhook, handler=dataclasses.replace(handler, typed=typed))
    return webhook


def _check_served(resource: ResourceSelector, definitions: Sequence[Raw]) -> None:
    """Raise `ValueError` for a version that the resource's generated CRD doesn't serve."""
    for crd in definitions:
        name, served = crd["metadata"]["name"], [one["name"] for one in crd["spec"]["versions"] if one["served"]]
        if name == f"{resource.name}.{resource.group}" and resource.version not in (None, *served):
            raise ValueError(
                f"{name} is not served as {resource.version}, so the webhook would never be called; "
                f"use {' or '.join(sorted(served))}"
            )


def _check_combination(webhook: AdmissionWebhook) -> None:
    handler = webhook.handler
    if webhook.kind == "mutate" and "delete" in webhook.operations:
        raise ValueError('a deletion has no object to change: use @opkit.validate for the operation "delete"')
    has_class = any(argument.cls is not None or argument.is_kubernetes_object for argument in handler.typed)
    if webhook.subresource not in _WHOLE_OBJECT and has_class:
        raise TypeError(
            f"{handler.name}() can't take the resource's types, because a request to {webhook.subresource} contains "
            "another kind; remove the annotations"
        )
    if "delete" in webhook.operations:
        for one in handler.typed:
            if not one.takes_none and one.part != "status" and not one.is_kubernetes_object:
                raise TypeError(
                    f"{handler.name}() has the parameter {one.parameter!r}: annotate it with `| None`, because an "
                    "object that fails validation must remain deletable"
                )


def _name(given: Any, handler: Handler, resource: ResourceSelector) -> str:
    if given is None:
        group = resource.group if resource.group is not None else group_of(resource.name)
        label = re.sub("[^a-z0-9]+", "-", handler.name.lower()).strip("-")
        given = f"{label}.{resource.name.lower()}.{'opkit' if group is None else group or 'core'}"
    if not isinstance(given, str) or not _NAME.fullmatch(given) or given.count(".") < 2:
        raise ValueError(
            f"{given!r} is not a valid webhook name: use a lowercase DNS name with at least two dots, as in "
            'name="check-image.example.com"'
        )
    return given


def _operations(value: Any) -> tuple[str, ...]:
    given = [value] if isinstance(value, str) or not isinstance(value, Iterable) else list(value)
    found = [one.lower() if isinstance(one, str) else one for one in given]
    if not found or any(one not in _OPERATIONS for one in found):
        hint = '; a patch or an apply is a "create" or an "update"' if "patch" in found or "apply" in found else ""
        raise ValueError(f'operations must be a list of "create", "update" and "delete", not {value!r}{hint}')
    return tuple(one for one in _OPERATIONS if one in found)


def _subresource(value: Any) -> str | None:
    if value is not None and not (isinstance(value, str) and re.fullmatch(DNS_LABEL, value)):
        raise ValueError(f'subresource must be the name of one subresource, as in "status", not {value!r}')
    if value in _CONNECT:
        raise ValueError(f"requests to {value} are CONNECT operations, which opkit's webhooks don't support")
    return value


def _on_failure(value: Any) -> str:
    if not isinstance(value, str) or value.lower() not in ("fail", "ignore"):
        raise ValueError(f'on_failure must be "fail" or "ignore", not {value!r}')
    return value.lower()


def _timeout(value: Any) -> int:
    found = seconds(value, "timeout")
    if found is None or not 1 <= found <= _MAX_TIMEOUT or found != int(found):
        raise ValueError(f"timeout must be a whole number of seconds from 1 to {_MAX_TIMEOUT}, not {value!r}")
    return int(found)


def _selector(value: Any, what: str) -> LabelSelector | None:
    options.selector(value, what, LabelSelector.parse)
    found = LabelSelector.parse(value) if value is not None else None
    if found is not None and any(one.op in "<>" for one in found.requirements):
        raise ValueError(f"{what}={value!r}: webhook configurations don't support < and >; use `in (...)`")
    return found


def _match(value: Any) -> tuple[str, ...]:
    found = (value,) if isinstance(value, str) or not isinstance(value, Iterable) else tuple(value)
    if not all(isinstance(one, str) and one.strip() for one in found):
        raise TypeError(f"match must be a list of CEL expressions, not {value!r}; for a Python function, use when=")
    if len(found) > _MAX_CONDITIONS:
        raise ValueError(f"match has {len(found)} expressions, but the API server allows {_MAX_CONDITIONS}; join some")
    return found


_OPTIONS: Mapping[str, Callable[[Any], Any]] = {
    "operations": _operations,
    "subresource": _subresource,
    "on_failure": _on_failure,
    "timeout": _timeout,
    "label_selector": functools.partial(_selector, what="label_selector"),
    "namespace_selector": functools.partial(_selector, what="namespace_selector"),
    "all_namespaces": functools.partial(options.flag, what="all_namespaces"),
    "match": _match,
    "dry_run_safe": functools.partial(options.flag, what="dry_run_safe"),
    "again": functools.partial(options.flag, what="again"),
}
