"""Test what `opkit check` and `opkit generate` say about `"*"`."""

import json

import pytest
import yaml

BUNDLES = "bundles.v1.example.com"
HANDLERS = f"""
import opkit

@opkit.reconcile("{BUNDLES}", owns=["secrets", "*"], min_interval=5)
def install(cluster): ...

@opkit.references("*", of="{BUNDLES}")
def target(spec): ...
"""


def test_check_prints_both_forms(folder, opkit_command):
    (folder / "handlers.py").write_text(HANDLERS)
    text = opkit_command("check").stdout
    for said in ("any kind of child", "references *: target", "at least 5", 'each kind that "*"'):
        assert said in text
    (resource,) = json.loads(opkit_command("check", "-o", "json").stdout)["plan"]["resources"]
    assert resource["controllers"][0]["owns"] == ["secrets", "*"]
    assert [one["resource"] for one in resource["references"]] == ["*"]


def test_generate_grants_nothing_for_the_wildcard_and_says_so(folder, opkit_command):
    (folder / "handlers.py").write_text(HANDLERS)
    result = opkit_command("generate", "rbac", "handlers.py", "-n", "shop")
    assert 'install() owns "*", which grants no permission' in result.stderr
    assert 'target() refers to "*", which grants no permission' in result.stderr
    rules = [rule for body in yaml.safe_load_all(result.stdout) for rule in body.get("rules", ())]
    assert not any("*" in (*rule["resources"], *rule["apiGroups"]) for rule in rules)
    assert any("bundles" in rule["resources"] and "patch" in rule["verbs"] for rule in rules)


@pytest.mark.parametrize(
    ("decorator", "message"),
    [
        (f'references("*", of="{BUNDLES}", protect=True)', 'protect=True can\'t be combined with "*"'),
        (f'references("*", of="{BUNDLES}", namespace_selectors=True)', "namespace_selectors=True can't be combined"),
        (f'references(opkit.watch("*", label_selector="a=b"), of="{BUNDLES}")', "can't have a selector"),
        (f'references("*", of="{BUNDLES}", cross_namespace="no")', "cross_namespace"),
        ('references("*", of="secrets")', "can't continue a chain"),
        ('references("secrets", of="*")', "the wildcard '*' is not supported"),
        (f'secondary("*", of="{BUNDLES}")', "Only owns= and @opkit.references"),
        ('reconcile("*")', "Only owns= and @opkit.references"),
        ('reconcile("pods", owns="*.apps")', "the wildcard '*' is not supported"),
        ('reconcile("pods", owns=opkit.watch("*", field_selector="a=b"))', "can't have a selector"),
        ('reconcile("pods", owns=["*", opkit.watch("*", metadata_only=True)])', 'has "*" twice'),
    ],
)
def test_an_unsupported_combination_is_rejected(folder, opkit_command, decorator, message):
    (folder / "handlers.py").write_text(f"{HANDLERS}\n@opkit.{decorator}\ndef other(spec): ...\n")
    result = opkit_command("check")
    assert result.exit_code == 1 and message in result.output
