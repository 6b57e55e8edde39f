"""Check the Python of a project's existing Dockerfile."""

import re
import string
from pathlib import Path

from opkit._generate.image import python_version
from opkit._generate.image.requirements import read_optional
from opkit._registry.plan.printing import short_path
from opkit.errors import OpkitError

_ARG = re.compile(r"ARG\s+(\w+)=(\S+)", re.IGNORECASE)
_FROM = re.compile(r"FROM\s+(?:--\S+\s+)*(\S+)(?:\s+AS\s+(\S+))?", re.IGNORECASE)
_PYTHON = re.compile(r"(?:\S+/)?python:(\d(?:\.\d+){1,2})")


def check(project: Path) -> None:
    """Raise `OpkitError` if the Dockerfile's last stage has a Python that opkit or the project excludes."""
    dockerfile = project / "Dockerfile"
    lines = [line.strip() for line in re.sub(r"\\\r?\n", " ", read_optional(dockerfile)).splitlines()]
    image = _last_image(lines)
    found = _PYTHON.match(image)
    if not found or not (objections := python_version.objections(project, found[1])):
        return
    old, new = found[1], python_version.choose(project)
    # An earlier stage usually builds the environment that the last one copies.
    places = [f"`{line}`" for line in lines if (_ARG.fullmatch(line) or _FROM.fullmatch(line)) and old in line]
    digest = ", and update the digest" if "@" in image else ""
    raise OpkitError(
        f"{short_path(str(dockerfile))} has Python {old}, but {objections}; change {old} to {new} in "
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
