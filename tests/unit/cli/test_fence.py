"""`opkit fence`: what it prints, and what it refuses to. What a server makes of it is shown in `tests/e2e/kube`."""

import pytest
import yaml


@pytest.mark.parametrize(
    ("options", "leases"),
    [
        ([], {"name": "web", "namespace": "shop"}),
        (["--lease-namespace", "leases"], {"name": "web", "namespace": "leases"}),
        (["--mode", "scoped"], {"selector": {"matchLabels": {"opkit/ring": "web"}}, "namespace": "shop"}),
    ],
    ids=["single", "elsewhere", "ring"],
)
def test_the_policy_reads_the_leases_of_the_operator(opkit_command, options, leases):
    """Those beside its service account, if nothing else is said. It never refuses for the lack of one."""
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
def test_what_is_no_name_is_refused(opkit_command, options):
    """In one line: it would be part of an expression."""
    result = opkit_command("fence", *options)
    assert result.exit_code == 2 and result.stderr.count("\n") == 1 and not result.stdout
