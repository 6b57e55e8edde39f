"""Test the note on verbs that `--observed` drops, but that changing an owner reference may need."""

import re

import pytest

from opkit._generate.rbac.usage import as_file

PLUGIN = "OwnerReferencesPermissionEnforcement"
HANDLERS = """
import opkit

@opkit.reconcile("example.com", "v1", "webapps", owns=["deployments.apps"])
def web(body): ...
"""


@pytest.fixture
def generate(write, opkit_command):
    def generate(*words, handlers=HANDLERS, used=("create", "patch")):
        write({"used.json": as_file(("apps", "deployments", verb) for verb in used)}, handlers=handlers)
        result = opkit_command("generate", *words, "--observed=used.json")
        assert result.exit_code == 0, result.output
        return result

    return generate


@pytest.mark.parametrize("words", [["--out=config"], ["helm", "--out=chart"]], ids=["kustomize", "helm"])
def test_writing_and_checking_print_the_note(generate, words):
    assert generate(*words).stderr.count(PLUGIN) == 1
    assert generate(*words, "--check").stderr.count(PLUGIN) == 1


@pytest.mark.parametrize(("used", "verbs"), [(["create", "patch"], '"delete"'), (["create"], '"delete", "patch"')])
def test_only_following_the_advice_keeps_the_verb(generate, used, verbs):
    words = ("rbac", "-n", "a", "-n", "b")
    before = generate(*words, used=used)
    (advice,) = re.findall(r"opkit\.rbac.*", before.stderr)
    assert advice == f'opkit.rbac("deployments.apps", verbs=[{verbs}])'
    assert "delete" not in before.stdout and "webapps/finalizers" in before.stdout
    after = generate(*words, handlers=HANDLERS + advice, used=used)
    assert "delete" in after.stdout and PLUGIN not in after.stderr


@pytest.mark.parametrize("limit", ['names=["a"]', 'namespace="a"'])
def test_a_declaration_must_cover_all_children(generate, limit):
    assert PLUGIN in generate(handlers=f'{HANDLERS}opkit.rbac("deployments.apps", verbs=["delete"], {limit})').stderr


def test_there_is_no_note_if_the_verb_stays(generate):
    assert PLUGIN not in generate(used=["delete"]).stderr
    assert PLUGIN not in generate(handlers=HANDLERS.replace("owns=", "cross_namespace=True, owns=")).stderr
