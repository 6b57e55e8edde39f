"""Test that `opkit generate` says how to remove the installation under an operator's earlier name or namespace."""

import re

import pytest

from tests.unit.cli.test_generate import HANDLERS

WEBHOOK = '\n@opkit.validate("configmaps")\ndef validate(body): ...\n'


@pytest.fixture
def generate(write, opkit_command):
    write(handlers=HANDLERS + WEBHOOK)

    def generate(words):
        result = opkit_command("generate", *words.split(), "--out=config")
        assert result.exit_code == 0, result.output
        return result.stderr

    return generate


def deleted(notes):
    commands = (line.split() for line in notes.splitlines() if line.startswith("  kubectl delete"))
    return [word for command in commands for word in command if "/" in word]


@pytest.mark.parametrize("words", ["--name=new", "--name=old --operator-namespace=ops", "operator --name=new"])
def test_the_old_installation_is_removed_in_a_safe_order(generate, words):
    generate("--name=old")
    notes = generate(words)
    assert "old in old-system keeps running" in notes
    webhook, deployment, *others = deleted(notes)
    assert webhook.startswith("validatingwebhookconfiguration") and deployment == "deployment.apps/old"
    assert {"serviceaccount/old", "clusterrolebinding.rbac.authorization.k8s.io/old"} <= set(others)
    assert "keeps running" not in generate(words)


def test_the_namespace_and_the_lease_stay(generate, folder):
    generate("--name=old --leader-election=single")
    with (folder / "config/operator.yaml").open("a") as file:  # as in the files of an earlier release
        file.write("---\n" + (folder / "config/namespace.yaml").read_text())
    objects = deleted(generate("--name=new --leader-election=single"))
    assert objects and not [name for name in objects if name.startswith(("namespace", "lease", "customresource"))]


@pytest.mark.parametrize("words", ["--name=new", "--name=old --operator-namespace=ops"])
def test_a_chart_names_its_old_release(generate, words):
    assert "keeps running" not in generate("helm --name=old") + generate("helm --name=old")
    assert "release of old keeps running" in generate(f"helm {words}")


def test_an_edited_chart_keeps_its_name_and_says_so(generate, folder):
    generate("helm --name=old")
    with (folder / "config/Chart.yaml").open("a") as file:
        file.write("home: https://example.com\n")
    assert "keeps" not in generate("helm") + generate("helm --name=old")
    notes = generate("helm --name=new")
    assert "keeps the name old" in notes and "release of old keeps running" in notes


def test_a_rename_in_the_same_namespace_reports_its_pod_security_level(generate):
    generate("--name=old --leader-election=single")
    rename = "--name=new --operator-namespace=old-system --leader-election=single"
    notes = generate(rename)
    assert "kubectl label namespace old-system pod-security.kubernetes.io/enforce=restricted" in notes
    assert "kubectl scale" not in notes
    assert "Pod Security" not in generate(rename)


def test_the_new_installations_objects_are_not_deleted(generate):
    generate("--name=old")
    assert "serviceaccount/old" in deleted(generate("rbac --name=new"))
    objects = deleted(generate("--name=new"))
    assert "deployment.apps/old" in objects and "serviceaccount/new" not in objects


def test_watching_fewer_namespaces_names_the_roles_that_stay(write, opkit_command):
    write(handlers='import opkit\n@opkit.reconcile("v1", "configmaps")\ndef reconcile(): ...\n')

    def deletions(*words):
        notes = opkit_command("generate", "--name=shop", "--out=config", *words).stderr
        return re.findall(r"kubectl delete (\w.*)", notes.partition("before the following deletions, roll out")[2])

    assert deletions() == deletions() == []
    assert deletions("--watch-namespace=a,b") == ["clusterrole shop", "clusterrolebinding shop"]
    assert deletions("--watch-namespace=a") == ["role shop -n b", "rolebinding shop -n b"]
    assert deletions("--watch-namespace=a", "--operator-namespace=ops") == []  # the note on the move has them
