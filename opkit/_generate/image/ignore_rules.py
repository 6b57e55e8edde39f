"""Apply the patterns of a .dockerignore file, which differ from git's: each is relative to the build context."""

import dataclasses
import fnmatch
import posixpath
import re
from collections.abc import Sequence
from pathlib import Path

from opkit._generate.image.requirements import read_optional

NAME = ".dockerignore"


@dataclasses.dataclass(frozen=True, slots=True)
class _Pattern:
    parts: tuple[str, ...]
    is_exception: bool

    @classmethod
    def parse(cls, line: str) -> _Pattern:
        path = posixpath.normpath(line.removeprefix("!").strip()).lstrip("/")
        # Translate Go's negated classes and escapes for fnmatch.
        path = re.sub(r"\\(.)", r"[\1]", path.replace("[^", "[!"))
        path = re.sub(r"(?<![^/])\*\*(?=[^/])", "**/*", path)
        return cls(tuple(path.split("/")), line.startswith("!"))


class IgnoreRules:
    """Decide which paths an image build leaves out. Paths are relative to the build context."""

    def __init__(self, text: str) -> None:
        lines = [line.strip() for line in text.splitlines() if not line.startswith("#")]
        # The last match decides.
        self._patterns = [_Pattern.parse(line) for line in reversed(lines) if line]

    @classmethod
    def of(cls, context: Path) -> IgnoreRules:
        return cls(read_optional(ignore_file(context)))

    def excludes(self, path: str) -> bool:
        parts = path.split("/")
        return next((not pattern.is_exception for pattern in self._patterns if _matches(pattern.parts, parts)), False)

    def excludes_all_in(self, directory: str) -> bool:
        """Return whether a directory is left out, and no exception can apply to its files."""
        parts = directory.split("/")
        for pattern in self._patterns:
            if _matches(pattern.parts[: len(parts)] if pattern.is_exception else pattern.parts, parts):
                return not pattern.is_exception
            if pattern.is_exception and "**" in pattern.parts:
                return False
        return False


def ignore_file(context: Path) -> Path:
    """Return the file that Docker reads for a build context's Dockerfile. It may not exist."""
    specific = context / f"Dockerfile{NAME}"
    return specific if specific.is_file() else context / NAME


def pattern_for(path: str) -> str:
    escaped = re.sub(r"[*?\[\]]", r"\\\g<0>", path.replace("\\", "\0"))
    printable = "".join(character if character.isprintable() else "?" for character in escaped)
    return re.sub(r"^[#! ]| $", "?", printable)


def _matches(pattern: Sequence[str], path: Sequence[str]) -> bool:
    """Return whether a pattern matches a path or one of its parents."""
    if not pattern or not path:
        return not pattern
    if pattern[0] == "**":
        return _matches(pattern[1:], path) or _matches(pattern, path[1:])
    return fnmatch.fnmatchcase(path[0], pattern[0]) and _matches(pattern[1:], path[1:])
