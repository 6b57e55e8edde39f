"""List the packages of a uv.lock or poetry.lock, to find out what an image build needs. uv and Poetry install them."""

import contextlib
import dataclasses
import importlib.metadata
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any

lazy from packaging.requirements import Requirement

from opkit._generate.image.requirements import POETRY_LOCK, PROJECT, UV_LOCK, name_in, read_toml, table_at
from opkit._generate.image.wheel import DISTRIBUTION


@dataclasses.dataclass(frozen=True, slots=True)
class LockedPackage:
    """Describe one package of a lock file."""

    name: str
    version: str
    kind: str
    """The tool's name for the kind of source, such as `git` or `directory`."""
    location: str
    """The source's path or URL. Poetry has none for PyPI."""
    is_main: bool
    """Whether the project needs it without any extra or development group."""

    @property
    def is_local(self) -> bool:
        """Return whether the package comes from a path."""
        return self.kind != "git" and bool(self.location) and "://" not in self.location


def locked_packages(file: Path) -> list[LockedPackage]:
    """Return the packages of a dependency file, or none if it is not a valid lock file."""
    with contextlib.suppress(TypeError, KeyError, AttributeError):  # the build reports an invalid file
        if file.name == UV_LOCK:
            return list(_from_uv(read_toml(file)["package"]))
        if file.name == POETRY_LOCK:
            declared = table_at(read_toml(file.with_name(PROJECT)), "tool.poetry.dependencies")
            return list(_from_poetry(read_toml(file)["package"], declared))
    return []


def opkit_requirements(extras: Collection[str]) -> Iterator[tuple[Requirement, list[str]]]:
    """Yield what opkit requires with these extras, each with the extras that ask for it."""
    for needed in map(Requirement, importlib.metadata.requires(DISTRIBUTION) or ()):
        asking = [extra for extra in extras if needed.marker and needed.marker.evaluate({"extra": extra})]
        if asking or not needed.marker:
            yield needed, asking


def conflicts(packages: Sequence[LockedPackage], extras: Collection[str]) -> dict[str, Requirement]:
    """Return opkit's requirement for each main package of which it accepts no locked version."""
    found = {}
    for needed, _ in opkit_requirements(extras):
        name = name_in(needed.name)
        versions = [package.version for package in packages if package.name == name and package.is_main]
        if versions and all(versions) and not any(needed.specifier.filter(versions)):
            found[name] = needed
    return found


def _from_poetry(packages: list[dict[str, Any]], declared: dict[str, Any]) -> Iterator[LockedPackage]:
    # Poetry 1.5 to 1.8 record no groups. They take the main dependencies only from their own table.
    root = {**_as_in_uv({"name": "", "dependencies": declared}), "source": {"virtual": "."}}
    main = _main_names([*([root] if declared else []), *map(_as_in_uv, packages)])
    for package in packages:
        source = package.get("source", {})
        category = package.get("category", "main" if name_in(package["name"]) in main else "dev")
        groups = package.get("groups", [category])
        is_main = "main" in groups and not package.get("optional")
        yield LockedPackage(
            name=package["name"],
            version=package["version"],
            kind=source.get("type", ""),
            location=source.get("url", ""),
            is_main=is_main,
        )


def _as_in_uv(package: dict[str, Any]) -> dict[str, Any]:
    """Return the name and the dependencies of a package in poetry.lock, in the format of uv.lock."""
    edges = []
    for name, value in package.get("dependencies", {}).items():
        for constraint in value if isinstance(value, list) else [value]:
            options = constraint if isinstance(constraint, dict) else {}
            edges.append({**options, "name": name_in(name), "extra": list(map(name_in, options.get("extras", ())))})
    extras = {name_in(extra): set(map(name_in, names)) for extra, names in package.get("extras", {}).items()}
    return {
        "name": name_in(package["name"]),
        "source": {},
        "dependencies": [edge for edge in edges if not edge.get("optional")],
        "optional-dependencies": {extra: [edge for edge in edges if edge["name"] in extras[extra]] for extra in extras},
    }


def _from_uv(packages: list[dict[str, Any]]) -> Iterator[LockedPackage]:
    main = _main_names(packages)
    for package in packages:
        for kind, location in package["source"].items():
            yield LockedPackage(
                name=package["name"],
                version=package.get("version", ""),
                kind=kind,
                location=str(location),
                is_main=package["name"] in main,
            )


def _main_names(packages: list[dict[str, Any]]) -> set[str]:
    """Return the names in a uv.lock that its root project depends on, or all if it has no root."""
    roots = [package for package in packages if "." in package["source"].values()]
    pending = [(package["name"], "") for package in roots or packages]
    seen = set(pending)
    while pending:
        name, extra = pending.pop()
        for package in (package for package in packages if package["name"] == name):
            edges = package.get("optional-dependencies", {}).get(extra) if extra else package.get("dependencies")
            found = {(edge["name"], wanted) for edge in edges or () for wanted in ("", *edge.get("extra", ()))}
            pending += found - seen
            seen |= found
    return {name for name, _ in seen}
