"""Describe what a generated Dockerfile ignores or can't install in a project, and what to do about it."""

from collections.abc import Iterator
from pathlib import Path

from opkit._generate.image import git_version, python_version
from opkit._generate.image.install_steps import Contents
from opkit._generate.image.lock_files import conflicts, opkit_requirements, without_wheel
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.image.project_layout import Layout, Project
from opkit._generate.image.requirements import (
    POETRY_LOCK,
    PROJECT,
    REQUIREMENTS,
    SETUP,
    UV_LOCK,
    dependency_file,
    local_paths,
    name_in,
    read_toml,
    requirements_in,
    table_at,
    toml_error,
)
from opkit._generate.image.wheel import DISTRIBUTION
from opkit._registry.plan.printing import short_path

_LIST_THEM = f"list its Python packages in {REQUIREMENTS}"
_INCLUDE_IT = f"put the line `-r {{file}}` into {REQUIREMENTS}"

# How the versions in each kind of file get into an image. The first pattern that matches a file applies.
_LOCK_FILES = {
    POETRY_LOCK: f"remove {{used}}, or run `poetry export -o {REQUIREMENTS}` with poetry-plugin-export",
    "pdm.lock": f"run `pdm export --prod -o {REQUIREMENTS}`",
    "Pipfile.lock": f"run `pipenv requirements > {REQUIREMENTS}`",
    "pylock*.toml": f"export {REQUIREMENTS} with the tool that wrote it",
    "pixi.lock": _LIST_THEM,
    "conda-lock.y*ml": _LIST_THEM,
    "requirements.lock": _INCLUDE_IT,
    "requirements[-_.]lock.txt": _INCLUDE_IT,
    "constraints.txt": f"list the dependencies in {REQUIREMENTS}, with the line `-c {{file}}`",
    REQUIREMENTS: "add its packages to the project",
}

# Beside a lock file or requirements.txt, these are usually its input, or for development.
_OTHER_LISTS = {
    "Pipfile": f"run `pipenv lock && pipenv requirements > {REQUIREMENTS}`",
    "environment.y*ml": _LIST_THEM,
    "pixi.toml": _LIST_THEM,
    "requirements.in": "run `pip-compile requirements.in`",
    "*requirements*.txt": _INCLUDE_IT,
    "requirements/*.txt": _INCLUDE_IT,
}


def notes(contents: Contents, dockerfile: str) -> Iterator[str]:
    """Yield the notes on a new Dockerfile."""
    project = contents.project
    yield from _invalid_files(project)
    yield from _ignored_files(project)
    if project.layout is Layout.REQUIREMENTS:
        yield from _requirements_notes(project)
    yield from _ignored_member(contents)
    yield from _ignored_subprojects(contents)
    yield from _ignored_declarations(project)
    yield from _ignored_workspace(project)
    yield from _unreadable_packages(project)
    yield from _missing_wheels(project)
    yield from _lock_conflicts(contents) if contents.opkit else _missing_extras(contents)
    yield from _other_wheel_notes(project)
    yield from _version_notes(project, dockerfile)


def _invalid_files(project: Project) -> Iterator[str]:
    lock_files = [project.file] if project.file in (UV_LOCK, POETRY_LOCK) else []
    for name in (PROJECT, *lock_files):
        if error := toml_error(project.folder / name):
            yield f"{error}, and generate the Dockerfile again"


def _ignored_files(project: Project) -> Iterator[str]:
    has_lock = project.file in (UV_LOCK, POETRY_LOCK)
    remedies = _LOCK_FILES if has_lock or project.file == REQUIREMENTS else _LOCK_FILES | _OTHER_LISTS
    files: dict[str, str] = {}
    for pattern, remedy in remedies.items():
        for path in sorted(project.folder.glob(pattern)):
            files.setdefault(path.relative_to(project.folder).as_posix(), remedy)
    for name, remedy in files.items():
        if name == project.file or name in project.text:
            continue
        if has_lock:
            fix = f"get them into {project.file}, or remove that file"
        else:
            fix = remedy.format(file=name, used=project.file)
        yield (
            f"the image ignores {name}, and installs {project.file or 'only opkit'}; if the operator needs the "
            f"versions in {name}, {fix}, and generate the Dockerfile again"
        )


def _requirements_notes(project: Project) -> Iterator[str]:
    """Yield a line for each path of requirements.txt that the build lacks, and for what the file leaves out."""
    root = project.folder.resolve()
    paths = local_paths(root / REQUIREMENTS)
    for path in paths:
        if not path.is_relative_to(root):
            yield (
                f"the image build can't read {short_path(str(path))}, which {REQUIREMENTS} names; move it into the "
                "project, or use a URL"
            )
    if root in paths:
        return
    declared = [*project.table("project").get("dependencies", ()), *project.table("tool.poetry.dependencies")]
    listed = {name_in(line) for _, line in requirements_in(root / REQUIREMENTS)}
    if missing := sorted({name_in(str(line)) for line in declared} - listed - {"python", DISTRIBUTION}):
        yield (
            f"the image installs {REQUIREMENTS}, and ignores {', '.join(missing)} in {PROJECT}; add what the "
            f"operator needs to {REQUIREMENTS}"
        )
    if project.is_package and (project.has_src or project.version_variables):
        yield (
            "the image can import the project, but does not install it; if the operator needs its version or entry "
            f"points, add the line `-e .` to {REQUIREMENTS}, and generate the Dockerfile again"
        )


def _ignored_declarations(project: Project) -> Iterator[str]:
    if project.layout is Layout.POETRY and project.file != POETRY_LOCK:
        yield (
            f"the project has no {POETRY_LOCK}, so each build takes the newest allowed versions; run `poetry lock`, "
            "and generate the Dockerfile again"
        )
    if project.layout is Layout.PYPROJECT and project.table("tool.uv").keys() & {"sources", "index"}:
        yield (
            f"without a {UV_LOCK} here, the image ignores the sources and indexes in [tool.uv], and looks for those "
            "packages on PyPI; run `uv lock`, and generate the Dockerfile again"
        )
    if project.layout is Layout.HANDLERS_ONLY and project.has_setup_options:
        yield f"the image ignores setup.cfg; add a {PROJECT} with a [build-system], or a {SETUP}"
    if project.layout is Layout.HANDLERS_ONLY and project.table("dependency-groups"):
        yield f"the image ignores [dependency-groups]; list the operator's dependencies in [project] of {PROJECT}"


def _ignored_member(contents: Contents) -> Iterator[str]:
    for package in contents.project.locked:
        if package.is_local and not package.is_main and f"{contents.subdirectory}/".startswith(f"{package.location}/"):
            yield (
                f"the image ignores the dependencies of {package.name}, which has the handlers; add {package.name} to "
                f"the dependencies in the top {PROJECT}, lock, and generate the Dockerfile again"
            )


def _ignored_subprojects(contents: Contents) -> Iterator[str]:
    """Yield a line for each dependency file between the build context and the handlers that nothing refers to."""
    project = contents.project
    if project.layout is Layout.PYPROJECT and project.has_path_dependency:
        return  # only the build backend knows the paths
    used = {(project.folder / package.location).resolve() for package in project.locked if package.is_local}
    if project.layout is Layout.REQUIREMENTS:
        used.update(local_paths(project.folder / REQUIREMENTS))
    subdirectory = Path(contents.subdirectory)
    for path in (subdirectory, *subdirectory.parents)[:-1]:
        file = dependency_file((project.folder / path).resolve())
        if file and used.isdisjoint({file, file.parent}):
            line = f"-r {path.as_posix()}/{REQUIREMENTS}" if file.name == REQUIREMENTS else f"./{path.as_posix()}"
            fix = f"put the line `{line}` into {REQUIREMENTS}"
            if project.layout not in (Layout.HANDLERS_ONLY, Layout.REQUIREMENTS):
                fix = f"add them to {PROJECT}"
            yield (
                f"the image ignores the dependencies in {path.as_posix()}/{file.name}, because that is not at the top "
                f"of the build context; name that directory with --build-context, or {fix}"
            )


def _ignored_workspace(project: Project) -> Iterator[str]:
    if project.layout is not Layout.PYPROJECT:
        return
    for parent in project.folder.parents:
        members = table_at(read_toml(parent / UV_LOCK), "manifest").get("members", ())
        if (name := name_in(str(project.table("project").get("name", "")))) in members:
            yield (
                f"the image ignores the workspace's {short_path(str(parent / UV_LOCK))}, which is outside the build "
                f"context; make the workspace's root depend on {name}, and name it with --build-context"
            )


def _unreadable_packages(project: Project) -> Iterator[str]:
    for package in project.locked:
        is_replaced = package.name == DISTRIBUTION and package.kind != "file"  # Poetry can't skip a file
        if package.is_main and not project.can_read(package) and not is_replaced:
            yield (
                f"the image build can't read {package.location}, which {project.file} has for {package.name}; move it "
                "to a path in the project that .dockerignore allows, or use a URL, and lock again"
            )


def _missing_wheels(project: Project) -> Iterator[str]:
    python = python_version.choose(project.folder)
    if names := without_wheel(project.locked, python):
        yield (
            f"{project.file} has no wheel of {', '.join(names)} for Python {python}, and the base image has no "
            "compiler; if the build fails there, lock a newer version, or install a compiler in the Dockerfile"
        )


def _lock_conflicts(contents: Contents) -> Iterator[str]:
    """Yield a line for each locked version that the image loses, because opkit is installed apart from the lock."""
    project = contents.project
    if project.locked_opkit and not project.locked_opkit.is_main:
        yield (
            f"{project.file} has opkit only in a group or an extra, so the image ignores the locked versions of opkit "
            "and its dependencies; move it to the main dependencies"
        )
    update = "uv lock --upgrade-package" if project.file == UV_LOCK else "poetry update"
    for name, needed in conflicts(project.locked, contents.extras).items():
        yield (
            f"the image replaces the {name} of {project.file}, and may upgrade its dependencies, because opkit needs "
            f"{name}{needed.specifier}; run `{update} {name}`, and generate the Dockerfile again"
        )


def _missing_extras(contents: Contents) -> Iterator[str]:
    """Yield a line for each package of a needed extra that a lock file with opkit lacks."""
    project = contents.project
    locked = {package.name for package in project.locked if package.is_main}
    for needed, extras in opkit_requirements(contents.extras):
        name = name_in(needed.name)
        if project.locked and extras and name not in locked:
            yield (
                f"{project.file} lacks {name}, which the operator needs; add the extra `{extras[0]}` where {PROJECT} "
                "names opkit, and lock again"
            )


def _other_wheel_notes(project: Project) -> Iterator[str]:
    if project.has_other_wheel:
        fix = f"name that file in {PROJECT}, and lock again" if project.locked else f"name that file in {project.file}"
        yield (
            f"{project.file} has another version of opkit than you are running; to change it, generate with --force, "
            f"which writes {OpkitSource().wheel}; then {fix}"
        )


def _version_notes(project: Project, dockerfile: str) -> Iterator[str]:
    if "version" in project.table("project"):
        return
    for variable, default in project.version_variables.items():
        if variable in dockerfile:
            yield (
                f"the image build has no git history, so the project gets the version {default}; to set it, build with "
                f"--build-arg {variable}=VERSION"
            )
    for plugin in git_version.unsupported_plugins(project.folder) if project.installs_itself else ():
        yield (
            f"{plugin} takes the project's version from git, which the image build does not have; configure its "
            f"default version, or set a static one in {PROJECT}"
        )
