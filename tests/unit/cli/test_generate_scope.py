"""Test that `opkit generate` gives an operator all namespaces only if it had them, or with `--all-namespaces`."""

import pytest

HANDLERS = """
import opkit

opkit.rbac("secrets", verbs=["get"], namespace="vault")

@opkit.reconcile("configmaps")
def config(body): ...

@opkit.reconcile("nodes")
def node(body): ...
"""

FIXES = "repeat the earlier --watch-namespace, or pass --all-namespaces"


@pytest.fixture
def generate(write, opkit_command):
    write(handlers=HANDLERS)
    return lambda words: opkit_command("generate", *words.split(), "--out", "out")


def contents(folder):
    return {path: path.read_bytes() for path in (folder / "out").rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("rbac -n shop", "rbac"),
        ("helm -n shop", "helm"),
        ("operator -n team-*", "operator"),
        ("rbac -n shop", "all --force"),
        ("all -n shop", "rbac"),
        ("all -n shop", "all --check"),
        ("helm -n shop", "helm --check"),
    ],
)
@pytest.mark.full(keep=3)
def test_omitting_the_namespaces_is_refused(generate, folder, before, after):
    assert generate(before).exit_code == 0
    earlier = contents(folder)
    result = generate(after)
    assert result.exit_code == 1 and FIXES in result.stderr
    assert contents(folder) == earlier
    part = after.split()[0]
    assert generate(f"{part} --all-namespaces").exit_code == 0
    assert contents(folder) != earlier


@pytest.mark.parametrize("before", ["rbac", "all -n *", "helm", "all"])
@pytest.mark.full(keep=1)
def test_an_operator_that_had_all_namespaces_keeps_them(generate, before):
    assert generate(before).exit_code == 0
    assert generate(before.split()[0]).exit_code == 0


@pytest.mark.parametrize("option", ["all-namespaces = true", 'watch-namespace = ["shop"]'])
def test_the_project_can_name_the_scope(generate, write, option):
    generate("rbac -n shop")
    write({"pyproject.toml": f"[tool.opkit]\n{option}\n"})
    assert generate("rbac").exit_code == 0


def test_damaged_roles_are_no_permission(generate, folder):
    generate("rbac -n shop")
    file = folder / "out/rbac.yaml"
    file.write_text(file.read_text() + "<<<<<<< HEAD\n")
    assert FIXES in generate("rbac").stderr
