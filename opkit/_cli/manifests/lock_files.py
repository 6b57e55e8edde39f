"""List the packages of a uv.lock or poetry.lock, to find out what an image build needs. uv and Poetry install them."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from opkit._cli.manifests.requirements import POETRY_LOCK, UV_LOCK, read_toml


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
            return list(_from_poetry(read_toml(file)["package"]))
    return []


def _from_poetry(packages: list[dict[str, Any]]) -> Iterator[LockedPackage]:
    for package in packages:
        source = package.get("source", {})
        groups = package.get("groups", [package.get("category", "main")])  # older formats have no groups
        is_main = "main" in groups and not package.get("optional")
        yield LockedPackage(package["name"], package["version"], source.get("type", ""), source.get("url", ""), is_main)


def _from_uv(packages: list[dict[str, Any]]) -> Iterator[LockedPackage]:
    main = _main_names(packages)
    for package in packages:
        name = package["name"]
        for kind, location in package["source"].items():
            yield LockedPackage(name, package.get("version", ""), kind, str(location), name in main)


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
