"""Write or print the Dockerfile of `opkit generate`, and put opkit's wheel into the project."""

from collections.abc import Sequence
from pathlib import Path

from opkit._cli.output import Failure, write, write_lines
from opkit._core.safe_text import escape_line
from opkit._generate.image import dockerignore, ignore_rules
from opkit._generate.image.build_context import BuildContext
from opkit._generate.image.image import Image
from opkit._generate.image.image_notes import absolute_wheel_notes, leftover_notes, unused_lock_notes
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.manifests import folder


def refuse_to_replace(paths: Sequence[Path]) -> None:
    """Raise `Failure` if there are any of these files of the user's."""
    if paths:
        raise Failure(
            f"no files were written, because opkit did not generate {', '.join(map(str, paths))}; move your files, "
            "choose another --out, or pass --force to replace them (and the Dockerfile)"
        )


def check_wheel(source: BuildContext, image: Image, target: Path | None, *, force: bool) -> None:
    """Fail before any file is written if the image's files can't be generated, or its wheel replaces a user's file."""
    if target and (target / "Dockerfile").exists() and not force:
        return
    image.dockerfile()
    if target and force:
        dockerignore.previous_text(source.folder, source.subdirectory, target)
    if image.opkit is not None and not force:
        refuse_to_replace(image.opkit.foreign_files(source.folder))


def make_image(source: BuildContext, image: Image, out: str | None, *, force: bool) -> None:
    """Write the Dockerfile into the directory `out`, or print it if that is `-`."""
    target = Path(out) if out else source.folder
    check_wheel(source, image, None if out == "-" else target, force=force)
    if out == "-":
        write(image.dockerfile(), nl=False)
        _vendor(source, image, force=force, err=True)
        _review_new_dockerfile(source, image)
    elif (target / "Dockerfile").exists() and not force:
        raise Failure(f"{target / 'Dockerfile'} already exists; pass --force to replace it")
    else:
        write_image(source, image, target, force=force)
    review_image(source)


def write_image(source: BuildContext, image: Image, target: Path, *, force: bool) -> None:
    """Write the Dockerfile and .dockerignore into `target`, and opkit's wheel into the Docker build context."""
    files = {}
    notes = []
    if force or not (target / "Dockerfile").exists():
        files["Dockerfile"] = image.dockerfile()
    ignore_file = target / ignore_rules.NAME
    # A link may lead to .gitignore, where the generated patterns would mean something else.
    if (force or not ignore_file.exists()) and not ignore_file.is_symlink():
        previous = dockerignore.previous_text(source.folder, source.subdirectory, target)
        files[ignore_rules.NAME] = dockerignore.generated(
            source.folder, previous, image.opkit.wheel if image.opkit else None
        )
        if ignore_file.resolve() == ignore_rules.ignore_file(source.folder).resolve():
            notes = dockerignore.omission_notes(source.folder, files[ignore_rules.NAME])
    write_lines(folder.write(target, files, replace=force), err=False)
    write_lines(notes)
    # An existing Dockerfile may get opkit in another way.
    if "Dockerfile" in files:
        _vendor(source, image, force=force, err=False)
        _review_new_dockerfile(source, image)


def _review_new_dockerfile(source: BuildContext, image: Image) -> None:
    excluded = filter(ignore_rules.IgnoreRules.of(source.folder).excludes, image.needed_files())
    notes = [f".dockerignore excludes {name}, which the image needs; add the line !{name}" for name in excluded]
    # As comments, because a script may mix this stream with the Dockerfile.
    write_lines(f"# {escape_line(note)}" for note in (*image.notes(), *notes))


def review_image(source: BuildContext) -> bool:
    """Print the notes on the project's Dockerfile and .dockerignore. Return whether the image can get a credential."""
    exposures = list(dockerignore.exposure_notes(source.folder))
    notes = [
        *unused_lock_notes(source.folder),
        *absolute_wheel_notes(source.folder),
        *leftover_notes(source),
        *exposures,
        *dockerignore.subdirectory_notes(source.folder, source.subdirectory),
        *dockerignore.lookalike_notes(source.folder),
    ]
    # As comments, because a script may mix this stream with the manifests or the Dockerfile.
    write_lines(f"# {note}" for note in notes)
    return bool(exposures)


def _vendor(source: BuildContext, image: Image, *, force: bool, err: bool) -> None:
    # The user needs the new wheel before a lock file can name it.
    opkit = image.opkit or (OpkitSource() if force and image.has_other_wheel else None)
    if opkit is None:
        return
    try:
        written = opkit.vendor(source.folder, replace=force)
    except OSError as error:
        raise Failure(
            f"cannot write {source.folder / str(opkit.wheel)}: {error.strerror}; "
            "make the directory writable, or pass a URL with --opkit-source"
        ) from error
    if written is not None:
        write(f"wrote {written}", err=err)
    if opkit.wheel and ignore_rules.IgnoreRules.of(source.folder).excludes(opkit.wheel):
        write(f".dockerignore excludes opkit's wheel from the image build; add the line !{opkit.wheel}", err=True)
