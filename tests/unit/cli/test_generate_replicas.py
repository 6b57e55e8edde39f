"""Test what `opkit generate` does about evictions: the Lease, the number of replicas, and their budget."""

import pytest
import yaml

from tests.unit.cli.test_generate import HANDLERS, granted, kinds
from tests.unit.cli.test_project_options import arguments, deployment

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


def test_the_default_election_never_runs_beside_a_pod_without_a_lease(generate):
    result = generate()
    spec = deployment(result)["spec"]
    assert (spec["replicas"], spec["strategy"]) == (1, {"type": "Recreate"})
    assert {"--leader-election=single", "--lease=webapp-operator"} <= set(arguments(result))
    assert "Lease" in kinds(result.stdout)
    assert granted(result)["webapp-operator-system"] == {"leases"}
    assert result.stderr == ""


def test_the_election_can_be_omitted(generate):
    result = generate("--leader-election none")
    assert deployment(result)["spec"]["strategy"] == {"type": "Recreate"}
    assert "lease" not in result.output.lower()


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("", (1, "single", True)),
        ("--leader-election single", (2, "single", False)),
        ("--leader-election none", (1, "none", False)),
    ],
)
@pytest.mark.full(keep=1)
def test_a_chart_has_the_same_election(generate, folder, words, expected):
    generate(f"helm --out chart {words}")
    values = yaml.safe_load((folder / "chart/values.yaml").read_text())
    assert (values["replicaCount"], values["leaderElection"]["mode"], values["leaderElection"]["recreate"]) == expected


@pytest.mark.parametrize("mode", ["none", "single", "sharded"])
@pytest.mark.full(keep=1)
def test_edited_values_are_asked_for_an_election_only_if_they_have_none(generate, folder, mode):
    generate(f"helm --out chart --leader-election {mode} --replicas 1")
    values = folder / "chart/values.yaml"
    values.write_text(values.read_text() + "# edited\n")
    stderr = generate("helm --out chart").stderr
    assert ("leaderElection.recreate: true" in stderr, "leaderElection.mode" in stderr) == (mode == "none",) * 2


def test_the_notes_can_be_mixed_with_the_printed_manifests(generate):
    result = generate("--lease a")
    assert result.stderr
    assert kinds(result.output) == kinds(result.stdout)


def test_one_replica_can_have_a_lease(generate):
    result = generate("--leader-election single --replicas 1 --disruption-budget")
    spec = deployment(result)["spec"]
    assert (spec["replicas"], spec["strategy"]["type"]) == (1, "RollingUpdate")
    assert {"Lease", "PodDisruptionBudget"} & set(kinds(result.stdout)) == {"Lease"}


def test_several_replicas_need_an_explicit_election(generate):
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
        ("--leader-election none", "--leader-election single", True),
        ("--leader-election none", "", False),
        ("", "--leader-election single", False),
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
