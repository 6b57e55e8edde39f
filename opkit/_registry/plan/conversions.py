"""Compile the functions decorated with `@opkit.convert` into one conversion webhook per CRD."""

import dataclasses
import itertools
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.names import DNS_LABEL, DOMAIN
from opkit._crd.objects import resource_args_of, selector_of
from opkit._registry.declarations.declarations import ConvertDeclaration
from opkit._registry.declarations.signature import HandlerRole
from opkit._registry.plan.functions import compile_handler
from opkit._registry.plan.parts import ConversionWebhook, Converter, ResourcePlan
from opkit._registry.plan.problems import Problems
from opkit._registry.plan.resource_names import parameter_names, plain

_EXAMPLE = '@opkit.convert("webapps.example.com", from_="v1alpha1", to="v1")'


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
        if (named := problems.attempt(declaration.place, _named, declaration)) is None:
            continue
        group, plural, source, target = named
        words = (declaration.from_,) if isinstance(declaration.from_, type) else (group, source, plural)
        handler = compile_handler(dataclasses.replace(declaration, resource=words), HandlerRole.CONVERT, problems)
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


def _named(declaration: ConvertDeclaration) -> tuple[str, str, str, str]:
    """Return the group, the plural and the two versions of a conversion function."""
    words, ends = declaration.resource, (declaration.from_, declaration.to)
    classes = [one for one in (*words, *ends) if isinstance(one, type) and resource_args_of(one)]
    names = {(str(one.group), one.name) for one in (selector_of((cls,)) for cls in classes)}
    if words and not (len(words) == 1 and isinstance(words[0], type)):
        names.add(_crd_name(words))
    if len(names) > 1:
        raise ValueError(f"a conversion stays within one resource, but this names {' and '.join(map(_shown, names))}")
    if not names or None in ends:
        raise TypeError(f"@opkit.convert needs the group, the plural and both versions, as in {_EXAMPLE}")
    source, target = _version(ends[0], "from_"), _version(ends[1], "to")
    if source == target:
        raise ValueError(f"from_ and to are both {source}; name two different versions")
    return (*names.pop(), source, target)


def _shown(name: tuple[str, str]) -> str:
    return f"{name[1]}.{name[0]}"


def _crd_name(words: tuple[Any, ...]) -> tuple[str, str]:
    """Parse `(group, plural)` or `("plural.group",)`."""
    parts = words[0].partition(".")[::-2] if len(words) == 1 and isinstance(words[0], str) else words
    if len(parts) == 2 and all(isinstance(one, str) for one in parts):
        group, plural = parts
        if "." in group and re.fullmatch(DOMAIN, group) and re.fullmatch(DNS_LABEL, plural):
            return group, plural
    raise TypeError(f"@opkit.convert needs the group and the plural of a custom resource, as in {_EXAMPLE}")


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
