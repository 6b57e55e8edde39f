"""
Write the Dockerfile of an operator, and locate the handlers in its image.

The dependencies come from `uv.lock`, `requirements.txt` or `pyproject.toml` beside the handlers. opkit itself is
installed from a wheel or URL (`OpkitSource`), unless that file already says where to get it.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from opkit import _kopf_version as kopf_version
from opkit._aliases.commands import names_legacy_release
from opkit._cli.manifests.ignore_rules import IgnoreRules
from opkit._cli.manifests.installation import Certificates, Installation
from opkit._cli.manifests.opkit_source import OpkitSource
from opkit._cli.manifests.python_version import DEFAULT, PythonRequirements
from opkit._cli.manifests.requirements import (
    DEPENDENCY_FILES,
    LOCK,
    PROJECT,
    REQUIREMENTS,
    dependency_file,
    has_hashes,
    has_static_dependencies,
    kopf_conflict,
    locked_sources,
    needed_paths,
)
from opkit._cli.manifests.wheel import DISTRIBUTION
from opkit._files import reader
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path
from opkit.errors import OpkitError

_HOME = "/app"

# 65532 is the unprivileged user of distroless images.
_DOCKERFILE = """\
# Created by opkit generate. You can edit this file; only --force overwrites it.
# Build it in this directory: docker build -t IMAGE .
ARG PYTHON=python:{python}-slim
{listing}
FROM ${{PYTHON}} AS build
WORKDIR {home}
RUN ["python", "-m", "venv", "/venv"]
{install}

FROM ${{PYTHON}}
ENV PATH=/venv/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
COPY --from=build /venv /venv
WORKDIR {home}
COPY . {home}{project}
# Any user ID can read the files, because OpenShift assigns its own. Elsewhere, runAsNonRoot needs a numeric USER.
RUN ["chmod", "-R", "a+rX", "{home}"]
ENV HOME=/tmp
USER 65532:65532
# As PID 1, dumb-init reaps orphaned processes. It forwards signals only to opkit, so that handlers can finish.
ENTRYPOINT ["/venv/bin/dumb-init", "--single-child", "--", "/venv/bin/opkit"]
CMD {command}
"""

_PIP = ("/venv/bin/pip", "install", "--no-cache-dir")
_RUNTIME = ("dumb-init", "uvloop")
_GIT = "command -v git || (apt-get update && apt-get install -y --no-install-recommends git openssh-client)"

_LIST = "dependencies.txt"
_PRINT_LIST = f"print(*names, sep='\\n', file=open('{_LIST}', 'w'))"
_FROM_TOML = f"import tomllib; names = tomllib.load(open('{PROJECT}', 'rb'))['project'].get('dependencies', [])"
_FROM_REPORT = "import json; names = json.load(open('report.json'))['install'][0]['metadata'].get('requires_dist', [])"

# A dependency on a path, in the syntax of pip, Hatch or Poetry.
_PATH_DEPENDENCY = re.compile(r"@\s*(file:|\{root:)|[{,]\s*path\s*=")

# A source of opkit that an image build can reach: a URL, or a file inside the project.
_NAME = r"(?<![\w.-])opkit[-_.]k8s"
_REMOTE = r"(?:git\+)?(?:https?|ssh)://"
_WHEEL_INSIDE = r"(?![/~]|\.\./)[\w./-]*opkit_k8s-[^/\s]*\.(?:whl|tar\.gz)"
_LISTED_SOURCE = re.compile(
    rf"{_NAME}\s*(?:\[[^\]]*\])?\s*@\s*(?:{_REMOTE}|git\+file://)"
    rf"|^\s*(?:-e\s+)?{_REMOTE}\S*(?:#egg={_NAME}|/opkit\.git\b|/opkit_k8s-)|^\s*{_WHEEL_INSIDE}",
    re.IGNORECASE | re.MULTILINE,
)
_LOCKED = re.compile(rf'^name = "{DISTRIBUTION}"\n(?:version = .*\n)?source = (.*)', re.MULTILINE)
_LOCAL_PACKAGE = re.compile(r'^name = "(.+)"\n(?:version = .*\n)?source = \{ (?:editable|directory|path|virtual)', re.M)
_LOCKED_SOURCE = re.compile(rf'\{{ (?:git = |url = |registry = "{_REMOTE}|path = "{_WHEEL_INSIDE})')

_KUBERNETES_CLIENT = re.compile(r"(?<![\w./-])kubernetes(?![\w./-])")
_WEBHOOKS_EXTRA = re.compile(r"\[(?:[\w\s-]+,)*\s*webhooks\s*[,\]]|\bcryptography\b")


@dataclasses.dataclass(frozen=True, slots=True)
class BuildContext:
    """Store the Docker build context, which becomes `/app`, and the `opkit run` arguments that name its handlers."""

    folder: Path
    handlers: tuple[str, ...]

    @classmethod
    def of(cls, paths: Iterable[str], modules: Iterable[str]) -> BuildContext:
        """
        Return the build context for the given handler paths and modules. Modules must be in the current directory.
        """
        places = [_resolve_handlers_path(Path(path).absolute()) for path in paths]
        modules = tuple(modules)
        roots = [*map(_import_root, places), *([Path.cwd()] if modules else [])]
        folder = Path(os.path.commonpath(roots))
        found = [(Path(_HOME) / path.relative_to(folder)).as_posix() for path in places]
        return cls(folder, (*found, *(f"--module={module}" for module in modules)))


class Image:
    """Generate the Dockerfile for an operator's container image."""

    def __init__(self, source: BuildContext, plan: Plan, installation: Installation, opkit: OpkitSource | None) -> None:
        """Read the project's dependencies. `opkit` is the `--opkit-source` value, if given. Raises `OpkitError`."""
        self._source = source
        self._extras = _extras(plan, installation)
        self._file = file.name if (file := dependency_file(source.folder)) else None
        self._dependencies = _without_comments(source.folder / self._file) if self._file else ""
        self._locked = _LOCKED.search(self._dependencies) if self._file == LOCK else None
        self._lists_dependencies = self._file == PROJECT and not _has_path_dependency(source.folder)
        if self._file == LOCK:
            is_listed = bool(self._locked and _LOCKED_SOURCE.match(self._locked[1]))
        else:
            is_listed = bool(_LISTED_SOURCE.search(self._dependencies))
        if is_listed and opkit is not None:
            raise OpkitError(
                f"{self._file} already says where to install opkit from; change it there, or omit --opkit-source"
            )
        self.opkit = None if is_listed else opkit or OpkitSource()
        """Where the Dockerfile installs opkit from; `None` if the project's dependencies include it."""

    def dockerfile(self) -> str:
        """Return the contents of the Dockerfile. Raises `OpkitError`."""
        return _DOCKERFILE.format(
            python=PythonRequirements(self._source.folder).choose(),
            home=_HOME,
            listing="".join(f"{line}\n" for line in self._list_dependencies()),
            install="\n".join(self._install()),
            project="".join(f"\n{line}" for line in self._install_project()),
            command=json.dumps(["run", *self._source.handlers]),
        )

    def _list_dependencies(self) -> Iterator[str]:
        """Yield the stage that writes the dependencies of pyproject.toml into a requirements file."""
        if not self._lists_dependencies:
            return
        yield ""
        yield "# The next stage reads only this list, so it stays cached until the dependencies change."
        yield "FROM ${PYTHON} AS dependencies"
        yield f"WORKDIR {_HOME}"
        if has_static_dependencies(self._source.folder / PROJECT):
            yield f"COPY {PROJECT} {_HOME}/"
            yield _run("python", "-c", f"{_FROM_TOML}; {_PRINT_LIST}")
        else:
            yield f"COPY . {_HOME}"
            yield _run("pip", "install", "--dry-run", "--no-deps", "--report", "report.json", ".")
            yield _run("python", "-c", f"{_FROM_REPORT}; {_PRINT_LIST}")

    def _install_project(self) -> Iterator[str]:
        """Yield the instructions that install the project itself, after its listed dependencies."""
        if self._lists_dependencies:
            yield _run(*_PIP, "--no-deps", ".")
            yield _run(_PIP[0], "check")

    def _install(self) -> Iterator[str]:
        """Yield the instructions that install opkit and the project's dependencies, from as few files as possible."""
        url = self.opkit.url if self.opkit is not None else None
        if re.search(r"git\+|\bgit = ", f"{url} {self._dependencies}"):
            yield _run("sh", "-c", _GIT)
        yield from self._install_with_uv() if self._file == LOCK else self._install_with_pip()

    def _install_with_uv(self) -> Iterator[str]:
        skipped = ("--no-install-package", DISTRIBUTION) if self._locked and self.opkit else ()
        sync = ("uv", "sync", "--frozen", "--no-dev", "--no-editable")
        install = ("uv", "pip", "install", "--no-sources", "--python", "/venv")
        yield _run("pip", "install", "--no-cache-dir", "uv")
        yield "ENV UV_PROJECT_ENVIRONMENT=/venv UV_NO_CACHE=1"
        yield "# The last stage has only the base image's Python."
        yield "ENV UV_PYTHON=/venv/bin/python UV_PYTHON_DOWNLOADS=never"
        yield f"COPY {PROJECT} {LOCK} {_HOME}/"
        yield _run(*sync, *skipped, "--no-install-local")
        # These come second, because that `uv sync` removes packages that are not in the lock file.
        yield _run(*install, *_RUNTIME)
        yield from self._copy_wheel()
        yield from self._install_opkit(*install)
        yield f"COPY . {_HOME}"
        # uv ignores the skipped package beside --only-install-local.
        local = [name for name in _LOCAL_PACKAGE.findall(self._dependencies) if name != DISTRIBUTION]
        selected = [f"--only-install-package={name}" for name in local] if skipped else ["--only-install-local"]
        yield _run(*sync, "--inexact", *(selected or skipped))
        yield from self._check_lock(*install)
        if self.opkit is not None:
            yield from _check("uv", "pip", "check", "--python", "/venv")

    def _check_lock(self, *install: str) -> Iterator[str]:
        """Yield the instructions that fail if uv.lock is out of date. They need the whole project."""
        project = self._source.folder
        sources = list(locked_sources(project / LOCK))
        absent = {name for name, _, location in sources if not _is_reachable(project, location)}
        if not absent:
            yield _run("uv", "lock", "--check")
        elif has_static_dependencies(project / PROJECT):  # otherwise, `uv pip check` sees the installed project
            # uv would resolve these again, and a branch may have moved.
            unchecked = sorted(absent | {name for name, kind, _ in sources if kind in ("git", "url")})
            yield f"# If this fails, run `uv lock`. Its own check needs the source of {', '.join(sorted(absent))}."
            yield _run("python", "-c", f"print(*{unchecked}, sep='\\n', file=open('unchecked.txt', 'w'))")
            yield _run(*install, "--check", "--excludes", "unchecked.txt", "-r", PROJECT)

    def _install_with_pip(self) -> Iterator[str]:
        yield _run(*_PIP, *_RUNTIME)
        yield from self._copy_wheel()
        project: tuple[str, ...] = ()
        if self._file == REQUIREMENTS:
            yield from self._copy_requirements()
            project = ("-r", REQUIREMENTS)
        elif self._lists_dependencies:
            yield f"COPY --from=dependencies {_HOME}/{_LIST} {_HOME}/"
            project = ("-r", _LIST)
        elif self._file == PROJECT:
            yield f"COPY . {_HOME}"
            project = (".",)
        if self.opkit is None:
            yield _run(*_PIP, *project)
        elif self._file == REQUIREMENTS and has_hashes(self._source.folder / REQUIREMENTS):
            # pip can't mix requirements with and without hashes. The project's come last, so that its pins win.
            yield from self._install_opkit(*_PIP)
            yield _run(*_PIP, *project)
            yield from _check(_PIP[0], "check")
        else:
            # In one call, pip resolves both sets of requirements together. If the project lists opkit by name, older
            # versions of pip look for it on PyPI unless its source is also given without extras.
            bare = (self.opkit.requirement(()),) if project else ()
            yield from self._install_opkit(*_PIP, *project, *bare)

    def _copy_requirements(self) -> Iterator[str]:
        paths = needed_paths(self._source.folder / REQUIREMENTS)
        if paths is None:
            yield f"COPY . {_HOME}"
        for path in paths or ():
            yield f"COPY {path} {_HOME}/{path}"

    def _copy_wheel(self) -> Iterator[str]:
        if self.opkit is not None and self.opkit.wheel is not None:
            yield f"COPY {self.opkit.wheel} {_HOME}/{Path(self.opkit.wheel).parent}/"

    def _install_opkit(self, *installer: str) -> Iterator[str]:
        if self.opkit is not None:
            yield "# opkit is not on PyPI, so it is installed from a wheel or a URL."
            yield _run(*installer, self.opkit.requirement(self._extras))


def _is_reachable(project: Path, location: str) -> bool:
    """Return whether an image build can read a path or URL of the lock file."""
    if location == "." or "://" in location:
        return True
    if os.path.isabs(location) or not (project / location).resolve().is_relative_to(project.resolve()):
        return False
    # The generated .dockerignore, which may not exist yet, omits hidden directories.
    return not location.startswith(".") and not IgnoreRules.of(project).excludes(location)


def _has_path_dependency(project: Path) -> bool:
    files = (file for name in (PROJECT, "setup.py", "setup.cfg") if (file := project / name).is_file())
    return any(_PATH_DEPENDENCY.search(_without_comments(file)) for file in files)


def _check(*command: str) -> Iterator[str]:
    yield "# Fail if the second installation has replaced a package that the first one needs, such as kopf."
    yield _run(*command)


def _run(*words: str) -> str:
    return f"RUN {json.dumps(words)}"


def _without_comments(file: Path) -> str:
    try:
        return re.sub(r"(^|[ \t])#.*", "", reader.read_text(file), flags=re.MULTILINE)
    except reader.FileError as error:
        raise OpkitError(str(error)) from error
    except OSError as error:
        raise OpkitError(f"cannot read {file}: {error.strerror}") from error


def missing_extra_notes(plan: Plan, source: BuildContext, installation: Installation) -> Iterator[str]:
    """Yield a line for each needed extra of opkit that the project's Dockerfile doesn't appear to install."""
    files = [file for name in ("Dockerfile", *DEPENDENCY_FILES) if (file := source.folder / name).is_file()]
    if source.folder / "Dockerfile" not in files:
        return

    def lacks(requirement: re.Pattern[str]) -> bool:
        return not any(requirement.search(_without_comments(file)) for file in files)

    if _uses_kubernetes_models(plan) and lacks(_KUBERNETES_CLIENT):
        yield (
            "the handlers use models of the kubernetes client, which the image does not appear to install; add "
            "kubernetes>=37 to the dependency file, or run `opkit generate dockerfile --force`"
        )
    if installation.webhook_certs is Certificates.AUTO and lacks(_WEBHOOKS_EXTRA):
        yield (
            "--webhook-certs auto needs opkit's extra `webhooks`, which the image does not appear to install; add it "
            "where the Dockerfile or the dependency file names opkit, as in [metrics,webhooks]"
        )


def file_with_legacy_opkit(source: BuildContext, *, keeps_dockerfile: bool) -> Path | None:
    """Return the project's file that makes its image install a release which rejects the current names of options."""
    files = [source.folder / "Dockerfile" if keeps_dockerfile else None, dependency_file(source.folder)]
    return next((one for one in files if one and one.is_file() and names_legacy_release(_without_comments(one))), None)


def outside_dependency_notes(source: BuildContext) -> Iterator[str]:
    """Yield a line if the project's dependency file is above the build context, as with `src/handlers.py`."""
    above = (folder for folder in source.folder.parents if folder.is_relative_to(Path.cwd()))
    if dependency_file(source.folder) is None and (file := next(filter(None, map(dependency_file, above)), None)):
        yield (
            f"a generated image does not install {short_path(str(file))}, because it is outside the build context "
            f"{short_path(str(source.folder))}; list the handlers' dependencies in a requirements.txt there, or name "
            "the handlers with -m, which makes the current directory the build context"
        )


def kopf_pin_notes(source: BuildContext, kept: Path | None) -> Iterator[str]:
    """Yield a line if the project excludes every supported kopf, and one if the Dockerfile `kept` would accept that."""
    file = dependency_file(source.folder)
    python = DEFAULT
    with contextlib.suppress(OpkitError):  # an error only if a Dockerfile is generated
        python = PythonRequirements(source.folder).choose()
    if file is None or (conflict := kopf_conflict(file, python)) is None:
        return
    needed = kopf_version.REQUIREMENT
    fix = f"run `uv add '{needed}'`" if file.name == LOCK else "change or remove that requirement"
    yield f"{conflict}, but opkit needs {needed}; {fix} before you build the image"
    if kept is not None and kept.is_file() and _replaces_kopf(kept):
        yield (
            f"{kept} installs the project's requirements after opkit, so pip would downgrade or replace kopf, and the "
            "operator would not start; install both in one pip call, as `opkit generate dockerfile --force` does"
        )


def _replaces_kopf(dockerfile: Path) -> bool:
    """Return whether a Dockerfile installs opkit, then the project's requirements, and does not check the result."""
    text = re.sub(r'\\\n|[",\[\]]', " ", _without_comments(dockerfile))
    calls = [one.split() for one in re.findall(r"\bpip3?\s+((?:install|check)\b[^\n;&]*)", text)]
    last = max((index for index, words in enumerate(calls) if "opkit" in "".join(words)), default=len(calls))
    later = {word for words in calls[last + 1 :] for word in words}
    return "check" not in later and not later.isdisjoint({"-r", "--requirement", "."})


def _extras(plan: Plan, installation: Installation) -> list[str]:
    """Return the pip extras of opkit, such as `metrics`, that the image needs for these handlers."""
    clients = {library.replace("_", "-") for handler in plan.handlers() for _, library in handler.clients}
    needed = {
        "kubernetes": _uses_kubernetes_models(plan),
        "metrics": True,
        "models": plan.classes,
        "webhooks": installation.webhook_certs is Certificates.AUTO,
    }
    return sorted({*clients, *(name for name, is_needed in needed.items() if is_needed)})


def _uses_kubernetes_models(plan: Plan) -> bool:
    """Return whether a decorator, a handler's parameter or a resource class has a model of the `kubernetes` client."""
    types = [argument.type for handler in plan.handlers() for argument in handler.typed]
    types += [part.form for declaration in plan.classes for part in declaration.function.__opkit_parts__.values()]
    if plan.names_kubernetes_models or not types:
        return plan.names_kubernetes_models
    from opkit._crd import models  # loads pydantic

    # An `opkit.Object` is no pydantic type. Its parts are in the list.
    return any(models.uses_kubernetes_models(type_) for type_ in types if not hasattr(type_, "__opkit_parts__"))


def _resolve_handlers_path(path: Path) -> Path:
    """Return a directory's handlers.py, or else the path itself, so that `.` and `handlers.py` give the same output."""
    handlers = path / "handlers.py"
    return handlers if handlers.is_file() else path


def _import_root(path: Path) -> Path:
    """Return the import root for a path: the parent of a file or package, or else the directory itself."""
    return path if path.is_dir() and not (path / "__init__.py").is_file() else path.parent
