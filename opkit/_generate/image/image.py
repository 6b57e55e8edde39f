"""
Write the Dockerfile of an operator.

`install_steps` has the instructions for each layout of a project. opkit itself is installed from a wheel or URL
(`OpkitSource`), unless the project's dependency file already says where to get it.
"""

import json
import os
from collections.abc import Iterator

from opkit._generate.deployment_options.installation import Certificates, Installation
from opkit._generate.image import layout_notes, python_version
from opkit._generate.image.build_context import HOME, BuildContext
from opkit._generate.image.install_steps import Contents, steps_for
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.image.project_layout import Layout, Project
from opkit._generate.image.requirements import PROJECT
from opkit._registry.plan.plan import Plan
from opkit.errors import OpkitError
lazy from opkit._crd import models

# 65532 is the unprivileged user of distroless images.
_DOCKERFILE = """\
# Created by opkit generate. You can edit this file; only --force overwrites it.
# Build it in this directory: docker build -t IMAGE .
ARG PYTHON=python:{python}-slim
{first_stage}
FROM ${{PYTHON}} AS build
WORKDIR {home}
RUN ["python", "-m", "venv", "/venv"]
{build}

FROM ${{PYTHON}}
# The base image has no bytecode, so each start would compile the standard library.
RUN {compile}
ENV PATH=/venv/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
COPY --from=build /venv /venv
WORKDIR {home}
{final}
# Any user ID can read the files, because OpenShift assigns its own. Elsewhere, runAsNonRoot needs a numeric USER.
RUN ["chmod", "-R", "a+rX", "{home}"]
ENV HOME=/tmp
USER 65532:65532
# As PID 1, dumb-init reaps orphaned processes. It forwards signals only to opkit, so that handlers can finish.
ENTRYPOINT ["/venv/bin/dumb-init", "--single-child", "--", "/venv/bin/opkit"]
CMD {command}
"""

# A hash stays valid if a builder changes file times. Unlike the module's command, the function can't fail the build.
_COMPILE = (
    "import compileall, os, py_compile, re; "
    "compileall.compile_dir(os.path.dirname(os.__file__), quiet=2, rx=re.compile('/(site-packages|test|idlelib)/'), "
    "invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH)"
)


class Image:
    def __init__(self, source: BuildContext, plan: Plan, installation: Installation, opkit: OpkitSource | None) -> None:
        """Read the project's dependencies. `opkit` is the `--opkit-source` value, if given. Raises `OpkitError`."""
        project = Project(source.folder)
        if project.provides_opkit and opkit is not None:
            raise OpkitError(
                f"{project.file} already says where to install opkit from; change it there, or omit --opkit-source"
            )
        self.opkit = opkit or (None if project.provides_opkit else OpkitSource())
        """Where the Dockerfile installs opkit from; `None` if the project's dependencies include it."""
        self.has_other_wheel = project.has_other_wheel
        self._source = source
        self._contents = Contents(project, self.opkit, _extras(plan, installation), source.subdirectory)

    def dockerfile(self) -> str:
        """Return the contents of the Dockerfile. Raises `OpkitError`."""
        steps = steps_for(self._contents)
        return _DOCKERFILE.format(
            python=python_version.choose(self._source.folder),
            home=HOME,
            first_stage="".join(f"{line}\n" for line in steps.first_stage),
            build="\n".join(steps.build),
            compile=json.dumps(["python", "-c", _COMPILE]),
            final="\n".join(steps.final),
            command=json.dumps(["run", *self._source.handlers]),
        )

    def notes(self) -> Iterator[str]:
        """Yield a line for each part of the project that the Dockerfile ignores or can't install."""
        return layout_notes.notes(self._contents, self.dockerfile())

    def needed_files(self) -> list[str]:
        """Return the project's files without which the build or the operator fails, as far as they are known."""
        project = self._contents.project
        names: list[object] = [project.file]
        for handler in self._source.handlers:
            module = handler.removeprefix("--module=").replace(".", "/")
            names += [handler.removeprefix(f"{HOME}/"), f"{module}.py", f"src/{module}.py"]
        if project.installs_itself or project.locked:
            names.append(PROJECT)
        if project.installs_itself or project.layout is Layout.POETRY:
            names.append(project.license_file)
        if project.installs_itself:
            names += [project.table(table).get("readme") for table in ("project", "tool.poetry")]
        return sorted({name for name in names if isinstance(name, str) and os.path.isfile(project.folder / name)})


def _extras(plan: Plan, installation: Installation) -> list[str]:
    """Return the pip extras of opkit, such as `metrics`, that the image needs for these handlers."""
    libraries = {library for handler in plan.handlers() for _, library in handler.clients}
    clients = {library.partition(".")[0].replace("_", "-") for library in libraries}
    needed = {
        "kubernetes": uses_kubernetes_models(plan),
        "metrics": True,
        "models": plan.classes,
        "webhooks": installation.webhook_certs is Certificates.AUTO,
    }
    return sorted({*clients, *(name for name, is_needed in needed.items() if is_needed)})


def uses_kubernetes_models(plan: Plan) -> bool:
    """Return whether a decorator, a handler's parameter or a resource class has a model of the `kubernetes` client."""
    types = [argument.type for handler in plan.handlers() for argument in handler.typed]
    types += [part.form for declaration in plan.classes for part in declaration.function.__opkit_parts__.values()]
    if plan.names_kubernetes_models or not types:
        return plan.names_kubernetes_models
    # An `opkit.Object` is no pydantic type. Its parts are in the list.
    return any(models.uses_kubernetes_models(type_) for type_ in types if not hasattr(type_, "__opkit_parts__"))
