"""Find the build plugins that take a package's version from git, which an image build does not have."""

import re
from pathlib import Path

from opkit._generate.image.requirements import PROJECT, name_in, read_optional, read_toml, table_at

# The variable from which each plugin accepts a version instead.
_VARIABLES = {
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


def variables(package: Path) -> dict[str, str]:
    """Return the variables that give a package its version in place of git, with their defaults."""
    return {_VARIABLES[plugin]: _fallback(package) for plugin in sorted(_plugins(package) & _VARIABLES.keys())}


def unsupported_plugins(package: Path) -> list[str]:
    """Return a package's plugins that read git, and have no such variable."""
    return sorted(_plugins(package) & _WITHOUT_VARIABLE)


def _plugins(package: Path) -> set[str]:
    document = read_toml(package / PROJECT)
    plugins = {name_in(str(requirement)) for requirement in table_at(document, "build-system").get("requires", ())}
    if table_at(document, "tool.pdm.version").get("source") != "scm":
        plugins.discard("pdm-backend")
    if "use_scm_version" in read_optional(package / "setup.py"):
        plugins.add("setuptools-scm")
    return plugins


def _fallback(package: Path) -> str:
    document = read_toml(package / PROJECT)
    tables = [table_at(document, f"tool.{name}") for name in _FALLBACKS]
    versions = [table_at(document, "project").get("version")]
    versions += [table.get(key) for table in tables for key in ("fallback_version", "fallback-version")]
    return next((str(version) for version in versions if re.fullmatch(r"\d[\w.+!-]*", str(version))), "0.0.0")
