"""Choose where a project installs opkit from, since it is not on PyPI: a wheel in the project, or a URL."""

import contextlib
import dataclasses
import filecmp
import re
import urllib.parse
import zipfile
from collections.abc import Iterable
from pathlib import Path

from opkit._generate.image.wheel import DISTRIBUTION, build_wheel, wheel_name

# Without the underscore, setuptools would discover the directory as a second top-level package, and fail.
VENDOR = "_vendor"

_URL = re.compile(r"""(https?|git\+(https?|ssh|file))://[^\s"'\\]+""")


@dataclasses.dataclass(frozen=True, slots=True)
class OpkitSource:
    """Describe where an image gets opkit: a URL, a wheel file, or else a wheel of the running opkit."""

    url: str | None = None
    file: Path | None = None

    @classmethod
    def parse(cls, text: str) -> OpkitSource:
        """Parse the value of `--opkit-source`. Raises `ValueError`."""
        if _URL.fullmatch(text):
            # Older versions of pip reject a requirement whose URL has no host.
            return cls(url=text.replace("git+file:///", "git+file://localhost/"))
        is_file_url = text.startswith("file://")
        file = Path(urllib.parse.unquote(urllib.parse.urlsplit(text).path) if is_file_url else text).absolute()
        if file.is_dir():
            raise ValueError(
                f"{text} is a directory, which an image build cannot read; omit --opkit-source to use the "
                f"installed opkit, or pass the wheel that `pip wheel --no-deps {text}` builds"
            )
        if not (file.match("opkit_k8s-*.whl") and zipfile.is_zipfile(file)):
            raise ValueError(
                f"{text} is neither a URL nor an existing wheel of opkit; "
                f"pass git+https://<host>/<path>/opkit.git, or a file such as {wheel_name()}"
            )
        return cls(file=file)

    @property
    def wheel(self) -> str | None:
        """Return the relative path of opkit's wheel in the project, or `None` if opkit is installed from a URL."""
        return None if self.url else f"{VENDOR}/{self.file.name if self.file else wheel_name()}"

    def requirement(self, extras: Iterable[str]) -> str:
        """Return the `pip install` argument that installs opkit with these extras, from the project's directory."""
        listed = f"[{','.join(names)}]" if (names := sorted(extras)) else ""
        return f"{DISTRIBUTION}{listed} @ {self.url}" if self.url else f"./{self.wheel}{listed}"

    def foreign_files(self, project: Path) -> list[Path]:
        """Return the path that `vendor` overwrites without `replace`, if it is a link, or not a wheel of opkit."""
        if self.file is None or not (target := project / str(self.wheel)).exists() or target.samefile(self.file):
            return []
        with contextlib.suppress(OSError, zipfile.BadZipFile), zipfile.ZipFile(target) as wheel:
            if not target.is_symlink() and "opkit/__init__.py" in wheel.namelist():
                return []
        return [] if filecmp.cmp(target, self.file, shallow=False) else [target]

    def vendor(self, project: Path, *, replace: bool) -> Path | None:
        """
        Write opkit's wheel into a project, and return its path, or `None` if nothing was written.

        An existing wheel is overwritten only with `replace`, or by a wheel that was given with `--opkit-source`.
        """
        if self.wheel is None:
            return None
        target = project / self.wheel
        if target.exists() and not replace and self.file is None:
            return None
        content = self.file.read_bytes() if self.file else build_wheel()
        if target.exists() and target.read_bytes() == content:
            return None
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(content)
        return target
