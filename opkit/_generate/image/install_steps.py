"""Map a project's layout to the Dockerfile instructions that install it. The table is at the end."""

import dataclasses
import json
import posixpath
import re
from collections.abc import Callable, Iterator, Sequence

from opkit._generate.image.build_context import HOME
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.image.project_layout import Layout, Project
from opkit._generate.image.requirements import (
    POETRY_LOCK,
    PROJECT,
    REQUIREMENTS,
    UV_LOCK,
    conflicts,
    has_hashes,
    has_static_dependencies,
    needed_paths,
)
from opkit._generate.image.wheel import DISTRIBUTION

_COPY_ALL = f"COPY . {HOME}"
_PIP = ("/venv/bin/pip", "install", "--no-cache-dir")
_PIP_CHECK = ("/venv/bin/pip", "check")
_UV_PIP = ("uv", "pip", "install", "--no-sources", "--python", "/venv")
# A plugin may need git, and the lock file already has its effect on the dependencies.
_POETRY = ("poetry", "install", "--no-interaction", "--no-plugins", "--only=main", "--compile")
_RUNTIME = ("dumb-init", "uvloop")
_GIT = (
    "command -v git || (apt-get update && apt-get install -y --no-install-recommends git openssh-client) || "
    "echo 'Continuing without git.'"
)

_LOCKED = "/venv/locked.txt"
_LIST = "dependencies.txt"
_PRINT_LIST = f"print(*names, sep='\\n', file=open('{_LIST}', 'w'))"
_FROM_TOML = f"import tomllib; names = tomllib.load(open('{PROJECT}', 'rb'))['project'].get('dependencies', [])"
_FROM_REPORT = "import json; names = json.load(open('report.json'))['install'][0]['metadata'].get('requires_dist', [])"


@dataclasses.dataclass(frozen=True, slots=True)
class Contents:
    project: Project
    opkit: OpkitSource | None
    """Where opkit comes from; `None` if the project's dependencies include it."""
    extras: Sequence[str]
    subdirectory: str
    """The handlers' directory, if that is not the project's."""


@dataclasses.dataclass(frozen=True, slots=True)
class Steps:
    """Store the instructions for each stage of a Dockerfile."""

    build: Sequence[str]
    """These fill /venv, from as few of the project's files as possible."""
    final: Sequence[str] = (_COPY_ALL,)
    """These put the project into the image."""
    first_stage: Sequence[str] = ()


def steps_for(contents: Contents) -> Steps:
    """Return the instructions that install opkit, a project and its dependencies."""
    steps = _STEPS[contents.project.layout](contents)
    git = ["# For dependencies from git. If there are none, you can remove this step.", _run("sh", "-c", _GIT)]
    return dataclasses.replace(steps, build=[*git, *steps.build], final=[*steps.final, *_extend_module_path(contents)])


def _extend_module_path(contents: Contents) -> Iterator[str]:
    """Yield the instructions that make the project's code importable, whether or not it is installed."""
    paths = [HOME] if contents.subdirectory else []
    if contents.project.has_src:
        paths.append(f"{HOME}/src")
    if paths:
        file = "open(site.getsitepackages()[0] + '/project.pth', 'w')"
        yield "# Make the project importable. PYTHONPATH would let its files hide the standard library."
        yield _run("/venv/bin/python", "-c", f"import site; print(*{paths}, sep='\\n', file={file})")


def _handlers_only(contents: Contents) -> Steps:
    return Steps([*_prepare_pip(contents), *_install_opkit(contents, *_PIP)])


def _requirements(contents: Contents) -> Steps:
    project = contents.project
    paths = needed_paths(project.folder / REQUIREMENTS)
    build = [*_prepare_pip(contents), *(_copy_project(project) if paths is None else map(_copy, paths))]
    if contents.opkit and has_hashes(project.folder / REQUIREMENTS):
        # pip can't mix requirements with and without hashes. The project's come last, so that its pins win.
        build += [*_install_opkit(contents, *_PIP), _run(*_PIP, "-r", REQUIREMENTS), *_check(*_PIP_CHECK)]
    else:
        build += _install_together(contents, REQUIREMENTS)
    return Steps(build, [_copy_built_project(project) if paths is None else _COPY_ALL])


def _pyproject(contents: Contents) -> Steps:
    project = contents.project
    build = [*_prepare_pip(contents)]
    first_stage = []
    if project.has_path_dependency:
        build += _list_dependencies(project)
    else:
        first_stage = [
            "",
            "# The next stage reads only this list, so it stays cached until the dependencies change.",
            "FROM ${PYTHON} AS dependencies",
            f"WORKDIR {HOME}",
            *_list_dependencies(project),
        ]
        build.append(f"COPY --from=dependencies {HOME}/{_LIST} {HOME}/")
    build += _install_together(contents, _LIST)
    if not project.installs_itself:
        return Steps(build, first_stage=first_stage)
    return Steps(build, [*_copy_project(project), *_install_project(project), _run(*_PIP_CHECK)], first_stage)


def _list_dependencies(project: Project) -> Iterator[str]:
    """Yield the instructions that write the project's dependencies into a requirements file."""
    has_paths = project.has_path_dependency
    # Only the build backend expands a variable in a path.
    if has_static_dependencies(project.folder / PROJECT) and not (has_paths and project.is_package):
        yield _COPY_ALL if has_paths else f"COPY {PROJECT} {HOME}/"
        yield _run("python", "-c", f"{_FROM_TOML}; {_PRINT_LIST}")
    else:
        yield from _copy_project(project)
        yield from _build(project, "pip", "install", "--dry-run", "--no-deps", "--report", "report.json", ".")
        yield _run("python", "-c", f"{_FROM_REPORT}; {_PRINT_LIST}")


def _uv(contents: Contents) -> Steps:
    project = contents.project
    skipped = ("--no-install-package", DISTRIBUTION) if project.locked_opkit and contents.opkit else ()
    sync = ("uv", "sync", "--frozen", "--no-dev", *(() if _is_editable(project) else ("--no-editable",)))
    local = [*_copy_project(project), *_build(project, *sync, "--inexact", *skipped), *_check_uv_lock(project)]
    build = [
        _run("pip", "install", "--no-cache-dir", project.uv_requirement),
        "ENV UV_PROJECT_ENVIRONMENT=/venv UV_NO_CACHE=1",
        "# Without bytecode, each start compiles the packages. A hash keeps it valid if a builder rounds file times.",
        "ENV UV_COMPILE_BYTECODE=1 PYC_INVALIDATION_MODE=CHECKED_HASH",
        "# The last stage has only the base image's Python.",
        "ENV UV_PYTHON=/venv/bin/python UV_PYTHON_DOWNLOADS=never",
        f"COPY {PROJECT} {UV_LOCK} {HOME}/",
        _run(*sync, *skipped, "--no-install-local"),  # uv 0.8.22 has that option
        # These come second, because that `uv sync` removes packages that are not in the lock file.
        *_add_to_locked(contents, _UV_PIP, local),
        *(_check("uv", "pip", "check", "--python", "/venv") if contents.opkit else ()),
    ]
    return Steps(build, [_copy_built_project(project)])


def _check_uv_lock(project: Project) -> Iterator[str]:
    """Yield the instructions that fail if uv.lock is out of date. They need the whole project."""
    absent = {package.name for package in project.locked if not project.can_read(package)}
    if not absent:
        yield _run("uv", "lock", "--check")
    elif has_static_dependencies(project.folder / PROJECT):  # otherwise, `uv pip check` sees the installed project
        # uv would resolve these again, and a branch may have moved.
        unchecked = sorted(absent | {package.name for package in project.locked if package.kind in ("git", "url")})
        yield f"# If this fails, run `uv lock`. Its own check needs the source of {', '.join(sorted(absent))}."
        yield _run("python", "-c", f"print(*{unchecked}, sep='\\n', file=open('unchecked.txt', 'w'))")
        yield _run(*_UV_PIP, "--check", "--excludes", "unchecked.txt", "-r", PROJECT)


def _poetry(contents: Contents) -> Steps:
    project = contents.project
    build = [
        _run("pip", "install", "--no-cache-dir", project.poetry_requirement),
        "ENV VIRTUAL_ENV=/venv",
        *_copy_for_poetry(project),
        _run(*_POETRY, "--no-root", "--no-directory"),
        *_add_to_locked(contents, _PIP, [*_copy_project(project), *_install_poetry_directories(project)]),
    ]
    if project.installs_itself and project.table("build-system"):
        build += _install_project(project)
    elif project.installs_itself:  # pip would build it with setuptools
        build.append(_run("poetry", "install", "--no-plugins", "--only-root"))
    if _replaced_packages(contents):
        build += _check(*_PIP_CHECK)
    return Steps(build, [_copy_built_project(project)])


def _copy_for_poetry(project: Project) -> Iterator[str]:
    if project.file != POETRY_LOCK:
        yield from _copy_project(project)  # resolving may read any file
        return
    yield f"COPY {PROJECT} {POETRY_LOCK} {HOME}/"
    if project.license_file:  # Poetry reads it even with --no-root
        yield _copy(project.license_file)
    for package in project.locked:
        if package.kind == "file" and package.is_main and project.can_read(package):
            yield _copy(package.location)


def _install_poetry_directories(project: Project) -> Iterator[str]:
    directories = [package for package in project.locked if package.kind == "directory" and package.is_main]
    others = [package for package in directories if package.name != DISTRIBUTION or project.can_read(package)]
    if others and others != directories:  # Poetry can't skip only the checkout of opkit
        yield _run(*_PIP, "--no-deps", *(posixpath.join(".", package.location) for package in others))
    elif others or project.file != POETRY_LOCK:
        yield _run(*_POETRY, "--no-root")


def _add_to_locked(contents: Contents, installer: Sequence[str], local: Sequence[str]) -> Iterator[str]:
    """Yield the instructions that add opkit and the runtime's packages, and those that install the `local` ones."""
    if names := _replaced_packages(contents):
        yield from local  # first, because they restore the locked versions
        yield f"# opkit replaces the locked {', '.join(names)}. Update the lock file, and generate this file again."
        yield _run(*installer, *_RUNTIME)
        yield from _install_opkit(contents, *installer)
        return
    yield "# What follows must not replace a locked version. If it fails, update that package in the lock file."
    yield _run("sh", "-c", f"pip --python /venv list --format=freeze --exclude {DISTRIBUTION} > {_LOCKED}")
    yield _run(*installer, "-c", _LOCKED, *_RUNTIME)
    yield from _copy_wheel(contents)
    yield from _install_opkit(contents, *installer, "-c", _LOCKED)
    yield from local


def _replaced_packages(contents: Contents) -> list[str]:
    """Return the locked packages that the image upgrades, because opkit can't use their versions."""
    return sorted(conflicts(contents.project.locked, contents.extras)) if contents.opkit else []


def _prepare_pip(contents: Contents) -> Iterator[str]:
    yield _run(*_PIP, *_RUNTIME)
    yield from _copy_wheel(contents)


def _install_together(contents: Contents, requirements: str) -> Iterator[str]:
    """Yield one pip call, which resolves a requirements file together with opkit's requirements."""
    if contents.opkit is None:
        yield _run(*_PIP, "-r", requirements)
    else:
        # If the project lists opkit by name, older versions of pip look for it on PyPI unless its source is also given
        # without extras.
        yield from _install_opkit(contents, *_PIP, "-r", requirements, contents.opkit.requirement(()))


def _copy_wheel(contents: Contents) -> Iterator[str]:
    if contents.opkit and contents.opkit.wheel:
        yield f"COPY {contents.opkit.wheel} {HOME}/{posixpath.dirname(contents.opkit.wheel)}/"


def _install_opkit(contents: Contents, *installer: str) -> Iterator[str]:
    if contents.opkit:
        yield "# opkit is not on PyPI, so it is installed from a wheel or a URL."
        yield _run(*installer, contents.opkit.requirement(contents.extras))


def _copy_project(project: Project) -> Iterator[str]:
    """Yield the instructions that give a stage what it needs to build the project."""
    yield _COPY_ALL
    for variable, default in project.version_variables.items():
        yield "# The build has no git history, so pass the project's version with --build-arg."
        yield f"ARG {variable}={default}"


def _copy_built_project(project: Project) -> str:
    # The build may have written a version module or an extension into the source tree.
    return f"COPY --from=build {HOME} {HOME}" if _is_editable(project) else _COPY_ALL


def _install_project(project: Project) -> Iterator[str]:
    return _build(project, *_PIP, "--no-deps", *(["-e"] if _is_editable(project) else []), ".")


def _is_editable(project: Project) -> bool:
    """Return whether a wheel could lack files: setuptools omits unlisted data, and a plugin may ask git for it."""
    return (
        bool(project.version_variables) or project.has_unlisted_modules or (project.has_src and project.uses_setuptools)
    )


def _build(project: Project, *command: str) -> Iterator[str]:
    if project.has_unlisted_modules:
        yield "# The project does not list its modules, and setuptools would reject a second one, or a directory."
        yield _run("sh", "-c", "printf '[options]\\npackage_dir = =.\\n' > .setuptools.cfg")
        command = ("env", "DIST_EXTRA_CONFIG=.setuptools.cfg", *command)
    yield _run(*command)


def _check(*command: str) -> Iterator[str]:
    yield "# Fail if the second installation has replaced a package that the first one needs, such as kopf."
    yield _run(*command)


def _copy(path: str) -> str:
    paths = [path, f"{HOME}/{path}"]
    return f"COPY {json.dumps(paths) if re.search(r'[^-+./0-9A-Z_a-z]', path) else ' '.join(paths)}"


def _run(*words: str) -> str:
    return f"RUN {json.dumps(words)}"


_STEPS: dict[Layout, Callable[[Contents], Steps]] = {
    Layout.UV: _uv,
    Layout.REQUIREMENTS: _requirements,
    Layout.POETRY: _poetry,
    Layout.PYPROJECT: _pyproject,
    Layout.HANDLERS_ONLY: _handlers_only,
}
