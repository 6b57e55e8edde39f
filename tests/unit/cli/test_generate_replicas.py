"""Test what `opkit generate` does about evictions: the Lease, the number of replicas, and their budget."""

import pytest
import yaml

from tests.unit.cli.test_generate import HANDLERS, kinds
from tests.unit.cli.test_project_options import arguments, deployment

RISK = "without leader election, an eviction"
NO_BUDGET = "without a PodDisruptionBudget"


@pytest.fixture
def generate(write, opkit_command):
    write(handlers=HANDLERS)
    return lambda words="": opkit_command("generate", *words.split())


def resources(folder):
    return yaml.safe_load((folder / "config/kustomization.yaml").read_text())["resources"]


@pytest.mark.parametrize("options", [[], ["--plain"]])
@pytest.mark.full(keep=1)
def test_a_new_project_keeps_its_lease_without_options(opkit_command, folder, monkeypatch, options):
    opkit_command("init", "shop", *options)
    monkeypatch.chdir(folder / "shop")
    assert "--leader-election=single" in arguments(opkit_command("generate"))
    assert opkit_command("generate", "--out", "config").output == ""


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("words", ["", "operator", "--out config", "helm --out chart"])
def test_an_operator_without_a_lease_gets_the_risk_and_the_fix(generate, words):
    stderr = generate(words).stderr
    assert RISK in stderr
    assert 'leader-election = "single" in [tool.opkit]' in stderr


@pytest.mark.parametrize("words", ["rbac", "--leader-election none", "--lease a", "--check", "dockerfile"])
@pytest.mark.full(keep=2)
def test_the_risk_is_not_reported_where_it_does_not_apply(generate, words):
    assert RISK not in generate(words).stderr


def test_the_notes_can_be_mixed_with_the_printed_manifests(generate):
    for words in ("", "--lease a"):
        result = generate(words)
        assert result.stderr
        assert kinds(result.output) == kinds(result.stdout)


def test_one_replica_can_have_a_lease(generate):
    result = generate("--leader-election single --replicas 1 --disruption-budget")
    spec = deployment(result)["spec"]
    assert (spec["replicas"], spec["strategy"]["type"]) == (1, "RollingUpdate")
    assert {"Lease", "PodDisruptionBudget"} & set(kinds(result.stdout)) == {"Lease"}


def test_several_replicas_need_a_lease(generate):
    result = generate("--replicas 2")
    assert result.exit_code == 2
    assert "add --leader-election single" in result.stderr


def test_neither_the_budget_nor_the_affinity_can_block_a_drain(generate):
    result = generate("--leader-election sharded --replicas 3 --disruption-budget")
    (budget,) = (found["spec"] for found in yaml.safe_load_all(result.stdout) if "Disruption" in found["kind"])
    spec = deployment(result)["spec"]
    assert budget == {"maxUnavailable": 1, "unhealthyPodEvictionPolicy": "AlwaysAllow", "selector": spec["selector"]}
    assert list(spec["template"]["spec"]["affinity"]["podAntiAffinity"]) == [
        "preferredDuringSchedulingIgnoredDuringExecution"
    ]


@pytest.mark.full
def test_the_budget_joins_the_other_manifests_only_on_request(generate, folder):
    """Older versions of Kubernetes reject it, which would fail `kubectl apply`."""
    assert "PodDisruptionBudget" not in kinds(generate("--lease a").stdout)
    assert "kubectl apply -f config/disruption-budget.yaml" in generate("--lease a --out config").stderr
    assert "disruption-budget.yaml" not in resources(folder)
    assert NO_BUDGET not in generate("--lease a --out config --disruption-budget").stderr
    assert "disruption-budget.yaml" in resources(folder)
    assert NO_BUDGET in generate("--lease a --out config").stderr
    assert NO_BUDGET not in generate("--lease a --out config --no-disruption-budget").stderr
    assert not (folder / "config/disruption-budget.yaml").exists()


@pytest.mark.parametrize(
    ("before", "after", "is_reported"),
    [
        ("", "--leader-election single", True),
        ("--lease a", "--lease b", True),
        ("--lease a", "--lease a --lease-namespace b", True),
        ("--leader-election single", "--leader-election sharded", True),
        ("--leader-election single", "--lease webapp-operator --image a:2", False),
    ],
)
@pytest.mark.full(keep=2)
def test_a_changed_election_gets_the_steps_that_stop_the_old_pods(generate, before, after, is_reported):
    generate(f"--out config {before}")
    stderr = generate(f"--out config {after}").stderr
    assert ("kubectl scale deployment/webapp-operator --replicas 0" in stderr) is is_reported
