"""Generate CRDs from the classes decorated with `@opkit.resource`. Problems are reported at the line of the class."""

import copy
import dataclasses
import importlib.util
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec

from opkit._core.api.resource import ResourceSelector
from opkit._core.api.watch import Watch
from opkit._crd import placeholders
from opkit._crd.objects import Object
from opkit._crd.schemas import sizes
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES, is_builtin
from opkit._registry.declarations.declarations import ClassDeclaration, Declaration, Problems
from opkit._registry.plan import options
from opkit._registry.plan.parts import ResourcePlan
lazy from opkit._crd import builder
lazy from opkit._crd.builder import CrdNames
lazy from opkit._crd.columns import Column, Scale
lazy from opkit._crd.schemas import health

# The options that only a generated CRD can honor, with their defaults.
_CRD_OPTIONS = {"columns": False, "deprecated": False, "selectable": False, "served": True}

MODELS_MISSING = "typed resources need pydantic: run `pip install pydantic`, or install opkit with the extra `models`"


class GeneratedCrds(msgspec.Struct, frozen=True):
    """Store the CRD manifests in declaration order, and warnings about model features that a CRD can't express."""

    bodies: tuple[dict[str, Any], ...] = ()
    notes: tuple[str, ...] = ()
    placeholders: tuple[dict[str, Any], ...] = ()
    """The permissive CRDs of the custom kinds with `crd=False`."""


class _Draft(msgspec.Struct, frozen=True):
    """Store one CRD before its size is reduced, with its warnings and the descriptions that may be shortened."""

    body: dict[str, Any]
    notes: list[str]
    library_descriptions: set[str]


def has_models() -> bool:
    return importlib.util.find_spec("pydantic") is not None


def declared_classes(declarations: Iterable[Declaration]) -> list[ClassDeclaration]:
    """Return the `@opkit.resource` classes that these decorator calls define or refer to."""
    found: dict[int, ClassDeclaration] = {}
    for declaration in declarations:
        if isinstance(declaration, ClassDeclaration):
            found[id(declaration.function)] = declaration
            continue
        for cls in named_classes([declaration], ("of", "owns", "from_", "to")):
            of_class = getattr(cls, "__opkit_declaration__", None)
            if of_class is not None and of_class.function is cls:
                found.setdefault(id(cls), of_class)
    return list(found.values())


def named_classes(declarations: Iterable[Declaration], option_names: Sequence[str]) -> Iterator[type]:
    """Yield the classes that name resources in decorator calls, as positional arguments or in these options."""
    for declaration in declarations:
        named = [getattr(declaration, "resource", ()), *map(declaration.options.get, option_names)]
        yield from (word for word in _flattened(named) if isinstance(word, type))


def _flattened(words: Any) -> Iterator[Any]:
    """Yield the strings and classes in nested decorator arguments that name resources."""
    if isinstance(words, Watch):
        yield from words.resource
    elif isinstance(words, (tuple, list)):
        for one in words:
            yield from _flattened(one)
    else:
        yield words


def compile_definitions(
    declarations: Sequence[ClassDeclaration],
    resources: Sequence[ResourcePlan],
    problems: Problems,
    *,
    has_value_checks: bool = True,
) -> GeneratedCrds:
    """
    Generate the CRDs of the classes decorated with `@opkit.resource`, and placeholders for those with `crd=False`.

    A CRD gets the health fields if one of its controllers in `resources` has `health=True`.

    Without `has_value_checks`, the fields of `kubernetes` models accept any value of their JSON type.
    """
    if not declarations:
        return GeneratedCrds()
    if not has_models():
        problems.add(declarations[0].place, MODELS_MISSING)
        return GeneratedCrds()
    found: dict[tuple[str, str], list[ClassDeclaration]] = {}
    for declaration in declarations:
        if (named := problems.attempt(declaration.place, _named, declaration)) is not None:
            found.setdefault((named.group or "", named.name), []).append(declaration)
    kinds: dict[tuple[str, str], str] = {}
    for (group, plural), (first, *_) in found.items():
        kind = str(_common_option(first, "kind"))
        if (other := kinds.setdefault((group, kind), plural)) != plural:
            problems.add(first.place, f"{other} in {group} already use the kind {kind}: choose another one with kind=")
    with_health = [plan.resource for plan in resources if any(controller.health for controller in plan.controllers)]
    made = []
    permissive = []
    for (group, plural), classes in found.items():
        _check_crd_option(plural, classes, problems)
        if all(declaration.crd is not False for declaration in classes):
            made.append(_compile_crd(group, plural, classes, with_health, problems, has_value_checks=has_value_checks))
            continue
        placeholder = _compile_placeholder(group, plural, classes, problems)
        if not is_builtin(group, plural):
            permissive.append(placeholder)
    notes = tuple(dict.fromkeys(note for one in made for note in one.notes))
    bodies = sizes.fitted([(draft.body, draft.library_descriptions) for draft in made])
    return GeneratedCrds(tuple(bodies), notes, tuple(permissive))


def _check_crd_option(plural: str, classes: Sequence[ClassDeclaration], problems: Problems) -> None:
    """Report an invalid `crd=`, and classes of one resource that disagree about it."""
    foreign = next((declaration for declaration in classes if declaration.crd is False), None)
    for declaration in classes:
        if declaration.crd is not None:
            problems.attempt(declaration.place, options.flag, declaration.crd, "crd")
        if foreign is not None and declaration.crd is not False:
            problems.add(
                declaration.place,
                f"a class of {plural} has crd=False ({foreign.place}), but one CRD defines all versions: give all "
                "its classes the same crd=",
            )


def _compile_placeholder(
    group: str, plural: str, classes: Sequence[ClassDeclaration], problems: Problems
) -> dict[str, Any]:
    """Check the classes of a kind with `crd=False`, and return a permissive CRD with their names and versions."""
    stored = next((declaration for declaration in classes if declaration.storage), classes[0])
    versions = {}
    for declaration in (stored, *classes):
        _check_common_options(plural, declaration, classes[0], ("kind", "namespaced"), problems)
        for problem in builder.reading_problems(declaration.function):
            problems.add(declaration.place, problem)
        for option, default in _CRD_OPTIONS.items():
            if declaration.crd is False and bool(declaration.options[option]) != default:
                problems.add(declaration.place, f"{option}= only changes a generated CRD: remove it, or crd=False")
        version = _version(declaration, problems)
        if version.name not in versions:
            versions[version.name] = placeholders.permissive_version(version.name, storage=declaration is stored)
        if version.scale is not None:
            versions[version.name]["subresources"]["scale"] = version.scale.as_dict()
    crd = builder.body(_names(group, plural, classes[0], problems), [])
    crd["spec"]["versions"] = list(versions.values())
    return placeholders.as_placeholder(crd)


def _names(group: str, plural: str, declaration: ClassDeclaration, problems: Problems) -> CrdNames:
    return CrdNames(
        group=group,
        plural=plural,
        kind=str(_common_option(declaration, "kind")),
        singular=str(_common_option(declaration, "singular")),
        short_names=_list_option(declaration, "short_names", str, problems),
        categories=_list_option(declaration, "categories", str, problems),
        namespaced=problems.attempt(declaration.place, options.flag, declaration.namespaced, "namespaced") is not False,
    )


def check_health_kind(resource: ResourceSelector, definitions: Sequence[dict[str, Any]]) -> None:
    """Raise `TypeError` if the resource of a controller with `health=True` is built into Kubernetes."""
    for spec in (body["spec"] for body in definitions):
        names = spec["names"]
        if selects(resource, spec["group"], names["plural"], names["kind"], *names.get("shortNames", ())):
            return
    for builtin in BUILTIN_RESOURCES:
        is_certain = builtin.is_well_known or resource.group is not None
        if is_certain and selects(resource, builtin.group, builtin.plural, builtin.kind, *builtin.short_names):
            raise TypeError(
                f"health=True needs a custom resource, but Kubernetes defines the status of {builtin.plural}; "
                "remove health=True, or name the API group of your own kind"
            )


def selects(resource: ResourceSelector, group: str, *names: str) -> bool:
    """Return whether a selector names any version of the kind with this group and these names."""
    return resource.group in (None, group) and (resource.is_wildcard or resource.name.lower() in map(str.lower, names))


def _named(declaration: ClassDeclaration) -> ResourceSelector:
    """Return the fully qualified resource of a class. Raises `TypeError`."""
    cls = declaration.function
    if not isinstance(cls, type) or not issubclass(cls, Object):
        name = getattr(cls, "__name__", repr(cls))
        raise TypeError(f"@opkit.resource must decorate a subclass of opkit.Object, as in `class {name}(opkit.Object)`")
    named = ResourceSelector.parse(*declaration.resource)
    is_core = not named.group and is_builtin("", named.name)
    if is_core and declaration.crd is False and named.version is not None:
        return named
    if not named.group or named.version is None or named.name != named.name.lower():
        core = f'; for the built-in kind, pass "v1", "{named.name}", crd=False' if is_core else ""
        raise TypeError(
            f"{cls.__name__} needs the group, the version and the plural of its resource, as in"
            f' "{cls.__name__.lower()}s.v1.example.com"{core}'
        )
    return named


def _compile_crd(
    group: str,
    plural: str,
    classes: Sequence[ClassDeclaration],
    with_health: Sequence[ResourceSelector],
    problems: Problems,
    *,
    has_value_checks: bool,
) -> _Draft:
    _check_versions(plural, classes, problems)
    names = _names(group, plural, classes[0], problems)
    spellings = (plural, names.kind, names.singular, *names.short_names)
    has_health = any(selects(resource, group, *spellings) for resource in with_health)
    versions = []
    notes = []
    library_descriptions: set[str] = set()
    for one in classes:
        outline = builder.outline(one.function, has_value_checks=has_value_checks)
        for problem in outline.problems:
            problems.add(one.place, problem)
        notes += outline.notes
        library_descriptions |= outline.library_descriptions
        version = _version(one, problems)
        if has_health:
            if (status := one.function.__opkit_parts__.get("status")) is not None:
                status.has_health = True
            for problem in health.schema_problems(outline.schema):
                problems.add(one.place, f"{one.function.__name__} can't be used with health=True: {problem}")
            outline.schema = health.with_health(outline.schema)
            version = copy.replace(version, columns=health.with_health_columns(version.columns))
        lost = [path for path in _paths(version) if builder.names_missing_field(outline.schema, path)]
        notes += [
            f"{one.function.__name__}: the JSONPath {path} shows nothing, since there is no such field" for path in lost
        ]
        versions.append((version, outline.schema))
    return _Draft(builder.body(names, versions), notes, library_descriptions)


def _paths(version: builder.CrdVersion) -> Iterator[str]:
    """Yield the field paths used by a version's columns, selectable fields and scale subresource."""
    yield from (column.path for column in version.columns)
    yield from version.selectable
    if version.scale is not None:
        yield from (path for path in dataclasses.astuple(version.scale) if path is not None)


def _version(one: ClassDeclaration, problems: Problems) -> builder.CrdVersion:
    def flag(what: str) -> bool:
        return problems.attempt(one.place, options.flag, one.options[what], what) is not False

    if one.scale is not None and not isinstance(one.scale, Scale):
        problems.add(one.place, f"scale must be an opkit.scale(...), not {one.scale!r}")
    return builder.CrdVersion(
        cls=one.function,
        name=str(ResourceSelector.parse(*one.resource).version),
        served=flag("served"),
        storage=flag("storage"),
        deprecated=one.deprecated,
        columns=_list_option(one, "columns", Column, problems),
        scale=one.scale if isinstance(one.scale, Scale) else None,
        selectable=_list_option(one, "selectable", str, problems),
    )


def _list_option(one: ClassDeclaration, option: str, type_: type, problems: Problems) -> tuple[Any, ...]:
    value = one.options[option]
    given = tuple(value) if isinstance(value, Iterable) and not isinstance(value, str) else (value,)
    wrong = [item for item in given if not isinstance(item, type_)]
    if wrong or isinstance(value, str):
        form = "strings" if type_ is str else f"opkit.{type_.__name__.lower()}(...)"
        problems.add(one.place, f"{option} must be a list of {form}, not {value!r}")
        return ()
    return given


def _check_versions(plural: str, classes: Sequence[ClassDeclaration], problems: Problems) -> None:
    """Report conflicts between the versions of a resource."""
    first, seen = classes[0], dict[str, ClassDeclaration]()
    for one in classes:
        version = str(ResourceSelector.parse(*one.resource).version)
        if (other := seen.setdefault(version, one)) is not one:
            problems.add(
                one.place, f"{plural} {version} is already declared by {other.function.__name__} ({other.place})"
            )
        shared = ("kind", "singular", "namespaced", "short_names", "categories")
        _check_common_options(plural, one, first, shared, problems)
    if len([one for one in classes if one.storage]) != 1:
        problems.add(
            classes[-1].place,
            f"exactly one version of {plural} must be the storage version: set storage=False for all others",
        )


def _check_common_options(
    plural: str, declaration: ClassDeclaration, first: ClassDeclaration, names: Iterable[str], problems: Problems
) -> None:
    for name in names:
        if _common_option(declaration, name) != _common_option(first, name):
            problems.add(declaration.place, f"versions of {plural} differ in {name}: set {name}= as at {first.place}")


def _common_option(one: ClassDeclaration, option: str) -> Any:
    """Return a class's value, or the default, for a CRD option that must be the same in all API versions."""
    kind = one.kind or one.function.__name__
    match option:
        case "kind":
            return kind
        case "singular":
            return one.singular or kind.lower()
        case "namespaced":
            return one.namespaced
    value = one.options[option]
    return list(value) if isinstance(value, Iterable) else value
