"""Create a project in each layout that `opkit generate dockerfile` supports, and lock it with the layout's own tool."""

import dataclasses
import os
import subprocess
import sys

from opkit._generate.image.wheel import build_wheel, wheel_name

OLD = "8.2.3"
WHEEL = f"_vendor/{wheel_name()}"

HANDLERS = 'import opkit\n{}\n@opkit.reconcile("configmaps")\ndef reconcile(): ...\n'
MODULES = {"handlers.py": HANDLERS.format("import models"), "models.py": ""}
FLAT = {"shop/__init__.py": "", "shop/models.py": "", "shop/handlers.py": HANDLERS.format("from . import models")}
SRC = {f"src/{name}": text for name, text in FLAT.items()}

# RANGE is the old version while the project is locked, and then allows newer ones.
PROJECT = '[project]\nname = "shop"\nversion = "1.0"\nrequires-python = ">=3.15,<4"\ndependencies = ["tenacityRANGE"]\n'
DYNAMIC = PROJECT.replace('version = "1.0"', 'dynamic = ["version"]')
POETRY_PACKAGE = '[tool.poetry]\nname = "shop"\nversion = "1.0"\n'
POETRY_APPLICATION = "[tool.poetry]\npackage-mode = false\n"
POETRY_NEEDS = """\
[tool.poetry.group.dev.dependencies]
iniconfig = "*"
[tool.poetry.dependencies]
python = "^3.15"
tenacity = "RANGE"
"""


def built_by(backend, *requirements):
    return f'[build-system]\nbuild-backend = "{backend}"\nrequires = {list(requirements)}\n'


SETUPTOOLS = built_by("setuptools.build_meta", "setuptools")
SETUPTOOLS_SCM = built_by("setuptools.build_meta", "setuptools", "setuptools-scm") + "[tool.setuptools_scm]\n"
HATCH_VCS = built_by("hatchling.build", "hatchling", "hatch-vcs") + '[tool.hatch.version]\nsource = "vcs"\n'
POETRY_CORE = built_by("poetry.core.masonry.api", "poetry-core")
LIBRARY = {"lib/pyproject.toml": f'{SETUPTOOLS}[project]\nname = "prices"\nversion = "1"\n', "lib/prices.py": ""}


@dataclasses.dataclass
class Layout:
    pyproject: str
    files: dict
    tool: str | None = None
    check: str = "assert version('shop') == '1.0'"
    """Python code that must pass in the image."""
    version_variable: str | None = None
    arguments: tuple = ()

    @property
    def script(self):
        """Return the code that checks an image: the old version, no development group, and the layout's own check."""
        return (
            "from importlib.metadata import version; from importlib import resources, util\n"
            f"assert version('tenacity') == '{OLD}' and not util.find_spec('iniconfig'); import uvloop\n{self.check}"
        )

    @property
    def build_arguments(self):
        return {self.version_variable: "1.0"} if self.version_variable else {}

    def create(self, folder):
        """Write and lock the project, generate its manifests and Dockerfile, and return the notes."""
        files = {**self.files, **({"pyproject.toml": self.pyproject} if self.pyproject else {})}
        if WHEEL in self.pyproject:
            (folder / WHEEL).parent.mkdir(parents=True)
            (folder / WHEEL).write_bytes(build_wheel())
        for allowed in (f"=={OLD}", ">=8") if self.tool else (f"=={OLD}",):
            for name, text in files.items():
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                (folder / name).write_text(text.replace("RANGE", allowed))
            if self.tool:
                self._run(folder, self.tool, "lock")
        for written_by_plugin in folder.rglob("_version.py"):
            written_by_plugin.unlink()
        handlers = "handlers.py" if "handlers.py" in files else "--module=shop.handlers"
        return self._run(folder, "opkit", "generate", *(self.arguments or [handlers]), "--out=config")

    def _run(self, folder, *words):
        environment = {**os.environ, **self.build_arguments, "PYTHONPATH": "src", "POETRY_VIRTUALENVS_CREATE": "false"}
        command = [sys.executable, "-m", *words]
        done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stderr


HAS_BYTECODE = "import os; assert os.path.exists(util.find_spec('opkit').cached) and version('shop') == '1.0'"

LAYOUTS = {
    "poetry-package": Layout(POETRY_CORE + POETRY_PACKAGE + POETRY_NEEDS, SRC, "poetry"),
    "poetry-application": Layout(POETRY_CORE + POETRY_APPLICATION + POETRY_NEEDS, MODULES, "poetry", ""),
    "poetry-without-lock": Layout(POETRY_CORE + POETRY_APPLICATION + POETRY_NEEDS, SRC, check=""),
    "poetry-without-module": Layout(POETRY_CORE + PROJECT, MODULES, "poetry", ""),
    "poetry-with-license": Layout(
        f'{POETRY_CORE}{PROJECT}license = {{file = "legal/LICENSE"}}\n', {**FLAT, "legal/LICENSE": "MIT"}, "poetry"
    ),
    "poetry-without-backend": Layout(POETRY_PACKAGE + POETRY_NEEDS, SRC, "poetry"),
    "poetry-with-paths": Layout(
        f'{POETRY_CORE}{POETRY_PACKAGE}{POETRY_NEEDS}prices = {{path = "lib", develop = true}}\n'
        f'opkit-k8s = {{path = "{WHEEL}", extras = ["metrics"]}}\n',
        FLAT | LIBRARY,
        "poetry",
        "import prices, prometheus_client",
    ),
    "dependencies-only": Layout(PROJECT, MODULES),
    "dependencies-without-version": Layout(PROJECT.replace('version = "1.0"', ""), MODULES, check=""),
    "dependency-on-path": Layout(
        built_by("hatchling.build", "hatchling")
        + PROJECT.replace('RANGE"', 'RANGE", "prices @ {root:uri}/lib"')
        + "[tool.hatch.metadata]\nallow-direct-references = true\n",
        FLAT | LIBRARY,
        check="import prices",
    ),
    "flat-package": Layout(SETUPTOOLS + PROJECT, FLAT),
    "src-package": Layout(built_by("hatchling.build", "hatchling") + PROJECT, SRC),
    "setup-py": Layout(
        "",
        {
            **SRC,
            "setup.py": "import setuptools as s; s.setup(name='shop', version='1.0', install_requires='tenacityRANGE')",
        },
    ),
    "requirements": Layout(
        SETUPTOOLS + PROJECT.replace("RANGE", ""), {**SRC, "requirements.txt": "tenacityRANGE"}, check=""
    ),
    "requirements-above-handlers": Layout(
        "",
        {
            **FLAT,
            "shop/handlers.py": HANDLERS.format("import models, shop.models"),
            "requirements.txt": "tenacityRANGE",
        },
        check="",
        arguments=("shop/handlers.py", "--build-context=."),
    ),
    "uv-application": Layout(f'{PROJECT}[dependency-groups]\ndev = ["iniconfig"]\n', MODULES, "uv", ""),
    "uv-with-older-python": Layout(PROJECT.replace(">=3.15", ">=3.11"), MODULES, "uv", ""),
    "uv-package": Layout(SETUPTOOLS + PROJECT, FLAT, "uv", HAS_BYTECODE),
    "uv-with-data": Layout(
        f"{PROJECT}[tool.uv]\npackage = true\n",
        {**SRC, "src/shop/pod.yaml": ""},
        "uv",
        "assert (resources.files('shop') / 'pod.yaml').is_file()",
    ),
    "git-setuptools": Layout(
        SETUPTOOLS_SCM + DYNAMIC,
        {**SRC, "src/shop/pod.yaml": ""},
        check="assert version('shop') == '0.0.0' and (resources.files('shop') / 'pod.yaml').is_file()",
    ),
    "git-uv": Layout(
        f'{HATCH_VCS}{DYNAMIC}[tool.hatch.build.hooks.vcs]\nversion-file = "shop/_version.py"\n',
        FLAT,
        "uv",
        "import shop._version; assert shop._version.version == '1.0'",
        "SETUPTOOLS_SCM_PRETEND_VERSION",
    ),
    "git-pdm": Layout(
        f'{built_by("pdm.backend", "pdm-backend")}{DYNAMIC}[tool.pdm.version]\nsource = "scm"\n',
        SRC,
        version_variable="PDM_BUILD_SCM_VERSION",
    ),
    "git-poetry": Layout(
        built_by("poetry_dynamic_versioning.backend", "poetry-core", "poetry-dynamic-versioning")
        + f"{POETRY_PACKAGE.replace('1.0', '0')}{POETRY_NEEDS}[tool.poetry-dynamic-versioning]\nenable = true\n",
        FLAT,
        "poetry",
        version_variable="POETRY_DYNAMIC_VERSIONING_BYPASS",
    ),
}
