"""Follow the guide for existing projects with Poetry, PostgreSQL and the real API server."""

import contextlib
import json
import re
import shutil
import sys

import pytest

from opkit._generate.image.wheel import build_wheel, wheel_name
from opkit.testing import KubeServer
from tests.e2e.requirements import missing
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.support import ROOT
from tests.support.client import eventually
from tests.support.dockerfile import build
from tests.support.project_layouts import POETRY_CORE
from tests.support.transcripts import File, matches, sources, steps

from .terminal import Terminal

pytestmark = [pytest.mark.full, pytest.mark.exhaustive, pytest.mark.kube_version(">=1.27")]

PAGE = ROOT / "docs/guides/existing-projects.md"
LOST_SCHEMA_TEST = """

async def drop(name):
    async with asyncpg.create_pool(os.environ["TEST_DATABASE_URL"], min_size=0) as pool:
        await Schemas(pool).drop(name)


def test_a_lost_schema_is_reported_and_not_replaced(event_injector):
    op = event_injector("../src/tenants/handlers.py", real_io=True)
    tenant = op.add("tenants", "music")
    op.settle()
    name = op.get(tenant).status["schemaName"]
    asyncio.run(drop(name))
    op.restart()
    op.drain()
    assert f"the schema {name} is gone" in str(op.get(tenant).status["conditions"])
    assert not asyncio.run(exists(name))
"""


def create_project(terminal):
    (additions,) = sources(PAGE.read_text(), "toml")
    pyproject = additions.replace("[project]\n", '[project]\nname = "tenants"\nversion = "1.0"\n') + POETRY_CORE
    for folder in ("src/tenants", "tests"):
        (terminal.directory / folder).mkdir(parents=True)
    (terminal.directory / "src/tenants/__init__.py").touch()
    (terminal.directory / "pyproject.toml").write_text(re.sub(r"opkit_k8s-\S+\.whl", wheel_name(), pyproject))
    for step in steps(PAGE):
        if isinstance(step, File):
            terminal.write(step)
    with (terminal.directory / "tests/test_handlers.py").open("a") as tests:
        tests.write(LOST_SCHEMA_TEST)


@pytest.fixture
def terminal(kube_assets, tmp_path, monkeypatch):
    if not shutil.which("kubectl"):
        missing("kubectl")
    for name in ("PYTHONPATH", "VIRTUAL_ENV", "CONDA_PREFIX"):  # Poetry would install into the tests' environment
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "project").mkdir()
    with KubeServer() as server, postgres_server() as database, contextlib.ExitStack() as stack:
        terminal = Terminal(tmp_path / "project", stack)
        terminal.variables |= {
            "KUBECONFIG": str(server.kubeconfig),
            "TEST_DATABASE_URL": database.url(),
            "DATABASE_URL": database.url(),
            "POETRY_VIRTUALENVS_IN_PROJECT": "true",
        }
        yield terminal


def test_a_poetry_project_gets_tests_an_image_and_a_deployment(terminal, tmp_path):
    create_project(terminal)
    wheel = tmp_path / wheel_name()
    wheel.write_bytes(build_wheel())
    for script in sources(PAGE.read_text(), "sh"):
        script = script.replace("/path/to/opkit", str(wheel)).replace("pip wheel", f"{sys.executable} -m pip wheel")
        assert "\n# " not in terminal.check(re.sub(r"^docker .*\n", "", script, flags=re.MULTILINE))  # no notes
    deployment = json.loads(terminal.check("kubectl get deployment tenant-operator -n tenant-operator-system -o json"))
    assert deployment["spec"]["template"]["spec"]["containers"][0]["envFrom"] == [{"secretRef": {"name": "database"}}]

    shutil.rmtree(terminal.directory / ".venv")
    checkout = shutil.copytree(terminal.directory, tmp_path / "checkout")
    shutil.rmtree(terminal.directory / "_vendor")  # the other checkout must not depend on this one
    stage = build(checkout, tmp_path / "image")
    eventually(lambda: "tenants" in terminal.check("kubectl api-resources --api-group example.com"))
    terminal.check("kubectl apply -f books.yaml")
    variables = [f"{name}={terminal.variables[name]}" for name in ("KUBECONFIG", "DATABASE_URL")]
    stage.run(["env", *variables, *stage.entrypoint, *stage.command, "--all-namespaces", "--until-idle"])
    (shown,) = sources(PAGE.read_text(), "text")
    printed = terminal.check("kubectl get tenants")
    assert matches(shown, printed), printed
