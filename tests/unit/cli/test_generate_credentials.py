"""Test that a generated image omits credentials, and keeps the files that only resemble them."""

import base64
import json
import os
import re

import pytest
import yaml

from opkit._generate.image.ignore_rules import IgnoreRules
from tests.unit.cli.test_generate import HANDLERS


def pem(label):
    return f"-----BEGIN {label}-----\n{'A' * 64}\n-----END {label}-----\n"


KEY = pem("PRIVATE KEY")
KUBECONFIG = "apiVersion: v1\nkind: Config\nclusters: []\nusers:\n- name: a\n  user:\n    token: abc\n"
EARLIER = ".*\n**/__pycache__\n"

NAMES = (
    *("kubeconfig", "kubeconfig.yaml", "dev.kubeconfig", ".kube/config", "admin.conf"),
    *("tls.key", "key.pem", "ca-key.pem", "id_rsa", "client.p12", ".env", ".env.local", "prod.env"),
)
BY_NAME = {f"{parent}{name}": "x" for parent in ("", "a/b/") for name in NAMES}
BY_CONTENT = {
    "hack/staging": KUBECONFIG,
    "hack/staging.json": json.dumps(yaml.safe_load(KUBECONFIG), indent="\t"),
    "certs/server [1].pem": pem("CERTIFICATE") + pem("EC PRIVATE KEY"),
    "#deploy#": pem("OPENSSH PRIVATE KEY"),
    "account.json": json.dumps({"private_key": KEY}),
    "secret.yaml": f"data:\n  tls.key: {base64.b64encode(KEY.encode()).decode()}",
    "lib/kubeconfig/dev.yaml": KUBECONFIG,
}
NEEDED = {
    "kubeconfig.py": f"EXAMPLE = {KEY!r}",
    "lib/kubeconfig/__init__.py": "",
    "lib/kubeconfig/data/defaults.json": "{}",
    "certs/ca.pem": pem("CERTIFICATE"),
    "certs/ca.crt": pem("CERTIFICATE"),
    "certs/public.key": pem("PUBLIC KEY"),
    "templates/kubeconfig.yaml": KUBECONFIG.replace("abc", "${token}"),
    "templates/kubeconfig.yaml.j2": KUBECONFIG.replace("abc", "{{ token }}"),
    "templates/.env.j2": "A={{ a }}",
    "templates/.helmignore": "",
    "settings.yaml": "clusters: [a]\nusers: [b]",
}


ONLY_OPKIT = "# the image installs only opkit; list any other dependencies in requirements.txt\n"


@pytest.fixture
def generate(write, opkit_command):
    write(handlers=HANDLERS)

    def generate(*words, status=0):
        result = opkit_command("generate", *words)
        assert result.exit_code == status, result.output
        return result.stderr.replace(ONLY_OPKIT, "")

    return generate


def included(folder, paths):
    rules = IgnoreRules.of(folder)
    return {path for path in paths if not rules.excludes(path)}


def append(folder, *lines):
    with (folder / ".dockerignore").open("a") as file:
        print(*lines, sep="\n", file=file)


def test_files_that_are_added_later_are_omitted_by_name(generate, folder):
    generate("dockerfile")
    needed = {"kubeconfig.py", "kubeconfig/__init__.py", "a/kubeconfig/b/c.py", "ca.pem", "kubeconfig.yaml.j2"}
    assert included(folder, {*BY_NAME, *needed}) == needed


def test_existing_credentials_are_omitted_and_named_once(generate, write, folder):
    files = BY_NAME | BY_CONTENT | NEEDED
    write(files)
    os.mkfifo(folder / "pipe")
    (folder / "link").symlink_to("nowhere")
    assert set(re.findall(r"now omits (.*), which", generate("dockerfile"))) == {*BY_NAME, *BY_CONTENT}
    assert included(folder, files) == set(NEEDED)
    assert generate("dockerfile", "--force") == ""


def test_a_file_that_the_user_keeps_stays_after_force(generate, write, folder):
    files = {"defaults.env": "A=1", "demo.pem": KEY}
    write({**files, ".dockerignore": EARLIER})
    append(folder, *re.findall(r"add the line (\S+)", generate("dockerfile", "--force")))
    assert generate("dockerfile", "--force") == ""
    assert included(folder, files) == set(files)


@pytest.mark.parametrize("place", ["# Kubeconfigs\n", "# Private keys\n", "**/venv\n", r"\Z"])
@pytest.mark.parametrize("words", [["dockerfile"], ["--out=config"]])
@pytest.mark.full(keep=3)
def test_force_keeps_the_users_exclusions(generate, write, folder, place, words):
    files = {"local/token.txt": "x", "local/public.key": pem("PUBLIC KEY"), "local/needed.txt": ""}
    generate("dockerfile")
    lines = "# Mine\nlocal\n!local/needed.txt\n"
    edited = re.sub(f"(?={place.replace('*', '[*]')})", lines, (folder / ".dockerignore").read_text())
    write({**files, ".dockerignore": edited.replace("\n", "\r\n")})
    generate(*words, "--force")
    assert included(folder, files) == {"local/needed.txt"}
    assert (folder / ".dockerignore").read_text() == edited


def test_force_adds_the_generated_patterns_to_a_list_of_allowed_files(generate, write, folder):
    files = {"token.txt": "x", "lib/a.py": "", "lib/tls.key": KEY, "other/.env.example": ""}
    write({**files, ".dockerignore": "*\n!lib"})
    notes = generate("dockerfile", "--force")
    assert included(folder, files) == {"lib/a.py"}
    assert "add the line !handlers.py" in notes and "opkit's wheel" not in notes
    text = (folder / ".dockerignore").read_text()
    generate("dockerfile", "--force")
    assert (folder / ".dockerignore").read_text() == text


def test_force_keeps_omitting_a_credential_that_is_only_on_another_machine(generate, write, folder):
    write({"staging": KUBECONFIG})
    generate("dockerfile")
    (folder / "staging").unlink()
    generate("dockerfile", "--force")
    assert not included(folder, ["staging"])


def test_force_does_not_replace_an_ignore_file_that_it_cannot_read(generate, opkit_command, folder):
    (folder / ".dockerignore").write_bytes(b"# cl\xe9s\nlocal\n")
    result = opkit_command("generate", "--out=config", "--force")
    assert result.exit_code == 1 and "cannot keep the exclusions" in result.stderr
    assert (folder / ".dockerignore").read_bytes().endswith(b"local\n") and not (folder / "config").exists()


def test_a_wider_build_context_keeps_the_exclusions_of_the_handlers_directory(generate, write, folder):
    files = {"src/handlers.py": HANDLERS, "src/token.txt": "x", "src/.netrc": "x"}
    write({**files, ".dockerignore": "docs"})
    generate("dockerfile", "src")
    append(folder / "src", "/token.txt")
    assert "such as src/token.txt" in generate("dockerfile", "src", "--build-context=.")
    assert "token.txt" not in generate("dockerfile", "src", "--build-context=.", "--force")
    assert included(folder, [*files, "docs"]) == {"src/handlers.py"}


def test_force_does_not_write_through_a_link(generate, write, folder):
    write({".gitignore": "local\n"})
    (folder / ".dockerignore").symlink_to(".gitignore")
    generate("dockerfile", "--force")
    assert (folder / ".gitignore").read_text() == "local\n" and not included(folder, ["local"])


def test_harmless_files_that_are_added_later_are_reported(generate, write, folder):
    generate("dockerfile")
    write(NEEDED)
    append(folder, *re.findall(r"add the line (\S+)", generate("dockerfile", "--out=-")))
    assert included(folder, NEEDED) == set(NEEDED)
    assert generate("dockerfile", "--out=-") == ""


def test_a_public_key_that_became_private_is_not_kept(generate, write, folder):
    write({"signing.key": pem("PUBLIC KEY")})
    generate("dockerfile")
    write({"signing.key": KEY})
    assert "signing.key may hold credentials" in generate()
    assert "now omits signing.key" in generate("dockerfile", "--force")


@pytest.mark.parametrize("words", [["--check"], ["--out=config"], ["helm", "--out=c"], [], ["dockerfile", "--out=-"]])
@pytest.mark.full(keep=2)
def test_an_existing_ignore_file_is_reported_but_not_changed(generate, write, folder, words):
    generate("--out=config")
    write({**NEEDED, ".dockerignore": EARLIER, ".env": "", "a/.env": "", "hack/staging": KUBECONFIG})
    notes = generate(*words, status=1 if "--check" in words else 0)
    assert re.findall(r"add the line (\S+)", notes) == ["a/.env", "hack/staging"]
    assert (folder / ".dockerignore").read_text() == EARLIER
    append(folder, "!a/.env", "hack/staging")
    assert "credentials" not in generate(*words)


@pytest.mark.parametrize(
    ("text", "is_reported"),
    [("*.key", True), ("/a/", False), ("**.key", False), ("*\n!a/b", True), ("a\n!**/tls.*", True), ("[^b]", False)],
)
@pytest.mark.full(keep=2)
def test_patterns_are_read_as_docker_does(generate, write, text, is_reported):
    write({".dockerignore": text, "a/b/tls.key": KEY})
    assert ("a/b/tls.key" in generate("dockerfile")) is is_reported
