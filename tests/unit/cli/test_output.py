"""Test that text output has no passwords and no control characters."""

import json
import logging

import pytest

import opkit
from opkit._apiserver.embedded.manifests import ManifestError, load
from opkit._cli import logs, status_client
from opkit._cli.until_idle import Summary
from opkit.observer import Call

UNSAFE, ESCAPED = "é\x1b[2J\r\x9b\u202e", r"é\x1b[2J\r\x9b\u202e"


@pytest.mark.parametrize("log_format", [logs.LogFormat.PLAIN, logs.LogFormat.FULL])
def test_text_logs_escape_control_characters(capsys, monkeypatch, log_format):
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    logs.configure(log_format=log_format)
    logging.getLogger("shop").error("%s\nforged", UNSAFE, exc_info=ValueError(f"{UNSAFE}\nforged"))
    assert capsys.readouterr().err.count(f"{ESCAPED}\n  forged\n") == 2


def test_json_logs_keep_the_message(capsys):
    logs.configure(log_format=logs.LogFormat.JSON)
    logging.getLogger("shop").error("%s\nmore", UNSAFE)
    line = capsys.readouterr().err.strip()
    assert line.isprintable() and json.loads(line)["message"] == f"{UNSAFE}\nmore"


def test_explain_escapes_the_names_of_owners(opkit_command, monkeypatch):
    found = dict.fromkeys(("namespace", "generation", "finalizers", "deleted", "gone", "elsewhere"))
    found |= {"resource": "pods", "name": "web", "owners": [f"{UNSAFE}\nforged"], "decisions": [], "controllers": []}
    found["undeclared_finalizers"] = []
    monkeypatch.setattr(status_client.StatusClient, "get", lambda *_: found)
    assert rf"owned by {ESCAPED}\nforged" in opkit_command("explain", "pods", "web", "--url", "127.0.0.1").stdout


@pytest.mark.rule("21.1")
@pytest.mark.parametrize(
    ("command", "address", "message"),
    [
        ("queue --queue", "host=db password=hunter2", "not a URL"),
        ("queue --queue", "password=hunter2://fish", "not a URL"),
        ("queue --queue", "mysql://me:hunter2@db", "mysql://"),
        ("queue --queue", "redis://:a@127.0.0.1/hunter2@db", "%40"),
        ("status --url", "http://me:hunter2/fish@shop", "'http://shop'"),
        ("run --liveness", "http://me:hunter2@127.0.0.1:x/h", "needs a URL"),
        ("run --metrics", "me:hunter2@127.0.0.1:80", "needs an address"),
        ("status --url", "ftp://shop?password=a@hunter2", "needs a URL"),
    ],
)
@pytest.mark.full(keep=2)
def test_a_rejected_address_is_shown_without_its_password(opkit_command, write, command, address, message):
    write(handlers='import opkit\n@opkit.reconcile("v1", "configmaps")\ndef reconcile(): pass\n')
    result = opkit_command(*command.split(), address)
    assert result.exit_code == 2 and message in result.output and "hunter2" not in result.output


@pytest.mark.rule("21.1")
@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("apiVersion: v1\ndata: {a: swordfish}\nkind: Secret", "document 1 has no metadata.name"),
        ("kind: List\nitems: [swordfish]", "document 1, item 1 is not an object"),
        ("a: *swordfish", ":1: not YAML.*quote"),
        ("a: !swordfish", ":1: not YAML.*quote"),
        ("a: !!int swordfish", ":1: not YAML"),
        ("a: swordfish: b", ":1: not YAML"),
    ],
)
def test_a_rejected_manifest_is_not_quoted(tmp_path, text, message):
    (tmp_path / "db.yaml").write_text(text)
    with pytest.raises(ManifestError, match=f"db.yaml.*{message}") as caught:
        load([tmp_path])
    assert "swordfish" not in str(caught.value)


def test_a_name_cannot_add_a_row_to_a_table():
    summary = Summary()
    summary.on_call(
        Call(
            handler="h", name="a\nforged", namespace=None, uid="1", attempt=1, trigger=frozenset(), at=0, controller="c"
        )
    )
    assert r"a\nforged" in str(summary).splitlines()[1]


@pytest.mark.parametrize("mistake", ["mapper", "pair", "name", "namespace"])
def test_a_misplaced_secret_is_not_quoted(event_injector, caplog, mistake):
    registry = opkit.Registry()

    @opkit.secondary("secrets", of=("example.com", "v1", "apps"), registry=registry)
    def mapper(body):
        return {"mapper": body, "pair": (body, "a")}.get(mistake)

    @opkit.reconcile("example.com", "v1", "apps", registry=registry)
    def reconcile(cluster):
        secret = cluster.get("secrets", "s")
        if mistake == "name":
            cluster.delete("secrets", secret)
        if mistake == "namespace":
            cluster.patch("secrets", "s", secret, None)

    op = event_injector(registry)
    op.add("secrets", "s", data={"password": "aHVudGVyMg=="})
    op.add("apps", "a")
    op.drain()
    assert "Body" in caplog.text and "aHVudGVyMg" not in caplog.text + str(op.list("events"))
