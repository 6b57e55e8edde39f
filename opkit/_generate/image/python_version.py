"""Choose the Python of an image, and check that of an existing Dockerfile."""

import configparser
import contextlib
import re
import string
from collections.abc import Iterator
from pathlib import Path

lazy from packaging.specifiers import InvalidSpecifier, SpecifierSet
lazy from packaging.version import Version

from opkit._generate.image.requirements import PROJECT, UV_LOCK, from_poetry, read_optional, read_toml
from opkit._registry.plan.printing import short_path
from opkit.errors import OpkitError

OLDEST = "3.15"


_ARG = re.compile(r"ARG\s+(\w+)=(\S+)", re.IGNORECASE)
_FROM = re.compile(r"FROM\s+(?:--\S+\s+)*(\S+)(?:\s+AS\s+(\S+))?", re.IGNORECASE)
_PYTHON = re.compile(r"(?:\S+/)?python:(\d(?:\.\d+){1,2})")


def choose(project: Path) -> str:
    """Return opkit's Python, or a newer one in `.python-version`. Raises `OpkitError` if the project excludes it."""
    pinned = re.findall(r"^[a-z@ -]*(3\.\d+)", read_optional(project / ".python-version"), re.MULTILINE)[:1]
    tag = max([OLDEST, *pinned], key=Version)
    if reasons := _objections(project, tag):
        raise OpkitError(
            f"the image would have the newest Python {tag}, but {reasons}; allow {tag} there, as with "
            f'">={tag},<4", and update any lock file, or put an allowed minor version, {OLDEST} or newer, into '
            ".python-version"
        )
    return tag


def _objections(project: Path, tag: str) -> str:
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


def check_dockerfile(project: Path) -> None:
    """Raise `OpkitError` if the Dockerfile's last stage has a Python that opkit or the project excludes."""
    dockerfile = project / "Dockerfile"
    lines = [line.strip() for line in re.sub(r"\\\r?\n", " ", read_optional(dockerfile)).splitlines()]
    image = _last_image(lines)
    found = _PYTHON.match(image)
    if not found or not (reasons := _objections(project, found[1])):
        return
    old, new = found[1], choose(project)
    # An earlier stage usually builds the environment that the last one copies.
    places = [f"`{line}`" for line in lines if (_ARG.fullmatch(line) or _FROM.fullmatch(line)) and old in line]
    digest = ", and update the digest" if "@" in image else ""
    raise OpkitError(
        f"{short_path(str(dockerfile))} has Python {old}, but {reasons}; change {old} to {new} in "
        f"{' and '.join(places) or 'its base image'}{digest}, or run `opkit generate dockerfile --force`, which "
        "discards your edits"
    )


def _last_image(lines: list[str]) -> str:
    """Return the image from which a Dockerfile's last stage starts, with the defaults of the build arguments."""
    arguments: dict[str, str] = {}
    stages: dict[str, str] = {}
    image = ""

    def expand(word: str) -> str:
        return string.Template(word.strip("\"'")).safe_substitute(arguments)

    for line in lines:
        if stage := _FROM.fullmatch(line):
            base = expand(stage[1])
            image = stages.get(base.lower(), base)
            if stage[2]:
                stages[stage[2].lower()] = image
        elif not image and (argument := _ARG.fullmatch(line)):  # FROM can't use the arguments of a stage
            arguments[argument[1]] = expand(argument[2])
    return image
