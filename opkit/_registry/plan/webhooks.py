"""Compile `@opkit.validate` and `@opkit.mutate` into admission webhooks, and `@opkit.convert` into one for each CRD."""

import copy
import functools
import itertools
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.names import DNS_LABEL, DOMAIN, bounded
from opkit._core.api.resource import ResourceSelector
from opkit._core.api.selector import LabelSelector
from opkit._core.reconcile.results import seconds
from opkit._crd.objects import resource_args_of, selector_of
from opkit._registry.declarations.declarations import (
    AdmissionDeclaration,
    ConvertDeclaration,
    MutateDeclaration,
    Problems,
)
from opkit._registry.declarations.signature import HandlerRole
from opkit._registry.plan import options, resources
from opkit._registry.plan.functions import compile_handler, compile_when
from opkit._registry.plan.parts import AdmissionWebhook, ConversionWebhook, Converter, Handler, ResourcePlan
from opkit._registry.plan.resource_names import group_of, parameter_names, plain

_NAME = bounded(DOMAIN, 253)
_OPERATIONS = ("create", "update", "delete")

# The API server admits requests to these as CONNECT operations.
_CONNECT = ("attach", "exec", "portforward", "proxy")

# The subresources whose requests contain the whole object. Others contain a Scale, an Eviction or a Binding.
_WHOLE_OBJECT = (None, "status")

# The API server's limits.
_MAX_TIMEOUT = 30
_MAX_CONDITIONS = 64


_CONVERT_EXAMPLE = '@opkit.convert("webapps.example.com", from_="v1alpha1", to="v1")'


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
        typed = tuple(copy.replace(one, is_none_if_invalid=False) for one in handler.typed)
        return copy.replace(webhook, handler=copy.replace(handler, typed=typed))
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


def compile_conversions(
    declarations: Iterable[ConvertDeclaration],
    definitions: Sequence[Raw],
    resources: Sequence[ResourcePlan],
    problems: Problems,
) -> tuple[ConversionWebhook, ...]:
    """Compile conversion functions, and check that they connect all versions of the generated CRDs `definitions`."""
    found: dict[tuple[str, str], dict[tuple[str, str], Converter]] = {}
    last: dict[tuple[str, str], ConvertDeclaration] = {}
    for declaration in declarations:
        if (named := problems.attempt(declaration.place, _conversion_names, declaration)) is None:
            continue
        group, plural, source, target = named
        words = (declaration.from_,) if isinstance(declaration.from_, type) else (group, source, plural)
        handler = compile_handler(copy.replace(declaration, resource=words), HandlerRole.CONVERT, problems)
        converters, last[group, plural] = found.setdefault((group, plural), {}), declaration
        if (other := converters.get((source, target))) is not None:
            problems.add(
                declaration.place, f"{other.handler.name}() already converts {plural} from {source} to {target}"
            )
        converters[source, target] = Converter(source, target, handler)
    webhooks = [
        ConversionWebhook(*key, tuple(converters.values()), _has_health(*key, definitions, resources))
        for key, converters in found.items()
    ]
    declared = {
        one["metadata"]["name"]: [version["name"] for version in one["spec"]["versions"]] for one in definitions
    }
    for webhook in webhooks:
        problems.attempt(last[webhook.group, webhook.plural].place, _check_routes, webhook, declared)
    return tuple(webhooks)


def missing_conversions(definitions: Sequence[Raw], webhooks: Iterable[ConversionWebhook]) -> Iterator[str]:
    """Yield a note for each served version whose spec fields are dropped, because nothing converts them."""
    converted = {one.name for one in webhooks}
    for crd in (one for one in definitions if one["metadata"]["name"] not in converted):
        versions = crd["spec"]["versions"]
        for stored, served in itertools.product((one for one in versions if one["storage"]), versions):
            kept = _spec(stored)
            lost = [name for name in _spec(served).get("properties", ()) if name not in kept.get("properties", ())]
            if lost and served["served"] and not kept.get("x-kubernetes-preserve-unknown-fields"):
                yield (
                    f"{crd['metadata']['name']}: writes in {served['name']} lose spec.{', spec.'.join(lost)}, which "
                    f"the storage version {stored['name']} lacks; add functions with @opkit.convert"
                )


def _spec(version: Raw) -> Raw:
    found: Raw = version["schema"]["openAPIV3Schema"].get("properties", {}).get("spec", {})
    return found


def _has_health(group: str, plural: str, definitions: Sequence[Raw], resources: Sequence[ResourcePlan]) -> bool:
    """Return whether a kind has a controller with `health=True`. Without a generated CRD, its singular is guessed."""
    spellings = {plural}
    for names in (crd["spec"]["names"] for crd in definitions if crd["metadata"]["name"] == f"{plural}.{group}"):
        spellings |= {names["kind"], names["singular"], *names.get("shortNames", ())}
    return any(
        plan.resource.group in (None, group) and not parameter_names(plan.resource).isdisjoint(map(plain, spellings))
        for plan in resources
        if any(controller.health for controller in plan.controllers)
    )


def _conversion_names(declaration: ConvertDeclaration) -> tuple[str, str, str, str]:
    """Return the group, the plural and the two versions of a conversion function."""
    words, ends = declaration.resource, (declaration.from_, declaration.to)
    classes = [one for one in (*words, *ends) if isinstance(one, type) and resource_args_of(one)]
    names = {(str(one.group), one.name) for one in (selector_of((cls,)) for cls in classes)}
    if words and not (len(words) == 1 and isinstance(words[0], type)):
        names.add(_crd_name(words))
    if len(names) > 1:
        shown = " and ".join(f"{plural}.{group}" for group, plural in names)
        raise ValueError(f"a conversion stays within one resource, but this names {shown}")
    if not names or None in ends:
        raise TypeError(f"@opkit.convert needs the group, the plural and both versions, as in {_CONVERT_EXAMPLE}")
    source, target = _version(ends[0], "from_"), _version(ends[1], "to")
    if source == target:
        raise ValueError(f"from_ and to are both {source}; name two different versions")
    return (*names.pop(), source, target)


def _crd_name(words: tuple[Any, ...]) -> tuple[str, str]:
    """Parse `(group, plural)` or `("plural.group",)`."""
    parts = words[0].partition(".")[::-2] if len(words) == 1 and isinstance(words[0], str) else words
    if len(parts) == 2 and all(isinstance(one, str) for one in parts):
        group, plural = parts
        if "." in group and re.fullmatch(DOMAIN, group) and re.fullmatch(DNS_LABEL, plural):
            return group, plural
    raise TypeError(f"@opkit.convert needs the group and the plural of a custom resource, as in {_CONVERT_EXAMPLE}")


def _version(value: Any, what: str) -> str:
    if isinstance(value, type):
        return str(selector_of((value,)).version)
    if not isinstance(value, str) or not re.fullmatch(DNS_LABEL, value):
        raise TypeError(f'{what} must be a version such as "v1", or an opkit.Object subclass, not {value!r}')
    return value


def _check_routes(webhook: ConversionWebhook, declared: Mapping[str, list[str]]) -> None:
    """Raise `ValueError` unless every version can be converted to every other one."""
    versions = declared.get(webhook.name, webhook.versions)
    for source, target in itertools.permutations(versions, 2):
        if webhook.route(source, target) is None:
            raise ValueError(
                f"nothing converts {webhook.name} from {source} to {target}, so the API server could not serve it; "
                f'add a function with @opkit.convert(..., from_="{source}", to="{target}")'
            )
