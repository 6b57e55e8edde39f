"""Check that legacy commands, options and variables work like the current ones, and appear in no help text."""

import re

import click
import pytest
import yaml

from opkit._aliases import names
from opkit._cli import main

HANDLERS = 'import opkit\n@opkit.reconcile("webs.v1.example.com")\ndef web(body): ...\n'
OLD_WHEEL = "_vendor/opkit_k8s-0.1.0-py3-none-any.whl"


def parsed(line):
    root = click.Context(main, info_name="opkit", **main.context_settings)
    name, command, words = main.resolve_command(root, line.split())
    return command, command.make_context(name, words, parent=root).params


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("run --page :1 --page-tls=t --page-token k --page-name h", "run --ui :1 --ui-tls t --ui-token k --ui-name h"),
        ("dev --page=:1 --namespace a -n b", "dev --ui :1 --watch-namespace a,b"),
        ("run --namespace a --watch-namespace b", "run -n a -n b"),
        ("run --leader-election scoped", "run --leader-election sharded"),
        ("generate --namespace a --format json", "generate --operator-namespace a -o json"),
        ("rbac-check --namespace=a -n b", "rbac-check --operator-namespace a --watch-namespace b"),
        ("check --format=json", "check -o json"),
        ("backlog webs --json", "queue webs -o json"),
        ("lease --lease a --json", "lease --lease a -o json"),
        ("apiserver --kubeconfig a", "apiserver --write-kubeconfig a"),
        (
            "fence --lease a --service-account a/b --mode scoped",
            "fence --lease a --service-account a/b --leader-election sharded",
        ),
    ],
)
def test_a_legacy_command_line_means_the_same(old, new):
    assert parsed(old) == parsed(new)


def test_values_that_look_like_legacy_names_are_unchanged():
    _, options = parsed("run page --lease scoped -n namespace --identity --page")
    found = [options[name] for name in ("paths", "lease", "watch_namespace", "identity")]
    assert found == [("page",), "scoped", ("namespace",), "--page"]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("command", ["run", "dev"])
@pytest.mark.parametrize(("old", "new"), names.VARIABLES.items())
def test_a_legacy_variable_sets_the_option_unless_the_current_one_does(monkeypatch, command, old, new):
    option = new.removeprefix("OPKIT_RUN_").lower().replace("_", "-")
    first, second = {"leader-election": ("scoped", "single"), "all-namespaces": ("1", "0")}.get(option, ("a", "b"))
    is_flag = option == "all-namespaces"
    expected = [parsed(f"{command} --{option}" + ("" if is_flag else f"={first}"))]
    expected.append(parsed(command if is_flag else f"{command} --{option}={second}"))
    monkeypatch.setenv(old, first)
    assert parsed(command) == expected[0]
    monkeypatch.setenv(new, second)
    assert parsed(command) == expected[1]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("command", main.list_commands(None))
def test_the_help_has_only_current_names(opkit_command, command):
    text = opkit_command(command, "--help").stdout + opkit_command("--help").stdout
    legacy = ["--json", "backlog", *(f"(--|\\|){old}" for old in names.OPTIONS.get(command, ()))]
    assert [old for old in legacy if re.search(rf"{old}(?![\w-])", text)] == []


@pytest.mark.parametrize(
    ("words", "role", "is_explained"),
    [
        ("--namespace shop", "ClusterRole", True),
        ("--namespace=shop -A", "ClusterRole", False),
        ("--namespace shop -n shop", "Role", False),
        ("--operator-namespace shop", "ClusterRole", False),
        ("--watch-namespace shop", "Role", False),
    ],
)
@pytest.mark.full(keep=2)
def test_generate_says_that_namespace_does_not_limit_the_operator(write, opkit_command, words, role, is_explained):
    write(handlers=HANDLERS)
    result = opkit_command("generate", "rbac", *words.split())
    assert {one["kind"] for one in yaml.safe_load_all(result.stdout)} & {"Role", "ClusterRole"} == {role}
    assert ("add --watch-namespace" in result.stderr) == is_explained


@pytest.mark.parametrize(
    ("files", "words", "is_legacy"),
    [
        ({}, "--out out", False),
        ({"Dockerfile": f"COPY {OLD_WHEEL} /app/"}, "--out out", True),
        ({"Dockerfile": f"COPY {OLD_WHEEL} /app/"}, "--out out --force", False),
        ({"Dockerfile": f"COPY {OLD_WHEEL} /app/"}, "operator --out out --force", True),
        ({"Dockerfile": f"COPY {OLD_WHEEL} /app/"}, "helm --out out --force", True),
        ({"Dockerfile": f"# was {OLD_WHEEL}"}, "--out out", False),
        ({"requirements.txt": f"./{OLD_WHEEL}"}, "--out out --force", True),
    ],
)
@pytest.mark.full(keep=2)
def test_the_deployment_has_options_that_its_image_accepts(write, folder, opkit_command, files, words, is_legacy):
    write(files, handlers=HANDLERS)
    result = opkit_command("generate", *words.split(), "--watch-namespace=shop", "--leader-election=sharded")
    text = "".join(path.read_text() for path in (folder / "out").rglob("*.yaml"))
    legacy, current = ("--page=", "--namespace=", "=scoped"), ("--ui=", "--watch-namespace=", "=sharded")
    assert tuple(one for one in legacy + current if one in text) == (legacy if is_legacy else current)
    assert ("installs an older opkit" in result.stderr) == is_legacy
