"""Test that no command replaces or deletes the CRD of another project's kind unnoticed."""

import subprocess
import sys
from pathlib import Path

import pytest
import yaml

import opkit
from opkit._generate.manifests.manifests import MARK
from tests.support.internals import permissive_crd

NAME = "certificates.example.org"
THEIRS = yaml.safe_dump(permissive_crd("certificates", "Certificate", "example.org"))


def handlers(options="", primary="Certificate"):
    return f"""
import opkit, pydantic

class Spec(pydantic.BaseModel):
    secretName: str

@opkit.resource("certificates.v1.example.org", {options})
class Certificate(opkit.Object):
    spec: Spec

@opkit.reconcile({primary})
def reconcile(body):
    print("fields:", sorted(body.spec))
"""


EVIDENCE = pytest.mark.parametrize(
    ("primary", "files"), [('"services"', {}), ("Certificate", {"theirs.yaml": THEIRS})], ids=["group", "file"]
)


@EVIDENCE
@pytest.mark.parametrize("command", ["check", "generate"])
def test_a_command_asks_for_the_option(write, opkit_command, primary, files, command):
    write(files, handlers=handlers("", primary))
    result = opkit_command(command)
    assert "crd=False" in result.output
    assert result.exit_code == 1


@EVIDENCE
def test_a_test_asks_for_the_option(write, folder, event_injector, primary, files):
    write(files, handlers=handlers("", primary))
    with pytest.raises(opkit.RegistrationError, match="crd=False"):
        event_injector(folder / "handlers.py")


@EVIDENCE
@pytest.mark.parametrize("crd", [True, False])
def test_the_option_decides(write, opkit_command, primary, files, crd):
    write(files, handlers=handlers(f"crd={crd}", primary))
    result = opkit_command("generate")
    assert result.exit_code == 0
    assert "crd=" not in result.output
    assert ("kind: CustomResourceDefinition" in result.stdout) is crd
    assert (f"CRD {NAME}: v1" in opkit_command("check").stdout) is crd


def test_an_outdated_generated_crd_is_no_evidence(write, opkit_command):
    write(handlers=handlers())
    printed = opkit_command("generate", "crd").stdout
    write({"printed.yaml": printed.replace("secretName", "older"), "written.yaml": MARK + THEIRS})
    result = opkit_command("check")
    assert (result.exit_code, result.stderr) == (0, "")


def test_a_generated_crd_does_not_hide_the_real_one(write, opkit_command):
    write({"a/b/1.yaml": MARK + THEIRS, "a/b/2.yaml": THEIRS}, handlers=handlers())
    assert "2.yaml, which opkit did not generate" in opkit_command("check", "--crds", "a").stdout


def test_rbac_follows_the_scope_of_the_class(write, opkit_command):
    write(handlers=handlers("crd=False, namespaced=False"))
    roles = yaml.safe_load_all(opkit_command("generate", "rbac", "--watch-namespace", "shop").stdout)
    rules = [rule for role in roles if role["kind"] == "ClusterRole" for rule in role["rules"]]
    assert {"certificates", "certificates/status"} <= {name for rule in rules for name in rule["resources"]}


@pytest.mark.parametrize("part", ["all", "helm"])
@pytest.mark.full(keep=1)
def test_a_crd_does_not_leave_the_manifests_silently(write, opkit_command, part):
    write(before=handlers(), after=handlers("crd=False"))
    assert opkit_command("generate", part, "before.py", "--out", "out").exit_code == 0
    command = ("generate", part, "after.py", "--out", "out")
    assert opkit_command(*command).exit_code == 1
    result = opkit_command(*command, "--allow-breaking")
    assert f"kubectl annotate --overwrite crd {NAME} helm.sh/resource-policy=keep" in result.stderr
    assert not any(NAME in file.read_text() for file in Path("out").rglob("*.yaml"))
    assert opkit_command(*command, "--check").exit_code == 0


@pytest.mark.full
@pytest.mark.parametrize(
    ("options", "is_given", "expected"),
    [
        ("crd=False", False, "fields: ['other', 'secretName']"),
        ("crd=False", True, "fields: ['other', 'secretName', 'size']"),
        ("", True, "pass crd=False"),
    ],
)
def test_the_embedded_server_has_the_real_or_a_permissive_crd(write, options, is_given, expected):
    crd = yaml.safe_load(THEIRS)
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    schema["properties"] = {"spec": {**schema, "properties": {"size": {"type": "integer", "default": 1}}}}
    spec = {"secretName": "tls", "other": 1}
    body = {"apiVersion": "example.org/v1", "kind": "Certificate", "metadata": {"name": "web"}, "spec": spec}
    write({"all.yaml": yaml.safe_dump_all([crd, body] if is_given else [body])}, handlers=handlers(options))
    command = [sys.executable, "-m", "opkit", "run", "--embedded", "--apply", "all.yaml", "--until-idle"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert expected in result.stdout + result.stderr
