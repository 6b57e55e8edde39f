"""
The definitions of a plan: what typed classes make of custom resources.

Takes the classes' declarations; gives the bodies of CustomResourceDefinitions, with notes for their author. What is
wrong goes to the problems, at the line of the class.
"""

from __future__ import annotations

import dataclasses
import importlib.util
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from opkit._core.api.resource import ResourceSelector
from opkit._core.crd.objects import Object
from opkit._registry.declarations.declarations import ClassDeclaration, Declaration
from opkit._registry.plan import options
from opkit._registry.plan.problems import Problems

MODELS_MISSING = "typed resources need pydantic: run `pip install pydantic`, or install opkit with the extra `models`"


@dataclasses.dataclass(frozen=True, slots=True)
class Definitions:
    """The bodies, in the order in which their resources were first declared, and what is left out of them."""

    bodies: tuple[dict[str, Any], ...] = ()
    notes: tuple[str, ...] = ()


def has_models() -> bool:
    """Whether typed classes can be compiled here."""
    return importlib.util.find_spec("pydantic") is not None


def declared_classes(declarations: Iterable[Declaration]) -> list[ClassDeclaration]:
    """The typed classes among these declarations, and those by which others name their resources."""
    found: dict[int, ClassDeclaration] = {}
    for declaration in declarations:
        if isinstance(declaration, ClassDeclaration):
            found[id(declaration.function)] = declaration
            continue
        named = [getattr(declaration, "resource", ()), declaration.options.get("of"), declaration.options.get("owns")]
        for cls in (one for words in named for one in (words if isinstance(words, (tuple, list)) else (words,))):
            of_class = getattr(cls, "__opkit_declaration__", None) if isinstance(cls, type) else None
            if of_class is not None and of_class.function is cls:
                found.setdefault(id(cls), of_class)
    return list(found.values())


def compile_definitions(declarations: Sequence[ClassDeclaration], problems: Problems) -> Definitions:
    """Make the definitions of all typed classes."""
    if not declarations:
        return Definitions()
    if not has_models():
        problems.add(declarations[0].place, MODELS_MISSING)
        return Definitions()
    found: dict[tuple[str, str], list[ClassDeclaration]] = {}
    for declaration in declarations:
        if (named := problems.attempt(declaration.place, _named, declaration)) is not None:
            found.setdefault((str(named.group), named.name), []).append(declaration)
    kinds: dict[tuple[str, str], str] = {}
    for (group, plural), (first, *_) in found.items():
        kind = str(_shared(first, "kind"))
        if (other := kinds.setdefault((group, kind), plural)) != plural:
            problems.add(first.place, f"{other} of {group} are of the kind {kind} already: give another one by kind=")
    made = [_definition(group, plural, classes, problems) for (group, plural), classes in found.items()]
    notes = tuple(dict.fromkeys(note for one in made for note in one.notes))
    return Definitions(tuple(body for one in made for body in one.bodies), notes)


def _named(declaration: ClassDeclaration) -> ResourceSelector:
    """The resource of a class, with all its parts. Raises `TypeError`."""
    cls = declaration.function
    if not isinstance(cls, type) or not issubclass(cls, Object):
        name = getattr(cls, "__name__", repr(cls))
        raise TypeError(f"@opkit.resource stands above classes of opkit.Object, as in `class {name}(opkit.Object)`")
    named = ResourceSelector.parse(*declaration.resource)
    if not named.group or named.version is None or named.name != named.name.lower():
        raise TypeError(
            f'{cls.__name__} needs the group, the version and the plural of its resource, as in ("example.com", "v1",'
            f' "{cls.__name__.lower()}s")'
        )
    return named


def _definition(group: str, plural: str, classes: Sequence[ClassDeclaration], problems: Problems) -> Definitions:
    """The definition of one resource, with a version for each of its classes."""
    # Not before there is a class: it brings pydantic.
    from opkit._core.crd import builder

    _compare(plural, classes, problems)
    first = classes[0]
    names = builder.Names(
        group=group,
        plural=plural,
        kind=str(_shared(first, "kind")),
        singular=str(_shared(first, "singular")),
        short_names=_all(first, "short_names", str, problems),
        categories=_all(first, "categories", str, problems),
        namespaced=problems.attempt(first.place, options.flag, first.namespaced, "namespaced") is not False,
    )
    versions, notes = [], []
    for one in classes:
        outline = builder.outline(one.function)
        for problem in outline.problems:
            problems.add(one.place, problem)
        notes += outline.notes
        version = _version(one, builder.Version, problems)
        lost = [path for path in _paths(version) if builder.leads_nowhere(outline.schema, path)]
        notes += [f"{one.function.__name__}: {path} shows nothing, since there is no such field" for path in lost]
        versions.append((version, outline.schema))
    return Definitions((builder.body(names, versions),), tuple(notes))


def _paths(version: Any) -> Iterator[str]:
    """All that a version says by the paths of fields."""
    yield from (column.path for column in version.columns)
    yield from version.selectable
    if version.scale is not None:
        yield from (path for path in dataclasses.astuple(version.scale) if path is not None)


def _version(one: ClassDeclaration, make: Callable[..., Any], problems: Problems) -> Any:
    def flag(what: str) -> bool:
        return problems.attempt(one.place, options.flag, one.options[what], what) is not False

    from opkit._core.crd.columns import Column, Scale

    if one.scale is not None and not isinstance(one.scale, Scale):
        problems.add(one.place, f"scale must be an opkit.scale(...), not {one.scale!r}")
    return make(
        cls=one.function,
        name=str(ResourceSelector.parse(*one.resource).version),
        served=flag("served"),
        storage=flag("storage"),
        deprecated=one.deprecated,
        columns=_all(one, "columns", Column, problems),
        scale=one.scale if isinstance(one.scale, Scale) else None,
        selectable=_all(one, "selectable", str, problems),
    )


def _all(one: ClassDeclaration, option: str, type_: type, problems: Problems) -> tuple[Any, ...]:
    """An option that takes several of a kind."""
    value = one.options[option]
    given = tuple(value) if isinstance(value, Iterable) and not isinstance(value, str) else (value,)
    wrong = [item for item in given if not isinstance(item, type_)]
    if wrong or isinstance(value, str):
        form = "texts" if type_ is str else f"opkit.{type_.__name__.lower()}(...)"
        problems.add(one.place, f"{option} must be a list of {form}, not {value!r}")
        return ()
    return given


def _compare(plural: str, classes: Sequence[ClassDeclaration], problems: Problems) -> None:
    """Find what the versions of a resource can't have together."""
    first, seen = classes[0], dict[str, ClassDeclaration]()
    for one in classes:
        version = str(ResourceSelector.parse(*one.resource).version)
        if (other := seen.setdefault(version, one)) is not one:
            problems.add(one.place, f"{plural} {version} is {other.function.__name__} already ({other.place})")
        for option in ("kind", "singular", "namespaced", "short_names", "categories"):
            if _shared(one, option) != _shared(first, option):
                problems.add(one.place, f"versions of {plural} differ in {option}: give {option}= as at {first.place}")
    if len([one for one in classes if one.storage]) != 1:
        problems.add(
            classes[-1].place, f"exactly one version of {plural} is the stored one: set storage=False for all others"
        )


def _shared(one: ClassDeclaration, option: str) -> Any:
    """What a class says of its resource, for all versions."""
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
