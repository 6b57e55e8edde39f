"""Test the defaults in `[tool.opkit]` of pyproject.toml."""

import json

import pytest
import yaml

from opkit._cli import main
from tests.unit.cli.test_generate import HANDLERS, crd, granted


@pytest.fixture
def configure(write):
    write(handlers=HANDLERS)
    return lambda text, file="pyproject.toml": write({file: f"[tool.opkit]\n{text}\n"})


def deployment(result):
    assert result.exit_code == 0, result.output
    return next(found for found in yaml.safe_load_all(result.stdout) if found["kind"] == "Deployment")


def arguments(result):
    return deployment(result)["spec"]["template"]["spec"]["containers"][0]["args"]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('watch-namespace = ["shop", "a,b"]', "-n shop -n a,b"),
        ('leader-election = "sharded"\nreplicas = 3', "--leader-election sharded --replicas 3"),
        ('lease = "a"\nlease-namespace = "b"', "--lease a --lease-namespace b"),
        ('lease = "a"\ndisruption-budget = true', "--lease a --disruption-budget"),
        ('name = "a"\noperator-namespace = "b"\nimage = "c:1"', "--name a --operator-namespace b --image c:1"),
        ('monitoring = true\nmetrics-tls = "/tls"', "--monitoring --metrics-tls /tls"),
        ("no-create-namespace = true", "--no-create-namespace"),
        ('module = ["handlers"]', "-m handlers"),
    ],
)
@pytest.mark.full(keep=2)
def test_a_key_means_the_same_as_its_option(configure, opkit_command, text, words):
    plain = opkit_command("generate").stdout
    expected = opkit_command("generate", *words.split()).stdout
    configure(text)
    assert opkit_command("generate").stdout == expected != plain


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('watch-namespace = ["shop"]', "-n other"),
        ('watch-namespace = ["shop"]', "-A"),
        ("all-namespaces = true", "-n other"),
        ('leader-election = "single"\nlease = "a"\nreplicas = 3', "--leader-election none"),
        ('leader-election = "none"', "--lease a"),
        ("monitoring = true\nno-create-namespace = true", "--no-monitoring --create-namespace"),
        ('out = "config"', "--out -"),
        ('out = "config"', "-o json"),
    ],
)
@pytest.mark.full(keep=2)
def test_the_command_line_wins(configure, opkit_command, text, words):
    expected = opkit_command("generate", *words.split()).stdout
    configure(text)
    result = opkit_command("generate", *words.split())
    assert (result.exit_code, result.stdout) == (0, expected)


@pytest.mark.parametrize("command", ["generate", "check", "rbac-check"])
@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('watch_namespace = ["a"]', "unknown key 'watch_namespace'; the nearest valid one is 'watch-namespace'"),
        ('leader-elect = "single"', "the nearest valid one is 'leader-election'"),
        ('watch-namespace = "shop"', 'watch-namespace must be a list of strings, as in watch-namespace = ["..."]'),
        ("watch-namespace = [1]", "must be a list of strings"),
        ('monitoring = "false"', "monitoring must be true or false"),
        ("replicas = true", "replicas must be an integer"),
        ("image = 1.10", "image must be a string"),
        ("force = true", "pass --force when you need it"),
        ("name = ", "not TOML"),
    ],
)
@pytest.mark.full(keep=7)
def test_a_mistake_is_reported_by_every_command(configure, opkit_command, command, text, message):
    configure(text)
    result = opkit_command(command)
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr.startswith("Error: pyproject.toml: ")
    assert message in result.stderr
    assert opkit_command(command, "--help").exit_code == 0


def test_an_invalid_choice_names_the_file(configure, opkit_command):
    configure('leader-election = "singel"')
    assert "pyproject.toml: [tool.opkit] leader-election: 'singel' is not one of" in opkit_command("generate").stderr


@pytest.mark.parametrize("command", ["generate", "check", "rbac-check"])
def test_every_long_option_is_a_key_or_applies_to_one_run(configure, opkit_command, command):
    for option in main.get_command(None, command).params:
        for flag in (flag for flag in option.opts if flag.startswith("--")):
            configure(f"{flag.removeprefix('--')} = 0.5")
            error = opkit_command("check").stderr
            assert "must be" in error or "applies to one run" in error


@pytest.mark.full
def test_the_table_is_found_from_the_handlers_and_its_paths_start_there(configure, opkit_command, write, folder):
    write({"shop/src/handlers.py": HANDLERS, "shop/a/b/c.json": json.dumps(crd("webapps", "Cluster"))})
    write({"shop/src/pyproject.toml": "[tool.ruff]"})
    configure('name = "outer"')
    configure('watch-namespace = ["a"]\ncrds = ["a/b"]\nout = "deploy"', "shop/pyproject.toml")
    assert "webapps" in granted(opkit_command("generate", "rbac", "shop/src/handlers.py", "--out=-"))[None]
    opkit_command("generate", "rbac", "shop/src")
    assert "name: webapp-operator\n" in (folder / "shop/deploy/rbac.yaml").read_text()
    opkit_command("generate", "dockerfile", "shop/src")
    assert (folder / "shop/src/Dockerfile").exists()


def test_the_search_goes_up_to_the_repositorys_root(configure, opkit_command, write, folder, monkeypatch):
    configure('name = "outer"')
    write({"inner/handlers.py": HANDLERS})
    monkeypatch.chdir(folder / "inner")
    assert deployment(opkit_command("generate"))["metadata"]["name"] == "outer"
    (folder / "inner/.git").mkdir()
    assert deployment(opkit_command("generate"))["metadata"]["name"] == "webapp-operator"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_from_windows_is_read(configure, opkit_command, folder, encoding):
    (folder / "pyproject.toml").write_bytes('[tool.opkit]\r\nwatch-namespace = ["a"]\r\n'.encode(encoding))
    assert "--watch-namespace=a" in arguments(opkit_command("generate"))


@pytest.mark.parametrize("content", [b"[tool.ruff\n", b"# caf\xe9\n"])
def test_an_invalid_file_matters_only_if_it_has_the_table(configure, opkit_command, folder, content):
    for table, status in ((b"", 0), (b"[tool.opkit]\n", 2)):
        (folder / "pyproject.toml").write_bytes(content + table)
        assert opkit_command("check").exit_code == status


def test_check_uses_the_modules_and_the_namespaces(configure, opkit_command, write):
    selector = 'namespace_selector="kubernetes.io/metadata.name=blog"'
    write(other=f'import opkit\n@opkit.validate("pods", {selector})\ndef guard(): ...\n')
    configure('module = ["other"]\nwatch-namespace = ["shop"]')
    assert "is never called" in opkit_command("check").stderr


def test_run_does_not_read_the_table(configure, opkit_command, write):
    write(handlers=f"{HANDLERS}\n@opkit.startup()\ndef stop(): raise opkit.PermanentError('started')\n")
    configure("unknown = 1")
    assert "started" in opkit_command("run", "--embedded").stderr


def test_rbac_check_in_a_pod_uses_the_names_of_its_release(configure, opkit_command, monkeypatch, mocker):
    check = mocker.patch("opkit._cli.rbac_check._missing_permissions", return_value=[])
    configure('leader-election = "single"\noperator-namespace = "other"')
    monkeypatch.setenv("OPKIT_INSTALLATION", "blue-shop.ops")
    monkeypatch.setenv("POD_NAMESPACE", "ops")
    assert opkit_command("rbac-check").exit_code == 0
    assert list(check.call_args.args[0]) == [None, "ops"]
