"""Read how a project declares its dependencies and its package. `install_steps` has the steps for each layout."""

import enum
import os
import posixpath
import re
from pathlib import Path
from typing import Any

from opkit._generate.image.ignore_rules import IgnoreRules
from opkit._generate.image.opkit_source import VENDOR
from opkit._generate.image.requirements import (
    POETRY_LOCK,
    PROJECT,
    REQUIREMENTS,
    SETUP,
    UV_LOCK,
    LockedPackage,
    dependency_file,
    from_poetry,
    locked_packages,
    name_in,
    read_optional,
    read_toml,
    table_at,
    without_comments,
)
from opkit._generate.image.wheel import DISTRIBUTION, wheel_name

# A dependency on a path, in the syntax of pip, Hatch or Poetry.
_PATH_DEPENDENCY = re.compile(r"@\s*(file:|\{root:)|[{,]\s*path\s*=")

# A source of opkit that an image build can reach: a URL, or a file inside the project.
_NAME = r"(?<![\w.-])opkit[-_.]k8s"
_REMOTE = r"(?:git\+)?(?:https?|ssh)://"
_WHEEL_INSIDE = r"(?![/~]|\.\./)[\w./-]*opkit_k8s-[^/\s]*\.(?:whl|tar\.gz)"
_LISTED_SOURCE = re.compile(
    rf"{_NAME}\s*(?:\[[^\]]*\])?\s*@\s*(?:{_REMOTE}|git\+file://)"
    rf"|^\s*(?:-e\s+)?{_REMOTE}\S*(?:#egg={_NAME}|/opkit\.git\b|/opkit_k8s-)|^\s*{_WHEEL_INSIDE}",
    re.IGNORECASE | re.MULTILINE,
)
_UV_SOURCE = re.compile(
    rf'^name = "{DISTRIBUTION}"\n(?:version = .*\n)?source = '
    rf'\{{ (?:git = |url = |registry = "{_REMOTE}|path = "{_WHEEL_INSIDE})',
    re.MULTILINE,
)


# Build plugins that read git, which an image build lacks, each with the variable from which it accepts a version.
_VERSION_VARIABLES = {
    "flit-scm": "SETUPTOOLS_SCM_PRETEND_VERSION",
    "hatch-vcs": "SETUPTOOLS_SCM_PRETEND_VERSION",
    "pbr": "PBR_VERSION",
    "pdm-backend": "PDM_BUILD_SCM_VERSION",
    "poetry-dynamic-versioning": "POETRY_DYNAMIC_VERSIONING_BYPASS",
    "setuptools-scm": "SETUPTOOLS_SCM_PRETEND_VERSION",
    "uv-dynamic-versioning": "UV_DYNAMIC_VERSIONING_BYPASS",
}

_WITHOUT_VARIABLE = {"dunamai", "setuptools-git-versioning", "versioneer", "versioningit"}

# The tables of [tool] that can have a fallback version.
_FALLBACKS = ("setuptools_scm", "hatch.version", "hatch.version.raw-options", "pdm.version", "uv-dynamic-versioning")


class Layout(enum.Enum):
    """Name the ways in which a project declares what to install."""

    UV = enum.auto()
    REQUIREMENTS = enum.auto()
    POETRY = enum.auto()
    PYPROJECT = enum.auto()
    HANDLERS_ONLY = enum.auto()


class Project:
    def __init__(self, folder: Path) -> None:
        """Read the project's files. Raises `OpkitError`."""
        file = dependency_file(folder)
        self.folder = folder
        self.file = file.name if file else None
        """The name of the file from which the image gets its dependencies."""
        self.text = without_comments(file) if file else ""
        self.locked = locked_packages(file) if file else []
        self.locked_opkit = next((package for package in self.locked if package.name == DISTRIBUTION), None)
        self._document = read_toml(folder / PROJECT)

    def table(self, path: str) -> dict[str, Any]:
        """Return a table of pyproject.toml, such as `tool.poetry`, or an empty one."""
        return table_at(self._document, path)

    @property
    def layout(self) -> Layout:
        if self.file is None:
            return Layout.HANDLERS_ONLY
        if self.file == UV_LOCK:
            return Layout.UV
        if self.file == REQUIREMENTS:
            return Layout.REQUIREMENTS
        if self.file == POETRY_LOCK or self._needs_poetry:
            return Layout.POETRY
        return Layout.PYPROJECT

    @property
    def _needs_poetry(self) -> bool:
        """Return whether pip can't get the dependencies in Poetry's tables from a build backend."""
        poetry = self.table("tool.poetry")
        lacks_backend = "name" in poetry and not self._backend
        return bool(poetry) and (not self.is_package or lacks_backend or "source" in poetry)

    @property
    def _backend(self) -> str:
        return str(self.table("build-system").get("build-backend", ""))

    @property
    def is_package(self) -> bool:
        """Return whether the project itself can be installed."""
        poetry = self.table("tool.poetry")
        metadata = self.table("project")
        if poetry.get("package-mode") is False:
            return False
        if self._backend.startswith("poetry") or (not self._backend and (poetry or self.file == POETRY_LOCK)):
            return not self._lacks_poetry_module
        if metadata:
            return "name" in metadata and ("version" in metadata or "version" in metadata.get("dynamic", ()))
        return bool(self.table("build-system")) or (self.folder / SETUP).is_file() or self.has_setup_options

    @property
    def _lacks_poetry_module(self) -> bool:
        """Return whether Poetry would look for a module with the project's name in vain, as after `poetry init`."""
        declared = self.table("tool.poetry") | self.table("project")
        if "packages" in declared or "name" not in declared:
            return False
        module = name_in(str(declared["name"])).replace("-", "_")
        paths = (self.folder / parent / name for parent in ("", "src") for name in (module, f"{module}.py"))
        return not any(map(os.path.exists, paths))

    @property
    def has_setup_options(self) -> bool:
        """Return whether setup.cfg describes a package, and not only other tools."""
        return bool(re.search(r"^\[(metadata|options)\]", read_optional(self.folder / "setup.cfg"), re.MULTILINE))

    @property
    def license_file(self) -> str | None:
        """Return the path in `license = {file = ...}` of pyproject.toml, if that file exists."""
        path = posixpath.normpath(str(self.table("project.license").get("file", "")))
        return path if os.path.isfile(self.folder / path) else None

    @property
    def has_src(self) -> bool:
        return any((self.folder / "src").rglob("*.py"))

    @property
    def uses_setuptools(self) -> bool:
        if self._backend:
            return self._backend.startswith("setuptools")
        # Without a build system, uv builds a project only on request.
        return self.file != UV_LOCK or self.table("tool.uv").get("package") is True

    @property
    def has_unlisted_modules(self) -> bool:
        """Return whether setuptools would have to guess which top-level files and directories are the package."""
        is_listed = not self.table("tool.setuptools").keys().isdisjoint({"packages", "py-modules", "package-dir"})
        is_configured = is_listed or self.has_setup_options or (self.folder / SETUP).is_file()
        return self.uses_setuptools and not is_configured and not (self.folder / "src").is_dir()

    @property
    def installs_itself(self) -> bool:
        """Return whether the image has the project as an installed package."""
        return self.file not in (None, REQUIREMENTS) and self.is_package

    @property
    def uv_requirement(self) -> str:
        """Return the pip requirement for a uv that accepts the project."""
        settings = self.table("tool.uv") | read_toml(self.folder / "uv.toml")
        version = str(settings.get("required-version", ""))
        return f"uv=={version}" if version[:1].isdigit() else f"uv{version}"

    @property
    def poetry_requirement(self) -> str:
        """Return the pip requirement for a Poetry that accepts the project."""
        poetry = self.table("tool.poetry")
        sources = [source for source in poetry.get("source", ()) if isinstance(source, dict)]
        # Poetry 2 rejects these priorities, both as keys and as values.
        if any(name in (*source, source.get("priority")) for source in sources for name in ("default", "secondary")):
            return "poetry>=1.8,<2"
        return f"poetry{from_poetry(str(poetry.get('requires-poetry') or '>=2,<3'))}"

    @property
    def has_path_dependency(self) -> bool:
        """Return whether the project's own declarations have a dependency on a path. Raises `OpkitError`."""
        files = (file for name in (PROJECT, SETUP, "setup.cfg") if (file := self.folder / name).is_file())
        return any(_PATH_DEPENDENCY.search(without_comments(file)) for file in files)

    @property
    def provides_opkit(self) -> bool:
        """Return whether the dependency file installs opkit from a source that an image build can reach."""
        opkit = self.locked_opkit
        if opkit is not None and not opkit.is_main:
            return False
        if self.file == POETRY_LOCK:
            return opkit is not None and bool(opkit.location) and self.can_read(opkit)
        return bool((_UV_SOURCE if self.file == UV_LOCK else _LISTED_SOURCE).search(self.text))

    @property
    def has_other_wheel(self) -> bool:
        """Return whether the dependency file installs a vendored wheel of another version than the running opkit."""
        return self.provides_opkit and f"{VENDOR}/opkit_k8s-" in self.text and wheel_name() not in self.text

    @property
    def version_variables(self) -> dict[str, str]:
        """Return the variables that replace git for the project and its locked local packages, with their defaults."""
        paths = [package.location for package in self.locked if package.is_local and self.can_read(package)]
        variables: dict[str, str] = {}
        for path in (*paths, "."):
            variables |= _version_variables(self.folder / path)
        return variables

    def can_read(self, package: LockedPackage) -> bool:
        path = package.location
        if path == "." or not package.is_local:
            return True
        if os.path.isabs(path) or not (self.folder / path).resolve().is_relative_to(self.folder.resolve()):
            return False
        # The generated .dockerignore, which may not exist yet, omits hidden directories.
        return not path.startswith(".") and not IgnoreRules.of(self.folder).excludes(path)


def _version_variables(package: Path) -> dict[str, str]:
    """Return the variables that give a package its version in place of git, with their defaults."""
    return {
        _VERSION_VARIABLES[plugin]: _fallback_version(package)
        for plugin in sorted(_version_plugins(package) & _VERSION_VARIABLES.keys())
    }


def unsupported_version_plugins(package: Path) -> list[str]:
    """Return a package's plugins that read git, and have no such variable."""
    return sorted(_version_plugins(package) & _WITHOUT_VARIABLE)


def _version_plugins(package: Path) -> set[str]:
    document = read_toml(package / PROJECT)
    plugins = {name_in(str(requirement)) for requirement in table_at(document, "build-system").get("requires", ())}
    if table_at(document, "tool.pdm.version").get("source") != "scm":
        plugins.discard("pdm-backend")
    if "use_scm_version" in read_optional(package / "setup.py"):
        plugins.add("setuptools-scm")
    return plugins


def _fallback_version(package: Path) -> str:
    document = read_toml(package / PROJECT)
    tables = [table_at(document, f"tool.{name}") for name in _FALLBACKS]
    versions = [table_at(document, "project").get("version")]
    versions += [table.get(key) for table in tables for key in ("fallback_version", "fallback-version")]
    return next((str(version) for version in versions if re.fullmatch(r"\d[\w.+!-]*", str(version))), "0.0.0")
