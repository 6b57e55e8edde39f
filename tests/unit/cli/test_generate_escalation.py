"""Test the notes of `opkit generate` about roles and bindings that need `escalate` or `bind`."""

import pytest

GROUP = "rbac.authorization.k8s.io"


def rbac(resource, verb, more=""):
    return f'opkit.rbac("{resource}.{GROUP}", verbs=["{verb}"]{more})'


@pytest.fixture
def generate(write, opkit_command):
    def generate(owns, *lines, part="rbac"):
        write(handlers="\n".join(["import opkit", f"@opkit.reconcile('pods', owns={owns})", "def pod(): ...", *lines]))
        result = opkit_command("generate", part)
        assert result.exit_code == 0, result.output
        return result

    return generate


@pytest.mark.parametrize("part", ["rbac", "all"])
@pytest.mark.parametrize("is_owned", [True, False])
@pytest.mark.parametrize(
    ("written", "fix"),
    [
        ("roles", rbac("roles", "escalate")),
        ("clusterroles", rbac("clusterroles", "escalate")),
        ("rolebindings", rbac("roles", "bind", ', names=["ROLE"]')),
        ("rolebindings", rbac("clusterroles", "bind", ', names=["ROLE"]')),
        ("clusterrolebindings", rbac("clusterroles", "bind", ', names=["ROLE"]')),
    ],
)
@pytest.mark.full(keep=3)
def test_verb_is_suggested_until_it_is_declared(generate, written, fix, is_owned, part):
    declared = ([written],) if is_owned else ([], rbac(written, "create"))
    result = generate(*declared, part=part)
    assert f"the operator writes {written}," in result.stderr and fix in result.stderr
    assert not {"bind", "escalate"} & set(result.stdout.split())
    assert "the operator writes" not in generate(*declared, fix, part=part).stderr


@pytest.mark.parametrize("wrong", [rbac("roles", "bind"), rbac("clusterrolebindings", "bind")])
def test_verb_on_another_resource_does_not_count(generate, wrong):
    assert "the operator writes clusterrolebindings" in generate(["ClusterRoleBinding"], wrong).stderr


def test_reading_and_deleting_need_no_note(generate):
    lines = (rbac("rolebindings", "delete"), "opkit.secondary('roles', of='pods')(lambda: None)")
    assert generate([], *lines).stderr == ""
