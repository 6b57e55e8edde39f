"""Test the errors and warnings of the `--webhook` options."""

import importlib.util

import pytest

import opkit
from opkit._cli.run_options.webhooks import check_webhooks

VALIDATE = 'import opkit\n@opkit.validate("v1", "configmaps")\ndef check(body): ...\n'
RECONCILE = 'import opkit\n@opkit.reconcile("v1", "configmaps")\ndef reconcile(body): ...\n'


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--webhook :9443", "--webhook needs --webhook-certs"),
        ("--webhook-certs auto", "only work with --webhook ADDRESS"),
        ("--webhook-service a/b", "only work with --webhook ADDRESS"),
        ("--webhook https://a --webhook-certs dir", "--webhook needs an address like"),
        ("--webhook :9443 --webhook-certs auto", "needs --webhook-service NAMESPACE/NAME"),
        ("--webhook :9443 --webhook-certs auto --webhook-service hook", "like shop/shop-webhook, not 'hook'"),
        ("--webhook :9443 --webhook-certs auto --webhook-service a/b.c", "not 'a/b.c'"),
        ("--webhook :9443 --webhook-certs dir --webhook-service a/b", "only works with --webhook-certs auto"),
        ("--webhook :9443 --webhook-certs dir --metrics *:9443", "--webhook and --metrics both use port 9443"),
        ("", "the operator has only webhooks, and no address to serve them at"),
    ],
)
def test_invalid_options_are_usage_errors(opkit_command, write, options, message):
    write(handlers=VALIDATE)
    result = opkit_command("run", *options.split())
    assert result.exit_code == 2 and message in result.output


def test_listener_needs_webhooks_and_options_have_variables(opkit_command, write, monkeypatch):
    write(handlers=RECONCILE)
    for name, value in {"WEBHOOK": ":9443", "WEBHOOK_CERTS": "auto", "WEBHOOK_SERVICE": "a/b"}.items():
        monkeypatch.setenv(f"OPKIT_RUN_{name}", value)
    result = opkit_command("run")
    assert result.exit_code == 2 and "--webhook needs a handler with @opkit.validate" in result.output


def test_auto_names_its_extra(opkit_command, monkeypatch):
    find = importlib.util.find_spec
    monkeypatch.setattr(importlib.util, "find_spec", lambda name, *more: None if name == "cryptography" else find(name))
    result = opkit_command("run", "--webhook", ":9443", "--webhook-certs", "auto", "--webhook-service", "a/b")
    assert result.exit_code == 2 and "the extra `webhooks`" in result.output


@pytest.mark.parametrize("is_embedded", [False, True])
def test_unserved_webhooks_are_a_warning_unless_the_server_is_embedded(caplog, is_embedded):
    registry = opkit.Registry()

    @opkit.validate("v1", "configmaps", registry=registry)
    def check(body): ...

    @opkit.reconcile("v1", "configmaps", registry=registry)
    def reconcile(body): ...

    check_webhooks(registry.compile(), None, is_embedded=is_embedded)
    assert ("does not serve the operator's webhooks" in caplog.text) != is_embedded
