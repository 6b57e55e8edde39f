"""Test lists of namespaces on the command line."""

import pytest


def test_a_list_generates_the_same_manifests_as_repeated_options(opkit_command, write):
    write(handlers='import opkit\n@opkit.reconcile("v1", "configmaps")\ndef reconcile(): pass\n')
    listed = opkit_command("generate", "rbac", "-n", "shop,blog")
    assert "namespace: blog" in listed.stdout
    repeated = opkit_command("generate", "rbac", "-n", "shop", "-n", "blog")
    assert listed.stdout.partition("apiVersion")[2] == repeated.stdout.partition("apiVersion")[2]


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("run -n ,", "names no namespace"),
        ("queue --namespace=", "names no namespace"),
        ("explain pods web -n a,b", "is a list"),
        ("lease --lease shop -n a,b", "is a list"),
        ("queue -n a,b-*", "'b-*' is a pattern"),
        ("adopt-from-kopf pods -n a,b-*", "'b-*' is a pattern"),
    ],
)
def test_an_unusable_list_is_rejected(opkit_command, command, message):
    result = opkit_command(*command.split())
    assert result.exit_code == 2 and message in result.stderr
