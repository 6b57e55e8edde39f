"""Say which file a generated Dockerfile installs, and where the image differs from what that file says."""

from collections.abc import Iterator

from opkit._generate.image.install_steps import Contents
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.image.project_layout import Layout, Project, unsupported_version_plugins
from opkit._generate.image.requirements import (
    POETRY_LOCK,
    PROJECT,
    REQUIREMENTS,
    UV_LOCK,
    conflicts,
    name_in,
    opkit_requirements,
    toml_error,
)
from opkit._registry.plan.printing import short_path


def notes(contents: Contents, dockerfile: str) -> Iterator[str]:
    project = contents.project
    if project.file is None:
        missing = short_path(str(project.folder / REQUIREMENTS))
        yield f"the image installs only opkit; list any other dependencies in {missing}"
    else:
        yield f"the image installs {short_path(str(project.folder / project.file))}, and no other list of dependencies"
    yield from _invalid_files(project)
    yield from _ignored_member(contents)
    yield from _ignored_sources(project)
    yield from _lock_conflicts(contents) if contents.opkit else _missing_extras(contents)
    yield from _other_wheel_notes(project)
    yield from _version_notes(project, dockerfile)


def _invalid_files(project: Project) -> Iterator[str]:
    lock_files = [project.file] if project.file in (UV_LOCK, POETRY_LOCK) else []
    for name in (PROJECT, *lock_files):
        if error := toml_error(project.folder / name):
            yield f"{error}, and generate the Dockerfile again"


def _ignored_sources(project: Project) -> Iterator[str]:
    if project.layout is Layout.PYPROJECT and project.table("tool.uv").keys() & {"sources", "index"}:
        yield (
            f"without a {UV_LOCK} here, the image ignores the sources and indexes in [tool.uv], and looks for those "
            "packages on PyPI; run `uv lock`, and generate the Dockerfile again"
        )


def _ignored_member(contents: Contents) -> Iterator[str]:
    for package in contents.project.locked:
        if package.is_local and not package.is_main and f"{contents.subdirectory}/".startswith(f"{package.location}/"):
            yield (
                f"the image ignores the dependencies of {package.name}, which has the handlers; add {package.name} to "
                f"the dependencies in the top {PROJECT}, lock, and generate the Dockerfile again"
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
    for plugin in unsupported_version_plugins(project.folder) if project.installs_itself else ():
        yield (
            f"{plugin} takes the project's version from git, which the image build does not have; configure its "
            f"default version, or set a static one in {PROJECT}"
        )
