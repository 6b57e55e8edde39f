"""Read a project's dependency file, to find out which files and packages an image build needs. It installs nothing."""

import contextlib
import dataclasses
import importlib.metadata
import re
import tomllib
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any

lazy from packaging.requirements import Requirement

from opkit import _kopf_version as kopf_version
from opkit._files import reader
from opkit._generate.image.wheel import DISTRIBUTION
from opkit.errors import OpkitError

UV_LOCK = "uv.lock"
REQUIREMENTS = "requirements.txt"
POETRY_LOCK = "poetry.lock"
PROJECT = "pyproject.toml"
SETUP = "setup.py"

# The first one that exists is used. A requirements.txt that was exported from poetry.lock may have more groups or
# packages than Poetry would install.
_DEPENDENCY_FILES = (UV_LOCK, REQUIREMENTS, POETRY_LOCK, PROJECT, SETUP)

_LINUX = {"sys_platform": "linux", "platform_system": "Linux", "os_name": "posix"}

_INCLUDE = re.compile(r"(?:-[rc]|--requirement|--constraint)[\s=]*(.+)")

# The path or URL of a requirement or of --find-links, without extras, markers and hashes.
_LOCAL = re.compile(
    r"(?:(?:-[ef]|--editable|--find-links)[\s=]*|[\w.,\[\] -]+@\s*|(?=\.|[\w.+-]*/|file:|\S+\.(?:whl|gz|zip)\b))"
    r"(?:file:)?([^\s\[;]+)"
)
_URL = re.compile(r"[\w+]+://")


def dependency_file(folder: Path) -> Path | None:
    """Return the file from which a project's image installs its dependencies."""
    files = (folder / name for name in _DEPENDENCY_FILES)
    return next((file for file in files if file.is_file() and _declares_dependencies(file)), None)


def _declares_dependencies(file: Path) -> bool:
    """Return whether a file is what its name says, unlike a pyproject.toml with only tables such as `[tool.opkit]`."""
    if file.name == SETUP:
        return "setuptools" in read_optional(file)
    if file.name == POETRY_LOCK:
        return file.with_name(PROJECT).is_file()
    if file.name != PROJECT or any(file.with_name(name).is_file() for name in (SETUP, "setup.cfg")):
        return True
    document = read_toml(file)
    has_only_tools = bool(document) and document.keys() <= {"tool", "dependency-groups"}
    return not has_only_tools or bool(table_at(document, "tool.poetry"))


def has_static_dependencies(file: Path) -> bool:
    """Return whether a pyproject.toml lists its dependencies itself, so that no build backend has to compute them."""
    project = read_toml(file).get("project")
    return isinstance(project, dict) and "dependencies" not in project.get("dynamic", ())


def read_optional(file: Path) -> str:
    """Return the text of a project's file, or an empty string if it is missing or unreadable."""
    with contextlib.suppress(OSError, reader.FileError):  # the build reports an invalid file
        return reader.read_text(file)
    return ""


def read_toml(file: Path) -> dict[str, Any]:
    """Return the tables of a TOML file, or none if it is missing or invalid."""
    with contextlib.suppress(OSError, ValueError):  # the build reports an invalid file
        return tomllib.loads(reader.read_text(file))
    return {}


def toml_error(file: Path) -> str | None:
    """Return why a TOML file can't be parsed, with the position, or `None` if it is valid or missing."""
    try:
        tomllib.loads(reader.read_text(file))
    except tomllib.TOMLDecodeError as error:
        return f"{file.name}: not TOML: {error}; correct the syntax there"
    except reader.FileError as error:
        return str(error)
    except OSError:
        return None
    return None


def without_comments(file: Path) -> str:
    """Return the text of a file without its `#` comments. Raises `OpkitError`."""
    try:
        return re.sub(r"(^|[ \t])#.*", "", reader.read_text(file), flags=re.MULTILINE)
    except reader.FileError as error:
        raise OpkitError(str(error)) from error
    except OSError as error:
        raise OpkitError(f"cannot read {file}: {error.strerror}") from error


def table_at(document: dict[str, Any], path: str) -> dict[str, Any]:
    """Return the table of a TOML document at a dotted path, or an empty one."""
    for key in path.split("."):
        value = document.get(key)
        document = value if isinstance(value, dict) else {}
    return document


def name_in(requirement: str) -> str:
    """Return the normalized name with which a requirement starts."""
    name = re.split(r"[^\w.-]", requirement.strip())[0]
    return re.sub(r"[-_.]+", "-", name).lower()


def _local_paths(file: Path) -> list[Path]:
    """Return a requirements file, those that it includes, and the paths that they name."""
    included: set[Path] = set()
    lines = [line for _, line in _lines(file, included)]
    local = [found[1] for line in lines if (found := _LOCAL.match(line)) and not _URL.match(found[1])]
    return [*sorted(included), *((file.parent / path).resolve() for path in local)]


def needed_paths(file: Path) -> list[str] | None:
    """Return the paths in the project that pip reads for a requirements file, or `None` if it may read any."""
    project = file.parent.resolve()
    paths = _local_paths(file)
    if not all(path.exists() and project in path.parents for path in paths) or file.is_symlink():
        return None
    names = sorted({path.relative_to(project).as_posix() for path in paths})
    return names if all(re.fullmatch(r"[\w.+/-]+", name) for name in names) else None


def requirement_lines(file: Path) -> list[str]:
    """Return the lines of a requirements file and of those that it includes."""
    return [line for _, line in _lines(file, set())]


def has_hashes(file: Path) -> bool:
    """Return whether a requirements file makes pip demand a hash for every package."""
    return any(re.search(r"(^|\s)--(hash|require-hashes)\b", line) for line in requirement_lines(file))


def kopf_conflict(file: Path, python: str) -> str | None:
    """Describe the requirement of a dependency file that excludes the supported kopf on this Python, if any."""
    image = {**_LINUX, "python_version": ".".join(python.split(".")[:2]), "python_full_version": python}
    for place, text in _requirements_in(file):
        with contextlib.suppress(ValueError):  # an option or a path, or a mistake that the build reports
            one = Requirement(text)
            applies = one.name.lower() == "kopf" and (one.marker is None or one.marker.evaluate(image))
            if applies and kopf_version.VERSION not in one.specifier:
                return f"{place.name} requires kopf{one.specifier}"
    return None


def _requirements_in(file: Path) -> Iterator[tuple[Path, str]]:
    """Yield the requirements in a dependency file and in those that it includes, each with its file."""
    if file.name == REQUIREMENTS:
        yield from ((place, re.split(r"\s--", line)[0]) for place, line in _lines(file, set()))
        return
    # The build reports an invalid file.
    with contextlib.suppress(OSError, ValueError, TypeError, KeyError, AttributeError):
        document = tomllib.loads(reader.read_text(file))
        found = [f"kopf=={one['version']}" for one in document.get("package", ()) if one["name"] == "kopf"]
        found += document.get("project", {}).get("dependencies", ())
        if poetry := document.get("tool", {}).get("poetry", {}).get("dependencies", {}).get("kopf"):
            found.append(f"kopf{from_poetry(poetry if isinstance(poetry, str) else poetry['version'])}")
        yield from ((file, str(one)) for one in found)


def from_poetry(constraint: str) -> str:
    """Convert a version constraint from Poetry's syntax to pip's."""
    if found := re.fullmatch(r"([\^~])\s*((\d+)(\.\d+)?.*)", constraint):
        minor = found[4] if found[1] == "~" and found[4] else ""
        return f">={found[2]},=={found[3]}{minor}.*"
    return f"=={constraint}" if constraint[0].isdigit() else constraint


def _lines(file: Path, seen: set[Path]) -> Iterator[tuple[Path, str]]:
    """Yield the logical lines of a requirements file and of the local files that it includes, without comments."""
    if file.resolve() in seen:
        return
    seen.add(file.resolve())
    try:
        text = reader.read_text(file)
    except OSError, reader.FileError:
        return  # a URL, or a mistake that the build reports
    for line in re.sub(r"(^|[ \t])#.*", "", text, flags=re.MULTILINE).replace("\\\n", " ").splitlines():
        if included := _INCLUDE.fullmatch(line.strip()):
            yield from _lines(file.parent / included[1].strip("'\""), seen)
        else:
            yield file, line.strip()


@dataclasses.dataclass(frozen=True, slots=True)
class LockedPackage:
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
