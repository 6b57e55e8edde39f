"""Choose the Python of an image: opkit's own, unless the project's `.python-version` has a newer one."""

import configparser
import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

lazy from packaging.specifiers import InvalidSpecifier, SpecifierSet
lazy from packaging.version import Version

from opkit._generate.image.requirements import PROJECT, UV_LOCK, from_poetry, read_optional, read_toml
from opkit.errors import OpkitError

OLDEST = "3.15"


def choose(project: Path) -> str:
    """Return the version for the base image's tag. Raises `OpkitError` if the project excludes it."""
    pinned = re.findall(r"^[a-z@ -]*(3\.\d+)", read_optional(project / ".python-version"), re.MULTILINE)[:1]
    tag = max([OLDEST, *pinned], key=Version)
    if reasons := objections(project, tag):
        raise OpkitError(
            f"the image would have the newest Python {tag}, but {reasons}; allow {tag} there, as with "
            f'">={tag},<4", and update any lock file, or put an allowed minor version, {OLDEST} or newer, into '
            ".python-version"
        )
    return tag


def objections(project: Path, tag: str) -> str:
    """Return why the image can't have the Python of a tag such as 3.15, or an empty string. Raises `OpkitError`."""
    if Version(tag) < Version(OLDEST):
        return f"opkit needs {OLDEST} or newer"
    # A tag such as 3.15 has the newest patch release.
    version = f"{tag}.99" if tag.count(".") == 1 else tag
    return " and ".join(
        f'{source} is "{constraint}"'
        for source, constraint in _constraints(project)
        if not _contains(source, constraint, version)
    )


def _constraints(project: Path) -> Iterator[tuple[str, str]]:
    """Yield where the project constrains Python, and how. Alternatives are separated by `|`."""
    document = read_toml(project / PROJECT)
    # Each of these is optional, and the build reports an invalid file.
    optional = contextlib.suppress(LookupError, TypeError, configparser.Error)
    with optional:
        yield f"requires-python in {PROJECT}", str(document["project"]["requires-python"])
    with optional:
        yield f"python in {PROJECT}", _from_poetry_python(document["tool"]["poetry"]["dependencies"]["python"])
    with optional:
        # This also covers the members of a workspace.
        yield f"requires-python in {UV_LOCK}", str(read_toml(project / UV_LOCK)["requires-python"])
    with optional:
        setup = configparser.ConfigParser()
        setup.read_string(read_optional(project / "setup.cfg"))
        yield "python_requires in setup.cfg", setup["options"]["python_requires"]


def _from_poetry_python(constraint: str) -> str:
    alternatives = []
    for alternative in re.split(r"\|+", constraint):
        clauses = re.findall(r"(?:[<>=!~^]+\s*)?\d[^\s,]*", alternative)
        # Poetry publishes a bare 3.15 as any of its patch releases.
        widened = (f"{clause}.*" if re.fullmatch(r"\d+(\.\d+)?", clause) else clause for clause in clauses)
        alternatives.append(",".join(map(from_poetry, widened)))
    return " | ".join(alternatives)


def _contains(source: str, constraint: str, version: str) -> bool:
    try:
        return any(version in SpecifierSet(alternative) for alternative in constraint.split("|"))
    except InvalidSpecifier:
        raise OpkitError(f'{source} is not a version range: "{constraint}"; write one such as ">={OLDEST}"') from None
