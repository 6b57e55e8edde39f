"""Test the files that `opkit generate helm` writes, keeps and checks. The e2e tier renders them with Helm."""

import json

import pytest
import yaml

from opkit._apiserver.embedded.manifests import ManifestError
from tests.unit.cli.test_generate import HANDLERS, TYPED, files
from tests.unit.cli.test_generate_webhooks import CLASSES, CONVERT, validate

VERSIONS = f"import opkit\n{CLASSES}\n@opkit.reconcile(Shop)\ndef shop(): ...\n"
CRD = "chart/templates/crds/shops.example.com.yaml"
BRACES = TYPED.replace("size: int = 1", '"""Such as {{- .Values.x }}."""\n    size: int = 1\n    text: str = "{{ a }}"')


@pytest.fixture
def generate(write, opkit_command):
    write(handlers=TYPED)
    return lambda *words: opkit_command("generate", "helm", "--out", "chart", *words)


def other_notes(result):
    """Return the notes, except the one that every change of a chart gets."""
    lines = result.stderr.splitlines(keepends=True)
    return "".join(line for line in lines if not line.startswith("the chart has changed"))


def contents(folder):
    return {name: (folder / name).read_bytes() for name in files(folder)}


def append(path, text):
    path.write_text(path.read_text() + text)


def test_a_chart_is_written_once_and_checked(generate, folder):
    assert generate("--check").exit_code == 1 and files(folder) == ["handlers.py"]
    assert generate().exit_code == 0
    templates = (
        "crds/shops.example.com",
        "disruption-budget",
        "monitoring",
        "network-policy",
        "operator",
        "rbac",
        "user-roles",
    )
    expected = ["Chart.yaml", "templates/_helpers.tpl", *(f"templates/{name}.yaml" for name in templates)]
    expected += ["values.schema.json", "values.yaml"]
    assert files(folder / "chart") == expected
    for result in (generate(), generate("--check")):
        assert (result.exit_code, result.output) == (0, "")


@pytest.mark.full
def test_check_shows_what_the_handlers_and_options_have_changed(generate, write):
    generate()
    write(changed=TYPED + 'opkit.rbac("secrets", verbs=["get"])')
    result = generate("changed.py", "--image", "shop:2", "--check")
    assert result.exit_code == 1 and "+  - secrets\n" in result.stdout and '+  tag: "2"\n' in result.stdout


@pytest.mark.parametrize("options", [[], ["--check"], ["--force"]])
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (TYPED, TYPED.replace("size: int = 1", "size: str = ''"), "spec.size"),
        (BRACES, BRACES.replace("size: int = 1", ""), "spec.size"),
        (TYPED, HANDLERS, "no longer defined by any class"),
        (VERSIONS + CONVERT, VERSIONS, "no longer converted by a webhook"),
    ],
)
@pytest.mark.full(keep=1)
def test_a_breaking_crd_change_writes_nothing(generate, write, folder, options, old, new, expected):
    write(old=old, new=new)
    assert generate("old.py").exit_code == generate("old.py", "--check").exit_code == 0
    before = contents(folder)
    result = generate("new.py", *options)
    assert (result.exit_code, contents(folder)) == (1, before) and expected in result.stderr
    assert generate("new.py", "--allow-breaking").exit_code == generate("new.py", "--check").exit_code == 0
    assert (folder / CRD).exists() == (new != HANDLERS)


@pytest.mark.full
def test_a_removed_conversion_webhook_gets_its_steps(generate, write):
    write(old=VERSIONS + CONVERT, new=VERSIONS)
    generate("old.py")
    assert "kubectl patch crd shops.example.com" in generate("new.py", "--allow-breaking").stderr


@pytest.mark.full
def test_a_crd_that_the_handlers_still_use_outlives_its_class(generate, write, folder):
    generate()
    before = (folder / CRD).read_text()
    write(plain=HANDLERS.replace("webapps", "shops"))
    assert generate("plain.py").exit_code == 1
    assert other_notes(generate("plain.py", "--allow-breaking")) == generate("plain.py", "--check").output == ""
    assert (folder / CRD).read_text() == before.partition("\n")[2]


@pytest.mark.parametrize("options", [[], ["--force"]])
@pytest.mark.full(keep=1)
def test_the_users_values_and_templates_are_kept(generate, write, folder, options):
    generate()
    chart = folder / "chart"
    append(chart / "values.yaml", "greeting: hello\n")
    append(chart / "Chart.yaml", "dependencies: [{name: redis, alias: queue}]\n")
    copy = (chart / "templates/monitoring.yaml").read_text()
    write(
        {
            "chart/templates/mine.yaml": "kind: ConfigMap\ndata: {a: {{ .Values.greeting }} }\n",
            "chart/templates/copy.yaml": copy,
        }
    )
    before = contents(chart)
    result = generate("--image", "shop:2", *options)
    assert (result.exit_code, result.stdout) == (0, "wrote chart/values.schema.json\n")
    assert other_notes(result).endswith('you have edited it; set there: image.repository: "shop", image.tag: "2"\n')
    after = contents(chart)
    assert {"greeting", "queue"} <= json.loads(after.pop("values.schema.json"))["properties"].keys()
    assert after.items() < before.items() and len(after) == len(before) - 1
    assert (generate("--check").exit_code, generate("--check").output) == (0, "")


def test_a_value_that_no_template_uses_is_reported(generate, write):
    values = "{replicas: 3, image: {tag: a, tags: b}, podLabels: {a: b}, greeting: c, queue: {size: 1}}"
    write({"chart/values.yaml": values, "chart/templates/mine.yaml": "{{ .Values.greeting }}"})
    write({"chart/Chart.yaml": "dependencies: [{name: queue}]"})
    assert other_notes(generate()) == "no template uses replicas, image.tags in chart/values.yaml; check the spelling\n"


@pytest.mark.full
def test_values_follow_the_options_until_they_are_edited(generate, folder):
    generate()
    path = folder / "chart/values.yaml"
    path.write_bytes(path.read_text().replace("\n", "\r\n").encode("utf-8-sig"))  # as a Windows checkout may
    generate("--image", "example.com:5000/shop:1.10", "-n", "b,a-*", "--lease", "shop")
    values = yaml.safe_load(path.read_text())
    assert (values["image"]["repository"], values["image"]["tag"]) == ("example.com:5000/shop", "1.10")
    assert (values["watchNamespaces"], values["replicaCount"]) == (["b", "a-*"], 2)


def test_an_edited_template_is_replaced_only_by_force(generate, folder):
    generate()
    append(path := folder / "chart/templates/operator.yaml", "# mine\n")
    result = generate()
    assert result.exit_code == 1 and "you have edited chart/templates/operator.yaml" in result.stderr
    assert generate("--check").exit_code == 1 and "# mine" in path.read_text()
    assert generate("--force").exit_code == 0 and "# mine" not in path.read_text()


@pytest.mark.parametrize("name", ["chart/templates/_helpers.tpl", "chart/values.schema.json", CRD])
@pytest.mark.full(keep=2)
def test_a_users_file_in_the_way_is_never_replaced(generate, write, folder, name):
    write({name: "mine"})
    before = contents(folder)
    result = generate("--force", "--allow-breaking")
    assert (result.exit_code, contents(folder)) == (1, before) and f"opkit did not generate {name}" in result.stderr


@pytest.mark.parametrize(("text", "expected"), [("a: [", "values.yaml:"), ("- a", "must contain a YAML map")])
def test_unreadable_values_are_reported(generate, write, folder, text, expected):
    write({"chart/values.yaml": text})
    result = generate()
    assert (result.exit_code, files(folder / "chart")) == (1, ["values.yaml"]) and expected in result.stderr


def test_a_crd_file_needs_the_annotation_that_keeps_it(generate, write, folder):
    write(plain=HANDLERS)
    assert "no @opkit.resource class defines webapps.example.com" in generate("plain.py").stderr
    crd = "kind: CustomResourceDefinition\nmetadata:\n  name: webapps.example.com\n"
    write({"chart/templates/crds/mine.yaml": crd})
    assert generate("plain.py").stderr.startswith("`helm uninstall` would delete the CustomResourceDefinition in")
    write({"chart/templates/crds/mine.yaml": crd + "  annotations: {helm.sh/resource-policy: keep}\n"})
    assert other_notes(generate("plain.py")) == ""
    append(folder / "chart/templates/crds/mine.yaml", "---\nkind: Namespace\n")
    assert generate("plain.py").stderr.startswith("`helm uninstall` would delete the Namespace in")


@pytest.mark.full
def test_tests_work_beside_the_chart_but_refuse_its_crds(generate, write, event_injector, folder):
    write(typed=BRACES, plain=HANDLERS.replace("webapps", "shops"))
    generate("typed.py")
    with pytest.raises(ManifestError, match="`helm template"):
        event_injector(folder / "plain.py", crds=folder / "chart")
    op = event_injector(folder / "typed.py")
    assert op.get(op.add(("example.com", "v1", "shops"), "a", spec={"size": 2})).spec == {"size": 2, "text": "{{ a }}"}


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ([], "a chart needs a directory"),
        (["--check"], "a chart needs a directory"),
        (["--out", "-"], "a chart needs a directory"),
        (["--out", "config"], "give the chart its own directory"),
        (["--out", "handlers.py"], "--out must be a directory"),
        (["--out", "chart", "-o", "json"], "files are always YAML"),
    ],
)
def test_the_chart_needs_its_own_directory(opkit_command, write, options, expected):
    write({"config/kustomization.yaml": ""}, handlers=TYPED)
    result = opkit_command("generate", "helm", *options)
    assert result.exit_code == 2 and expected in result.stderr


@pytest.mark.full
def test_other_manifests_are_not_written_into_a_generated_chart(generate, opkit_command, folder):
    generate()
    before = contents(folder)
    result = opkit_command("generate", "--out", "chart")
    assert (result.exit_code, contents(folder)) == (2, before) and "run `opkit generate helm`" in result.stderr


def test_named_templates_follow_the_name_in_the_users_chart_file(generate, write, folder):
    write({"chart/Chart.yaml": "name: mine"})
    generate("--name", "other")
    assert 'define "mine.fullname"' in (folder / "chart/templates/_helpers.tpl").read_text()


def test_handlers_in_a_directory_called_helm_need_a_path(opkit_command, write):
    write(helm__handlers=HANDLERS)
    assert "kind: Deployment" in opkit_command("generate", "./helm").stdout
    assert opkit_command("generate", "helm").exit_code == 2
    assert "wrote chart/Chart.yaml" in opkit_command("generate", "helm", "helm", "--out", "chart").stdout


@pytest.mark.parametrize("omitted", ["--leader-election sharded", "--image a@sha256:0a"])
@pytest.mark.full(keep=1)
def test_an_option_that_a_regeneration_omits_is_named(generate, omitted):
    words = "--watch-namespace a,b --leader-election sharded --image a@sha256:0a"
    assert "as before" not in generate(*words.split()).stderr
    stderr = generate(*words.replace(omitted, "").split()).stderr
    assert stderr.count("as before") == 1
    assert f"generate again with {omitted}, as before" in stderr


@pytest.mark.full
def test_edited_values_decide_what_is_reported(generate, folder):
    generate("-n", "a", "--lease", "a", "--image", "shop:1")
    values = folder / "chart/values.yaml"
    values.write_text(values.read_text().replace('digest: ""', "digest: sha256:0a"))
    stderr = generate("--name", "other").stderr
    assert "as before" not in stderr
    assert "keeps the same image whatever image.tag says" in stderr


@pytest.mark.parametrize("resource", ['"pods"', '"shops.v1.example.com"'])
@pytest.mark.parametrize(
    ("before", "after", "lost"),
    [
        (("", "a,b"), ("", "a"), "b"),
        (("", ""), ("", "a"), "the others"),
        (("", ""), (', namespace_selector="team"', ""), "the others"),
        ((", all_namespaces=True", ""), ("", ""), "kube-system"),
        ((', namespace_selector="team"', "a"), (', namespace_selector="team"', "a,b"), None),
        ((', namespace_selector="team"', ""), ("", ""), None),
    ],
)
@pytest.mark.full
def test_a_webhook_that_loses_namespaces_is_reported(generate, write, resource, before, after, lost):
    for number, (arguments, namespaces) in enumerate((before, after)):
        write({f"v{number}/handlers.py": TYPED + validate(resource + arguments)})
        stderr = generate(f"v{number}", *(["-n", namespaces] if namespaces else [])).stderr
    assert (f"no longer enforced in {lost or ''}" in stderr) is (lost is not None)


@pytest.mark.full
def test_a_changed_chart_gets_a_reminder_about_its_version(generate):
    reminder = "give it a new version in chart/Chart.yaml"
    assert reminder not in generate("--image", "shop:1").stderr + generate("--image", "shop:1").stderr
    assert reminder in generate("--image", "shop:2").stderr


@pytest.mark.full
def test_the_users_disruption_budget_replaces_the_generated_one(generate, write, folder):
    generate()
    write({"chart/templates/pdb.yaml": "apiVersion: policy/v1\nkind: PodDisruptionBudget\n"})
    assert "deleted chart/templates/disruption-budget.yaml" in generate().stdout
