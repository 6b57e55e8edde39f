"""Choose the Python of an image: one that opkit and the project accept."""

import configparser
import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

lazy from packaging.specifiers import InvalidSpecifier, SpecifierSet

from opkit._generate.image.lock_files import locked_packages, without_wheel
from opkit._generate.image.requirements import PROJECT, UV_LOCK, dependency_file, from_poetry, read_optional, read_toml
from opkit.errors import OpkitError

DEFAULT = "3.13"
_OLDEST = "3.11"

# In order of preference. A newer release is chosen only for a project that asks for it.
_MINORS = (DEFAULT, "3.14", "3.12", _OLDEST, *(f"3.{minor}" for minor in range(15, 30)))

# An image tag such as 3.13 has the newest patch release, which this number stands for.
_NEWEST_PATCH = 99


class PythonRequirements:
    """Store the versions of Python that a project accepts."""

    def __init__(self, project: Path) -> None:
        self._project = project
        self._constraints = list(_constraints(project))

    def __str__(self) -> str:
        return " and ".join(f"{constraint} ({source})" for source, constraint in self._constraints)

    def accepts(self, tag: str) -> bool:
        """Return whether the project accepts the Python of an image tag, such as 3.13. Raises `OpkitError`."""
        version = f"{tag}.{_NEWEST_PATCH}" if tag.count(".") == 1 else tag
        return all(_contains(source, constraint, version) for source, constraint in self._constraints)

    def choose(self) -> str:
        """Return the version for the base image's tag. Raises `OpkitError`."""
        pinned = re.findall(r"^[a-z@ -]*(3\.\d+)", read_optional(self._project / ".python-version"), re.MULTILINE)
        file = dependency_file(self._project)
        locked = locked_packages(file) if file else []
        # The base image has no compiler, and an old locked version has no wheel for a new Python.
        preferred = sorted(_MINORS, key=lambda minor: len(without_wheel(locked, minor)))
        minors = [minor for minor in (*pinned, *preferred) if minor in _MINORS]
        # These come last, because their images get no more security updates.
        patches = [f"{minor}.{patch}" for minor in minors for patch in reversed(range(_NEWEST_PATCH))]
        if (tag := next(filter(self.accepts, (*minors, *patches)), None)) is None:
            raise OpkitError(
                f"cannot choose a Python for the image: the project requires {self}, and opkit needs {_OLDEST} or a "
                "newer Python 3; change that requirement, and update any lock file"
            )
        return tag


def base_image_notes(project: Path) -> Iterator[str]:
    """Yield a line if the project does not accept the Python of a Dockerfile that was generated earlier."""
    # An existing Dockerfile may work without the files that opkit can't make sense of.
    with contextlib.suppress(OpkitError):
        found = re.search(r"^ARG PYTHON=python:(3(\.\d+)+)", read_optional(project / "Dockerfile"), re.MULTILINE)
        requirements = PythonRequirements(project)
        if found and not requirements.accepts(found[1]):
            yield (
                f"the Dockerfile has Python {found[1]}, but the project requires {requirements}; "
                f"change the version in its ARG PYTHON to {requirements.choose()}"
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
        # Poetry publishes a bare 3.12 as any of its patch releases.
        widened = (f"{clause}.*" if re.fullmatch(r"\d+(\.\d+)?", clause) else clause for clause in clauses)
        alternatives.append(",".join(map(from_poetry, widened)))
    return " | ".join(alternatives)


def _contains(source: str, constraint: str, version: str) -> bool:
    try:
        return any(version in SpecifierSet(alternative) for alternative in constraint.split("|"))
    except InvalidSpecifier:
        raise OpkitError(f'{source} is not a version range: "{constraint}"; write one such as ">={_OLDEST}"') from None
