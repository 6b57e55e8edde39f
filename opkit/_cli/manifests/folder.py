"""
Write generated files to a directory, or compare them with its contents.

Other files in the directory are never deleted or reported as stale, unless they start with the comment that `opkit
generate` writes.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from opkit._cli.manifests.breaking import breaking_changes
from opkit._cli.manifests.manifests import DEFINITIONS, MARK, file_of
from opkit._core.api.body import Raw
from opkit._core.files import reader
from opkit.errors import OpkitError


def write(folder: Path, files: Mapping[str, str], *, whole: bool = False, replace: bool = True) -> Iterator[str]:
    """
    Write the generated files that differ from those in `folder`, and yield a "wrote" or "deleted" line for each.

    With `whole`, delete generated CRD files that are not in `files`. Without `replace`, keep existing files.
    """
    for name, text in files.items():
        there = _read(folder / name)
        if there is None or (replace and there != text):
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text, encoding="utf-8", newline="\n")
            yield f"wrote {folder / name}"
    for path in _stale_crd_files(folder, files) if whole else ():
        path.unlink()
        yield f"deleted {path}"


def differences(folder: Path, files: Mapping[str, str], *, whole: bool) -> Iterator[str]:
    """Yield a unified diff for each file that is out of date."""
    wanted = {folder / name: text for name, text in files.items()}
    if whole:
        wanted |= dict.fromkeys(_stale_crd_files(folder, files), "")
    for path, text in wanted.items():
        there = _read(path)
        if there != text:
            lines = difflib.unified_diff(
                (there or "").splitlines(keepends=True),
                text.splitlines(keepends=True),
                str(path) if there is not None else "/dev/null",
                str(path) if text else "/dev/null",
            )
            yield "".join(lines).removesuffix("\n")


def breaking_crd_changes(folder: Path, definitions: Iterable[Raw]) -> Iterator[str]:
    """Yield the breaking changes that `definitions` would make to the CRDs previously generated in `folder`."""
    definitions = list(definitions)
    for path in _stale_crd_files(folder, {file_of(one): "" for one in definitions}):
        yield f"{path.stem}: no longer defined by any class with @opkit.resource"
    for definition in definitions:
        name = definition["metadata"]["name"]
        path = folder / file_of(definition)
        try:
            there = next(filter(None, reader.read_documents(path)), None) if path.exists() else None
            changes = list(breaking_changes(there, definition)) if there else []
        except reader.FileError as error:
            changes = [f"the new CRD cannot be compared with the previous one: {error}"]
        except (KeyError, TypeError, AttributeError):
            changes = [f"the new CRD cannot be compared with the previous one: {path} does not contain a CRD"]
        except OSError as error:
            raise OpkitError(f"cannot read {path}: {error.strerror}") from error
        yield from (f"{name}: {change}" for change in changes)


def _read(path: Path) -> str | None:
    """Return a file's text with normalized line endings and no byte order mark, or `None` if the file is missing."""
    try:
        return reader.read_text(path)
    except FileNotFoundError:
        return None
    except reader.FileError as error:
        return f"{error}\n"  # differs from every generated file, and a diff shows why
    except OSError as error:
        raise OpkitError(f"cannot read {path}: {error.strerror}") from error


def _stale_crd_files(folder: Path, files: Mapping[str, str]) -> list[Path]:
    """Return the previously generated CRD files in `folder` that are no longer among `files`."""
    there = sorted((folder / DEFINITIONS).glob("*.yaml"))
    return [
        path for path in there if f"{DEFINITIONS}/{path.name}" not in files and (_read(path) or "").startswith(MARK)
    ]
