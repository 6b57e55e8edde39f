"""Write or print the Dockerfile of `opkit generate`, and put opkit's wheel into the project."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from pathlib import Path

from opkit._cli.failure import Failure
from opkit._cli.manifests import folder
from opkit._cli.manifests.image import BuildContext, Image, file_with_legacy_opkit
from opkit._cli.manifests.installation import Installation
from opkit._cli.output import write, write_lines
from opkit._registry.plan.printing import short_path
from opkit._version import __version__


def for_image(installation: Installation, source: BuildContext, *, keeps_dockerfile: bool) -> Installation:
    """Return the installation with options that the opkit in the project's image accepts."""
    if (file := file_with_legacy_opkit(source, keeps_dockerfile=keeps_dockerfile)) is None:
        return installation
    fix = "replace it with `opkit generate dockerfile --force`" if file.name == "Dockerfile" else "update that file"
    note = (
        f"{short_path(str(file))} installs an older opkit than {__version__}, so the Deployment keeps the legacy "
        f"names of its options; to upgrade the image, {fix} and rebuild"
    )
    write_lines([note])
    return dataclasses.replace(installation, has_legacy_image=True)


def refuse_to_replace(paths: Sequence[Path]) -> None:
    """Raise `Failure` if there are any of these files of the user's."""
    if paths:
        raise Failure(
            f"no files were written, because opkit did not generate {', '.join(map(str, paths))}; move your files, "
            "choose another --out, or pass --force to replace them (and the Dockerfile)"
        )


def check_wheel(source: BuildContext, image: Image, target: Path | None, *, force: bool) -> None:
    """Refuse to replace a user's file with opkit's wheel, which is written only with a new or printed Dockerfile."""
    if image.opkit is not None and not force and not (target and (target / "Dockerfile").exists()):
        refuse_to_replace(image.opkit.foreign_files(source.folder))


def make_image(source: BuildContext, image: Image, out: str | None, *, force: bool) -> None:
    """Write the Dockerfile into the directory `out`, or print it if that is `-`."""
    target = Path(out) if out else source.folder
    check_wheel(source, image, None if out == "-" else target, force=force)
    if out == "-":
        write(image.files()["Dockerfile"], nl=False)
        _vendor(source, image, force=force, err=True)
    elif (target / "Dockerfile").exists() and not force:
        raise Failure(f"{target / 'Dockerfile'} already exists; pass --force to replace it")
    else:
        write_image(source, image, target, force=force)


def write_image(source: BuildContext, image: Image, target: Path, *, force: bool) -> None:
    """Write the Dockerfile and .dockerignore into `target`, and opkit's wheel into the Docker build context."""
    # An existing Dockerfile may get opkit in another way.
    needs_wheel = force or not (target / "Dockerfile").exists()
    write_lines(folder.write(target, image.files(), replace=force), err=False)
    if needs_wheel:
        _vendor(source, image, force=force, err=False)


def _vendor(source: BuildContext, image: Image, *, force: bool, err: bool) -> None:
    if image.opkit is None:
        return
    try:
        written = image.opkit.vendor(source.folder, replace=force)
    except OSError as error:
        raise Failure(
            f"cannot write {source.folder / str(image.opkit.wheel)}: {error.strerror}; "
            "make the directory writable, or pass a URL with --opkit-source"
        ) from error
    if written is not None:
        write(f"wrote {written}", err=err)
    if image.hides_wheel():
        write(f".dockerignore excludes opkit's wheel from the image build; add the line !{image.opkit.wheel}", err=True)
