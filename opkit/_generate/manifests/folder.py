"""
Write generated files to a directory, or compare them with its contents.

A file is opkit's if it starts with the comment that `opkit generate` writes. No other file is deleted or reported as
stale.
"""

import difflib
import re
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from opkit._core.api.body import Raw
from opkit._files import reader
from opkit._generate.crds.breaking import breaking_changes
from opkit._generate.manifests.manifests import (
    DEFINITIONS,
    DISRUPTION_BUDGET,
    KUSTOMIZATION,
    MARK,
    NAMESPACE,
    NETWORK_POLICY,
    USER_ROLES,
    WEBHOOKS,
    Part,
)
from opkit.errors import OpkitError

BREAKING = "the CRDs have breaking changes, so no files were written; pass --allow-breaking to override"

ReadDocuments = Callable[[Path], list[Any]]

# The kind and the name of an object in a generated file.
_OBJECT = re.compile(r"^kind: (\w+)\nmetadata:\n  name: (.+)", re.MULTILINE)


def write(folder: Path, files: Mapping[str, str], stale: Iterable[Path] = (), *, replace: bool = True) -> Iterator[str]:
    """
    Write the generated files that differ from those in `folder`, and yield a "wrote" or "deleted" line for each.

    Delete the `stale` files. Without `replace`, keep existing files.
    """
    for name, text in files.items():
        there = read(folder / name)
        if there is None or (replace and there != text):
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text, encoding="utf-8", newline="\n")
            yield f"wrote {folder / name}"
    for path in stale:
        path.unlink()
        yield f"deleted {path}"


def foreign_files(folder: Path, files: Iterable[str]) -> list[Path]:
    """Return the paths among `files` that exist in `folder`, and have content that opkit did not generate."""
    return [folder / name for name in files if not (read(folder / name) or MARK).startswith(MARK)]


def generated_crds(folder: Path) -> list[Path]:
    return stale_files(folder, {}, Part.CRD)


def released_crds(folder: Path, names: Iterable[str]) -> dict[str, str]:
    """Return the generated files of these CRDs without opkit's comment, which makes them the user's, by file name."""
    paths = (folder / DEFINITIONS / f"{name}.yaml" for name in names)
    return {
        f"{DEFINITIONS}/{path.name}": (read(path) or "").removeprefix(MARK) for path in paths if _is_generated(path)
    }


def differences(folder: Path, files: Mapping[str, str], stale: Iterable[Path]) -> Iterator[str]:
    """Yield a unified diff for each file that is out of date."""
    wanted = {folder / name: text for name, text in files.items()}
    wanted |= dict.fromkeys(stale, "")
    for path, text in wanted.items():
        there = read(path)
        if there != text:
            lines = difflib.unified_diff(
                (there or "").splitlines(keepends=True),
                text.splitlines(keepends=True),
                str(path) if there is not None else "/dev/null",
                str(path) if text else "/dev/null",
            )
            yield "".join(lines).removesuffix("\n")


def breaking_crd_changes(
    crds: Path, removed: Iterable[Path], definitions: Iterable[Raw], parse: ReadDocuments = reader.read_documents
) -> Iterator[str]:
    """Yield the breaking changes that `definitions` make to the files in the directory `crds`, and the `removed`."""
    for path in removed:
        yield f"{path.stem}: no longer defined by any class with @opkit.resource"
    for definition in definitions:
        name = definition["metadata"]["name"]
        path = crds / f"{name}.yaml"
        try:
            there = next(filter(None, parse(path)), None) if path.exists() else None
            changes = list(breaking_changes(there, definition)) if there else []
        except reader.FileError as error:
            changes = [f"the new CRD cannot be compared with the previous one: {error}"]
        except KeyError, TypeError, AttributeError:
            changes = [f"the new CRD cannot be compared with the previous one: {path} does not contain a CRD"]
        except OSError as error:
            raise OpkitError(f"cannot read {path}: {error.strerror}") from error
        yield from (f"{name}: {change}" for change in changes)


def removed_configurations(folder: Path, files: Mapping[str, str], part: Part) -> Iterator[str]:
    """Yield a line for each webhook configuration that was generated in `folder`, but is no longer in `files`."""
    there = read(folder / WEBHOOKS) if part.includes(Part.OPERATOR) else None
    if there is not None and there.startswith(MARK):
        kept = _OBJECT.findall(files.get(WEBHOOKS, ""))
        for kind, name in _OBJECT.findall(there):
            if (kind, name) not in kept:
                yield (
                    f"the {kind} {name} is no longer generated, but blocks writes as long as it exists; before you "
                    f"update the operator, run: kubectl delete {kind.lower()} {name}"
                )


def read(path: Path) -> str | None:
    """Return a file's text with normalized line endings and no byte order mark, or `None` if the file is missing."""
    try:
        return reader.read_text(path)
    except FileNotFoundError:
        return None
    except reader.FileError as error:
        return f"{error}\n"  # differs from every generated file, and a diff shows why
    except OSError as error:
        raise OpkitError(f"cannot read {path}: {error.strerror}") from error


def stale_files(folder: Path, files: Container[str], part: Part) -> list[Path]:
    """Return the previously generated files of `part` in `folder` that are no longer among `files`."""
    there = sorted((folder / DEFINITIONS).glob("*.yaml")) if part.includes(Part.CRD) else []
    if part.includes(Part.OPERATOR):
        there += [folder / NAMESPACE, folder / WEBHOOKS, folder / DISRUPTION_BUDGET]
    # Only `all` rewrites the kustomization, which must not list a missing file.
    listed = "" if part is Part.ALL else read(folder / KUSTOMIZATION) or ""
    optional = {USER_ROLES: Part.RBAC, NETWORK_POLICY: Part.OPERATOR}
    there += [folder / name for name, its_part in optional.items() if part.includes(its_part) and name not in listed]
    gone = (path for path in there if path.relative_to(folder).as_posix() not in files)
    return [path for path in gone if _is_generated(path)]


def _is_generated(path: Path) -> bool:
    """Return whether opkit created a file at this path. A link, or a renamed copy of a CRD, is the user's."""
    text = read(path) or ""
    if path.is_symlink() or not text.startswith(MARK):
        return False
    names = [name.strip('"') for _, name in _OBJECT.findall(text)]
    return path.name in (NAMESPACE, WEBHOOKS, DISRUPTION_BUDGET, USER_ROLES, NETWORK_POLICY) or names == [path.stem]
