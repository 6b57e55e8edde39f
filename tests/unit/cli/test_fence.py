"""Test the output of `opkit fence`. `tests/e2e/kube` tests it on a real server."""

import pytest
import yaml


@pytest.mark.parametrize(
    ("options", "leases"),
    [
        ([], {"name": "web", "namespace": "shop"}),
        (["--lease-namespace", "leases"], {"name": "web", "namespace": "leases"}),
        (["--leader-election", "sharded"], {"selector": {"matchLabels": {"opkit/ring": "web"}}, "namespace": "shop"}),
    ],
    ids=["single", "elsewhere", "ring"],
)
def test_policy_binding_refers_to_the_operators_leases(opkit_command, options, leases):
    """The namespace defaults to that of the service account, and a missing Lease allows writes."""
    result = opkit_command("fence", "--lease", "web", "--service-account", "shop/operator", *options)
    policy, binding = yaml.safe_load_all(result.stdout)
    assert binding["spec"]["policyName"] == policy["metadata"]["name"] == f"opkit-fence.{leases['namespace']}.web"
    assert binding["spec"]["paramRef"] == {**leases, "parameterNotFoundAction": "Allow"}
    assert "system:serviceaccount:shop:operator" in policy["spec"]["matchConditions"][0]["expression"]


@pytest.mark.parametrize(
    "options",
    [
        ["--lease", "web", "--service-account", "operator"],
        ["--lease", "web", "--service-account", "shop/operator/x"],
        ["--lease", 'web" || true', "--service-account", "shop/operator"],
        ["--lease", "web", "--lease-namespace", "", "--service-account", "shop/operator"],
        ["--lease", "web"],
    ],
    ids=["account without namespace", "three parts", "expression", "no namespace", "no account"],
)
def test_invalid_names_are_rejected(opkit_command, options):
    """The names become part of a CEL expression."""
    result = opkit_command("fence", *options)
    assert result.exit_code == 2 and result.stderr.count("\n") == 1 and not result.stdout
