"""Test what `opkit generate` makes of an existing project's files. tests/e2e/test_image.py follows the Dockerfiles."""

import re
from pathlib import Path

import pytest

from tests.support.project_layouts import (
    DYNAMIC,
    MODULES,
    POETRY_APPLICATION,
    POETRY_CORE,
    POETRY_PACKAGE,
    SETUPTOOLS,
    SETUPTOOLS_SCM,
    WHEEL,
    built_by,
)

PROJECT = '[project]\nname = "shop"\nversion = "1"\ndependencies = ["Some_Client>=1"]\n'


@pytest.fixture
def generate(write, opkit_command):
    def generate(files, *words):
        write(MODULES | files)
        result = opkit_command("generate", "dockerfile", "--out=-", *words)
        assert result.exit_code == 0, result.output
        return result

    return generate


def poetry_lock(name, version="1", rest=""):
    lock = f'[[package]]\nname = "{name}"\nversion = "{version}"\n{rest}'
    return {"pyproject.toml": POETRY_APPLICATION, "poetry.lock": lock}


def uv_lock_with_old_click(root):
    lock = (
        f'[[package]]\nname = "shop"\nsource = {{ virtual = "." }}\n{root} = [{{ name = "click" }}]\n'
        '[[package]]\nname = "click"\nversion = "8.1.7"\nsource = { registry = "https://example.com" }'
    )
    return {"pyproject.toml": PROJECT, "uv.lock": lock}


@pytest.mark.parametrize(("mode", "is_installed"), [(POETRY_PACKAGE, True), (POETRY_APPLICATION, False)])
def test_poetry_installs_its_lock_file_before_the_project_is_copied(generate, mode, is_installed):
    result = generate({**poetry_lock("six"), "pyproject.toml": POETRY_CORE + mode, "shop/__init__.py": ""})
    text = result.stdout
    assert text.index("poetry.lock") < text.index('"poetry", "install"') < text.index("COPY . ")
    assert ('"."' in text) is is_installed and result.stderr.count("#") == 1


@pytest.mark.parametrize(("listing", "is_helped"), [("", True), ('[tool.setuptools]\npy-modules = ["models"]', False)])
def test_setuptools_never_has_to_choose_among_modules(generate, listing, is_helped):
    assert ("package_dir" in generate({"pyproject.toml": PROJECT + listing}).stdout) is is_helped


@pytest.mark.parametrize(("fallback", "version"), [("", "0.0.0"), ('fallback_version = "2.1"', "2.1")])
def test_a_version_from_git_becomes_a_build_argument(generate, fallback, version):
    result = generate({"pyproject.toml": DYNAMIC + SETUPTOOLS_SCM + fallback})
    assert f"ARG SETUPTOOLS_SCM_PRETEND_VERSION={version}\n" in result.stdout and "--build-arg" in result.stderr


@pytest.mark.parametrize(
    ("lock", "settings", "tool"),
    [
        ("poetry.lock", "[[tool.poetry.source]]\ndefault = true", "poetry>=1.8,<2"),
        ("poetry.lock", '[[tool.poetry.source]]\npriority = "secondary"', "poetry>=1.8,<2"),
        ("poetry.lock", '[tool.poetry]\nrequires-poetry = "2.1.3"', "poetry==2.1.3"),
        ("uv.lock", '[tool.uv]\nrequired-version = "<0.10"', "uv<0.10"),
    ],
)
def test_the_build_uses_a_tool_that_accepts_the_project(generate, lock, settings, tool):
    assert f'"{tool}"' in generate({lock: "", "pyproject.toml": settings}).stdout


@pytest.mark.parametrize(("version", "is_kept"), [("8.1.7", False), ("8.5.1", True)])
def test_opkit_may_replace_locked_versions_only_after_a_note(generate, version, is_kept):
    result = generate(poetry_lock("click", version))
    assert ('"-c", "/venv/locked.txt"' in result.stdout) is is_kept
    assert ("replaces the click" not in result.stderr) is is_kept


OLD_WHEEL = "_vendor/opkit_k8s-0.3.0-py3-none-any.whl"
IN_PROJECT = f'source = {{type = "file", url = "{WHEEL}"}}'


@pytest.mark.parametrize(
    ("files", "note"),
    [
        ({"pyproject.toml": f"{PROJECT}[tool.uv.sources]"}, "run `uv lock`"),
        ({"pyproject.toml": built_by("hatchling.build", "versioningit") + DYNAMIC}, "versioningit takes"),
        (poetry_lock("click", "8.1.7"), "`poetry update click`"),
        (poetry_lock("kopf", "1.37.2"), "`poetry add 'kopf"),
        (uv_lock_with_old_click("dependencies"), "`uv lock --upgrade-package click`"),
        (poetry_lock("opkit-k8s", rest=IN_PROJECT), "add the extra `metrics`"),
        (poetry_lock("opkit-k8s", rest=f'groups = ["dev"]\n{IN_PROJECT}'), "move it to the main dependencies"),
        ({**poetry_lock("six"), ".dockerignore": "*.lock"}, "add the line !poetry.lock"),
        ({**poetry_lock("six"), "Dockerfile": "# Created by opkit generate."}, "the Dockerfile ignores poetry.lock"),
    ],
)
@pytest.mark.full(keep=6)
def test_what_the_image_would_miss_is_reported(generate, files, note):
    assert note in generate(files).stderr


@pytest.mark.parametrize(
    "files",
    [
        {"requirements.txt": "-r requirements.lock", "requirements.lock": "", "requirements-dev.txt": ""},
        {"pyproject.toml": PROJECT, "requirements.txt": "some.client==1"},
        {"pyproject.toml": PROJECT, "requirements.txt": "-e ."},
        poetry_lock("click", "8.1.7", 'groups = ["dev"]'),
        uv_lock_with_old_click("dev-dependencies.dev"),
    ],
)
@pytest.mark.full(keep=2)
def test_a_project_that_is_installed_as_declared_gets_no_warning(generate, files):
    assert generate(files).stderr.count("#") == 1


@pytest.mark.parametrize(
    ("files", "installed"),
    [
        ({"Pipfile.lock": ""}, "only opkit; list any other dependencies in requirements.txt"),
        ({"pyproject.toml": PROJECT, "pdm.lock": ""}, "pyproject.toml, and no other"),
        ({**poetry_lock("six"), "requirements.txt": ""}, "requirements.txt, and no other"),
        ({**poetry_lock("six"), "uv.lock": ""}, "uv.lock, and no other"),
    ],
)
@pytest.mark.full(keep=2)
def test_the_file_that_the_image_installs_is_named(generate, files, installed):
    assert f"# the image installs {installed}" in generate(files).stderr


def test_a_dockerfile_from_before_the_wheel_was_locked_is_reported(generate):
    earlier = generate(poetry_lock("six")).stdout
    locked = poetry_lock("opkit-k8s", rest=IN_PROJECT)
    result = generate({**locked, "Dockerfile": earlier})
    assert f"runs Poetry before it has copied {WHEEL}" in result.stderr
    assert "runs Poetry" not in generate({"Dockerfile": result.stdout}).stderr
    assert "runs Poetry" not in generate({"Dockerfile": earlier.replace("pyproject.toml poetry.lock", ".")}).stderr
    outside = poetry_lock("lib", rest='source = {type = "file", url = "../lib-1-py3-none-any.whl"}')
    assert "runs Poetry" not in generate({**outside, "Dockerfile": earlier}).stderr


def test_another_source_than_the_one_in_poetry_lock_is_rejected(write, opkit_command):
    write(MODULES | poetry_lock("opkit-k8s", rest=IN_PROJECT))
    result = opkit_command("generate", "dockerfile", "--opkit-source=git+https://example.com/opkit.git")
    assert result.exit_code == 1 and "poetry.lock already says where to install opkit from" in result.stderr


def test_an_absolute_path_to_the_vendored_wheel_is_reported(generate):
    assert "absolute path" not in generate({"pyproject.toml": PROJECT}).stderr
    project = PROJECT.replace("Some_Client>=1", f"opkit-k8s @ {Path(WHEEL).resolve().as_uri()}")
    assert "absolute path" not in generate({"pyproject.toml": project}).stderr  # pip has no other syntax
    assert f'add opkit-k8s = {{ path = "{WHEEL}" }}' in generate({"poetry.lock": ""}).stderr


def test_the_files_of_an_earlier_build_context_are_reported(write, opkit_command):
    write({f"src/{name}": text for name, text in MODULES.items()} | {"pyproject.toml": SETUPTOOLS + PROJECT})
    assert "replaces src" not in opkit_command("generate", "dockerfile", "src").stderr
    notes = opkit_command("generate", "dockerfile", "src", "--build-context=.").stderr
    assert f"replaces src/Dockerfile and src/{WHEEL};" in notes
    write({"requirements.txt": f"./src/{WHEEL}"})
    notes = opkit_command("generate", "dockerfile", "src", "--build-context=.", "--force").stderr
    assert "replaces src/Dockerfile;" in notes


def test_a_build_context_above_the_handlers_ships_the_whole_project(generate, opkit_command):
    files = {f"src/{name}": text for name, text in MODULES.items()} | {"pyproject.toml": SETUPTOOLS + PROJECT}
    assert "pass --build-context . " in generate(files, "src").stderr
    result = generate({"pyproject.toml": f'{PROJECT}[tool.opkit]\nbuild-context = "."'}, "src")
    assert "dependencies.txt" in result.stdout and '"/app/src/handlers.py"' in result.stdout
    assert "build context" not in result.stderr
    assert "- /app/src/handlers.py" in opkit_command("generate", "operator", "src").stdout
    assert "does not contain the handlers" in opkit_command("generate", "--build-context=src").stderr


@pytest.mark.parametrize(
    "files",
    [{"requirements.txt": f"./{OLD_WHEEL}"}, poetry_lock("opkit-k8s", rest=IN_PROJECT.replace(WHEEL, OLD_WHEEL))],
)
def test_force_writes_the_wheel_that_can_replace_a_locked_one(generate, folder, files):
    assert f"--force, which writes {WHEEL}" in generate({**files, OLD_WHEEL: "old"}).stderr
    assert not (folder / WHEEL).exists()
    assert WHEEL not in generate({}, "--force").stdout
    assert (folder / WHEEL).exists() and (folder / OLD_WHEEL).read_text() == "old"


@pytest.mark.parametrize(
    ("files", "words", "reported"),
    [
        ({"Dockerfile": f"COPY {OLD_WHEEL} /app/"}, "--out out", "Dockerfile"),
        (poetry_lock("opkit-k8s", "0.3.0", IN_PROJECT.replace(WHEEL, OLD_WHEEL)), "operator", "poetry.lock"),
        ({"Dockerfile": f"COPY {OLD_WHEEL} /app/"}, "--out out --force", None),
        ({"Dockerfile": f"COPY {OLD_WHEEL} /app/"}, "helm --out out --force", "Dockerfile"),
        ({"Dockerfile": f"COPY {OLD_WHEEL} /app/"}, "rbac", None),
        ({"Dockerfile": f"# was {OLD_WHEEL}", OLD_WHEEL: ""}, "--out out", None),
        ({"Dockerfile": "COPY _vendor/opkit_k8s-99-py3-none-any.whl /app/"}, "operator", None),
        ({"requirements.txt": f"./{OLD_WHEEL}"}, "--out out --force", "requirements.txt"),
        (poetry_lock("opkit-k8s", "0.3.0", 'source = {type = "directory", url = "../opkit"}'), "operator", None),
    ],
)
@pytest.mark.full(keep=3)
def test_an_image_with_an_older_opkit_than_its_deployment_is_reported(write, opkit_command, files, words, reported):
    write(MODULES | files)
    result = opkit_command("generate", *words.split())
    assert result.exit_code == 0, result.output
    assert re.findall(r"# (\S+) installs opkit \S+, which may not start", result.stderr) == [reported] * bool(reported)


def test_a_member_with_the_handlers_that_the_workspace_does_not_need_is_reported(generate):
    member = {f"shop/{name}": text for name, text in {**MODULES, "pyproject.toml": PROJECT}.items()}
    lock = 'package = [{name = "top", source = {virtual = "."}}, {name = "shop", source = {editable = "shop"}}]'
    result = generate({**member, "uv.lock": lock}, "shop", "--build-context=.")
    assert "ignores the dependencies of shop" in result.stderr


@pytest.mark.parametrize("path", ["LICENSE", "legal/terms.txt"])
def test_poetry_gets_the_license_file_with_its_lock_file(generate, path):
    project = f'{POETRY_APPLICATION}{PROJECT}license = {{file = "./{path}"}}'
    result = generate({**poetry_lock("six"), "pyproject.toml": project, path: "", ".dockerignore": path})
    assert result.stdout.index(f"COPY {path} /app/{path}") < result.stdout.index('"poetry", "install"')
    assert f"add the line !{path}" in result.stderr


@pytest.mark.parametrize(
    "files",
    [
        {"requirements.txt": "-r base.txt", "base.txt": "tools @ git+https://git.example.com/tools.git"},
        {"setup.py": "import setuptools", "setup.cfg": "[options]\ninstall_requires = a @ git+https://example.com/a"},
    ],
)
def test_git_is_installed_before_the_dependencies(generate, files):
    stage = generate(files).stdout.partition(" AS build\n")[2]
    assert stage.index("apt-get install") < stage.index('"install"')


@pytest.mark.parametrize("other", [{}, {"requirements.txt": ""}, {"uv.lock": ""}])
@pytest.mark.parametrize("text", ['[project]\nname = "shop\n', "[project]\n<<<<<<< HEAD\n"])
def test_a_pyproject_that_is_not_toml_is_reported_with_the_position(generate, other, text):
    assert re.search(r"pyproject.toml: not TOML: .*line 2, column", generate({"pyproject.toml": text, **other}).stderr)


def test_uv_compiles_bytecode(generate):
    text = generate({"pyproject.toml": PROJECT, "uv.lock": ""}).stdout
    assert text.index("UV_COMPILE_BYTECODE=1") < text.index('"uv", "sync"')


def test_a_lock_file_that_is_not_toml_is_reported(generate):
    assert "uv.lock: not TOML" in generate({"pyproject.toml": PROJECT, "uv.lock": "<<<<<<< HEAD"}).stderr


LOCK_WITHOUT_GROUPS = """
[[package]]
name = "click"
version = "8.1.7"
[[package]]
name = "Flask"
version = "3"
dependencies = {Click = [{version = "<9", python = "<3.12"}, {version = "*", python = ">=3.12"}]}
[[package]]
name = "some-client"
version = "1"
dependencies = {click = {version = "*", optional = true}}
extras = {cli = ["click (>=8)"]}
"""


@pytest.mark.parametrize(
    ("dependency", "needs_click"),
    [
        ('Some_Client = "*"', False),
        ('Some_Client = {version = "*", extras = ["cli"]}', True),
        ('flask = "*"', True),
        ('click = "*"', True),
    ],
)
def test_a_lock_of_poetry_1_8_gets_notes_only_about_the_main_packages(generate, dependency, needs_click):
    project = f'{POETRY_APPLICATION}[tool.poetry.dependencies]\npython = "^3.11"\n{dependency}'
    result = generate({"pyproject.toml": project, "poetry.lock": LOCK_WITHOUT_GROUPS})
    assert ("replaces the click" in result.stderr) is needs_click
