"""Test that `opkit init` creates a working project for kinds whose names have another meaning."""

import re
import shlex
from pathlib import Path

import pytest
import yaml

from opkit._registry.declarations.arguments import ARGUMENTS
from tests.support.sizes import RELEASE_ONLY

TEMPLATES = pytest.mark.parametrize("options", [(), ("--plain",)], ids=["typed", "plain"])

HANDLER_ARGUMENTS = [name.title() for name in ARGUMENTS if name.isalpha()]
MEANINGFUL = [
    *HANDLER_ARGUMENTS,
    *("New", "Diff", "Type", "Self"),  # other parameters that opkit rejects
    *("Class", "True", "Dict", "Str", "Exception"),  # Python
    *("Any", "Annotated", "BaseModel", "Field", "Op", "Opkit", "Reconcile", "Containers"),  # the templates
    *("On", "Null", "Y"),  # YAML
    *("Lease", "Binding", "List", "Workshop"),
    *("Pod", "Event", "Secret", "Service", "Node", "Job", "Endpoints", "CustomResourceDefinition"),  # built-in
    "L" + "o" * 57 + "g",
]
# `.ci/run full` has a handler argument, a keyword, a name in a template, a YAML value and a built-in kind.
IN_FULL_RUN = {"Spec", "Class", "Field", "On", "Pod"}
KINDS = [
    "Cluster",
    "None",
    "Role",
    "CronJob",
    "Deployment",
    *(pytest.param(kind, marks=pytest.mark.full if kind in IN_FULL_RUN else RELEASE_ONLY) for kind in MEANINGFUL),
]


@pytest.fixture
def create(opkit_command, folder, monkeypatch):
    """Return a function that creates a project and changes to its directory."""

    def create(*options):
        result = opkit_command("init", "my project", *options)
        assert result.exit_code == 0, result.output
        (command,) = (shlex.split(line) for line in result.stdout.splitlines() if " cd " in line)
        monkeypatch.chdir(*command[1:])

    return create


@TEMPLATES
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.full(keep=4)
def test_project_reconciles_its_sample(create, opkit_command, event_injector, kind, options):
    create("--kind", kind, *options)
    for command in (["check"], ["generate", "--check"]):
        result = opkit_command(*command)
        assert (result.exit_code, result.stderr) == (0, "")
    sample = yaml.safe_load(Path("sample.yaml").read_text())
    assert sample["kind"] == kind
    op = event_injector(Path("handlers.py").absolute())
    op.add(sample)
    op.drain()
    assert op.get("deployments.apps", "first").spec["replicas"] == 2
    resource = re.search(r"kubectl patch (\S+)", Path("README.md").read_text())[1]
    assert op.get(resource, "first").status["replicas"] == 0


@TEMPLATES
@pytest.mark.parametrize(
    "kind",
    ["Postgres", *(pytest.param(kind, marks=RELEASE_ONLY) for kind in ("Redis", "Cache", "Cookie", "Proxy"))],
)
def test_operator_has_one_name_in_all_files(create, opkit_command, kind, options):
    create("--kind", kind, *options)
    assert opkit_command("generate", "helm", "--out", "chart").exit_code == 0
    files = [path for path in Path().rglob("*") if path.is_file() and path.suffix not in (".whl", ".pyc")]
    names = {name for path in files for name in re.findall(r"(?<![-\w])\w+-operator\b", path.read_text())}
    assert names == {f"{kind.lower()}-operator"}


@TEMPLATES
@pytest.mark.parametrize(("scope", "scope_options"), [("Namespaced", ()), ("Cluster", ("--cluster-scoped",))])
def test_the_api_version_and_the_scope_can_be_chosen(
    create, opkit_command, event_injector, options, scope, scope_options
):
    create("--kind", "Field", "--api-version", "v1alpha1", *scope_options, *options)
    for command in (["check"], ["generate", "--check"]):
        result = opkit_command(*command)
        assert (result.exit_code, result.stderr) == (0, "")
    spec = yaml.safe_load(Path("config/crds/fields.example.com.yaml").read_text())["spec"]
    assert (spec["scope"], [version["name"] for version in spec["versions"]]) == (scope, ["v1alpha1"])
    op = event_injector(Path("handlers.py").absolute())
    sample = op.add(yaml.safe_load(Path("sample.yaml").read_text()))
    op.drain()
    assert op.get("deployments", "first", "default").spec["replicas"] == 2
    op.delete(sample)
    op.drain()
    assert not op.list("deployments")


@pytest.mark.parametrize("version", ["1", "V1", "v1alpha", "example.com/v1", ""])
def test_an_invalid_api_version_is_rejected_before_anything_is_written(opkit_command, folder, version):
    result = opkit_command("init", "shop", "--api-version", version)
    assert result.exit_code == 2 and "v1alpha1" in result.stderr and not list(folder.iterdir())
