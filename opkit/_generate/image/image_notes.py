"""Describe how a project's dependencies or its existing Dockerfile would keep the operator's image from working."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

lazy from packaging.version import InvalidVersion, Version

from opkit import _kopf_version as kopf_version
from opkit._generate.deployment_options.installation import Certificates, Installation
from opkit._generate.image import python_version
from opkit._generate.image.build_context import BuildContext
from opkit._generate.image.image import uses_kubernetes_models
from opkit._generate.image.opkit_source import VENDOR
from opkit._generate.image.project_layout import Project
from opkit._generate.image.requirements import (
    POETRY_LOCK,
    PROJECT,
    REQUIREMENTS,
    SETUP,
    UV_LOCK,
    dependency_file,
    kopf_conflict,
    locked_packages,
    name_in,
    opkit_requirements,
    read_optional,
    requirement_lines,
    without_comments,
)
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path
from opkit._version import __version__
from opkit.errors import OpkitError

_GENERATED = "# Created by opkit generate"
_KUBERNETES_CLIENT = re.compile(r"(?<![\w./-])kubernetes(?![\w./-])")
_WEBHOOKS_EXTRA = re.compile(r"\[(?:[\w\s-]+,)*\s*webhooks\s*[,\]]|\bcryptography\b")
# In pip's syntax, after a name or a path, and in Poetry's.
_OPKIT_EXTRAS = re.compile(r"\bopkit(?:[^\s\[]*[ \t]*|[^\n{]*{[^}]*\bextras\s*=\s*)\[([^\]]*)\]")
_WHEEL_VERSION = re.compile(r"\bopkit_k8s-(\d[\w.+]*)-")


def missing_extra_notes(plan: Plan, source: BuildContext, installation: Installation) -> Iterator[str]:
    """Yield a line for each needed extra of opkit that the project's Dockerfile doesn't appear to install."""
    if not (source.folder / "Dockerfile").is_file():
        return

    def lacks(package: str, mention: re.Pattern[str]) -> bool:
        text = _installing_text(source.folder)
        return not mention.search(text) and package not in _implied_packages(source.folder, text)

    if uses_kubernetes_models(plan) and lacks("kubernetes", _KUBERNETES_CLIENT):
        yield (
            "the handlers use models of the kubernetes client, which the image does not appear to install; add "
            "kubernetes>=37 to the dependency file, or run `opkit generate dockerfile --force`"
        )
    if installation.webhook_certs is Certificates.AUTO and lacks("cryptography", _WEBHOOKS_EXTRA):
        yield (
            "--webhook-certs auto needs opkit's extra `webhooks`, which the image does not appear to install; add it "
            "where the Dockerfile or the dependency file names opkit, as in [metrics,webhooks]"
        )


def _installing_text(folder: Path) -> str:
    """Return the text of a project's files that say what its image installs."""
    files = [folder / name for name in ("Dockerfile", UV_LOCK, PROJECT, SETUP, "setup.cfg")]
    texts = [without_comments(file) for file in files if file.is_file()]
    return "\n".join([*texts, *requirement_lines(folder / REQUIREMENTS)])


def _implied_packages(folder: Path, text: str) -> set[str]:
    """Return the packages that come with the extras of opkit that a text names, or with a poetry.lock."""
    extras = {name_in(extra) for listed in _OPKIT_EXTRAS.findall(text) for extra in re.findall(r"[\w-]+", listed)}
    locked = {package.name for package in locked_packages(folder / POETRY_LOCK) if package.is_main}
    return locked | {name_in(needed.name) for needed, _ in opkit_requirements(extras)}


def older_opkit_notes(folder: Path) -> Iterator[str]:
    """Yield a line for each file that gives the image an older opkit, which may lack the Deployment's options."""
    for file, version in dict.fromkeys(_installed_versions(folder)):
        with contextlib.suppress(InvalidVersion):  # the build reports it
            if Version(version) < Version(__version__):
                yield (
                    f"{short_path(str(file))} installs opkit {version}, which may not start with the options of a "
                    f"Deployment for opkit {__version__}; upgrade it there, and rebuild the image; for a wheel in "
                    f"{VENDOR}/, `opkit generate dockerfile --force --out -` writes the new one"
                )


def _installed_versions(folder: Path) -> Iterator[tuple[Path, str]]:
    """Yield the versions of opkit that the Dockerfile and the dependency file name, each with its file."""
    project = Project(folder)
    dockerfile = folder / "Dockerfile"
    if dockerfile.is_file():
        yield from ((dockerfile, version) for version in _WHEEL_VERSION.findall(without_comments(dockerfile)))
    if project.file is None:
        return
    if project.locked_opkit is None:
        yield from ((folder / project.file, version) for version in _WHEEL_VERSION.findall(project.text))
    elif project.provides_opkit:
        yield folder / project.file, project.locked_opkit.version


def outside_dependency_notes(source: BuildContext) -> Iterator[str]:
    """Yield a line if the project's dependency file is above the build context, as with `src/handlers.py`."""
    above = (folder for folder in source.folder.parents if folder.is_relative_to(Path.cwd()))
    if dependency_file(source.folder) is None and (file := next(filter(None, map(dependency_file, above)), None)):
        yield (
            f"a generated image does not install {short_path(str(file))}, because it is outside the build context "
            f"{short_path(str(source.folder))}; to ship the whole project, pass --build-context "
            f'{os.path.relpath(file.parent)} to every `opkit generate`, or set build-context = "." in [tool.opkit]'
        )


def unused_lock_notes(project: Path) -> Iterator[str]:
    """Yield a line if a Dockerfile that was generated earlier ignores the project's lock file, or can't install it."""
    file = dependency_file(project)
    text = read_optional(project / "Dockerfile")
    if file is None or file.name not in (UV_LOCK, POETRY_LOCK) or not text.startswith(_GENERATED):
        return
    fix = "replace it with `opkit generate dockerfile --force`"
    if not re.search(rf"\b{file.stem}\b", text):
        yield f"the Dockerfile ignores {file.name}, so the image may have other versions than your tests; {fix}"
    elif file.name == POETRY_LOCK and (paths := _files_that_poetry_lacks(Project(project), text)):
        yield f"the Dockerfile runs Poetry before it has copied {', '.join(paths)}, which {file.name} names; {fix}"


def _files_that_poetry_lacks(project: Project, dockerfile: str) -> list[str]:
    """Return the locked wheels and archives that a generated Dockerfile does not copy before its first installation."""
    before, command, _ = dockerfile.partition('"poetry", "install"')
    copied = [Path(source) for source in re.findall(r'^COPY \[?"?([^\s"]+)', before, re.MULTILINE)]
    packages = [package for package in project.locked if package.kind == "file" and package.is_main]
    files = [package.location for package in packages if project.can_read(package)]  # the others have their own note
    missing = [file for file in files if file not in before and not any(map(Path(file).is_relative_to, copied))]
    return missing if command else []


def absolute_wheel_notes(project: Path) -> Iterator[str]:
    """Yield a line if a Poetry project names its wheel of opkit by the absolute path, as `poetry add` does."""
    for wheel in _wheels_in(project) if (project / POETRY_LOCK).is_file() else ():
        if wheel.resolve().as_uri() in read_optional(project / PROJECT):
            yield (
                f"{PROJECT} has the absolute path of opkit's wheel, which other checkouts lack; remove `@ file://...` "
                f'there, add opkit-k8s = {{ path = "{VENDOR}/{wheel.name}" }} to [tool.poetry.dependencies], and lock '
                "again"
            )


def leftover_notes(source: BuildContext) -> Iterator[str]:
    """Yield a line if the files of an earlier build context are still beside the handlers."""
    earlier = source.folder / source.subdirectory
    dockerfiles = [read_optional(folder / "Dockerfile") for folder in (source.folder, earlier)]
    if not source.subdirectory or not all(text.startswith(_GENERATED) for text in dockerfiles):
        return
    names = (PROJECT, REQUIREMENTS, UV_LOCK, POETRY_LOCK)
    mentions = dockerfiles[0] + "".join(read_optional(source.folder / name) for name in names)
    wheels = [wheel.relative_to(source.folder).as_posix() for wheel in _wheels_in(earlier)]
    unused = [f"{source.subdirectory}/Dockerfile", *(wheel for wheel in wheels if wheel not in mentions)]
    yield f"the Dockerfile of this build context replaces {' and '.join(unused)}; delete what no other image needs"


def _wheels_in(project: Path) -> list[Path]:
    return sorted((project / VENDOR).glob("opkit_k8s-*.whl"))


def kopf_pin_notes(source: BuildContext, kept: Path | None) -> Iterator[str]:
    """Yield a line if the project excludes the supported kopf, and one if the Dockerfile `kept` would accept that."""
    file = dependency_file(source.folder)
    python = python_version.OLDEST
    with contextlib.suppress(OpkitError):  # an error only where the image's Python matters
        python = python_version.choose(source.folder)
    if file is None or (conflict := kopf_conflict(file, python)) is None:
        return
    needed = kopf_version.REQUIREMENT
    tool = {UV_LOCK: "uv", POETRY_LOCK: "poetry"}.get(file.name)
    fix = f"run `{tool} add '{needed}'`" if tool else "change or remove that requirement"
    yield f"{conflict}, but opkit needs {needed}; {fix} before you build the image"
    if kept is not None and kept.is_file() and _replaces_kopf(kept):
        yield (
            f"{kept} installs the project's requirements after opkit, so pip would downgrade or replace kopf, and the "
            "operator would not start; install both in one pip call, as `opkit generate dockerfile --force` does"
        )


def _replaces_kopf(dockerfile: Path) -> bool:
    """Return whether a Dockerfile installs opkit, then the project's requirements, and does not check the result."""
    text = re.sub(r'\\\n|[",\[\]]', " ", without_comments(dockerfile))
    calls = [one.split() for one in re.findall(r"\bpip3?\s+((?:install|check)\b[^\n;&]*)", text)]
    last = max((index for index, words in enumerate(calls) if "opkit" in "".join(words)), default=len(calls))
    later = {word for words in calls[last + 1 :] for word in words}
    return "check" not in later and not later.isdisjoint({"-r", "--requirement", "."})
