"""Test a handler that uses pykube, which a mock replaces."""

import base64
from pathlib import Path

import pytest

HANDLERS = Path(__file__).with_name("handlers.py")


@pytest.fixture
def secret(mocker):
    """Mock `pykube.Secret`, with no existing Secrets."""
    found = mocker.patch("pykube.Secret")
    found.objects.return_value.get_or_none.return_value = None
    return found


@pytest.fixture
def op(event_injector, mocker, secret):
    return event_injector(HANDLERS, clients={"pykube": mocker.sentinel.client})


def test_generates_a_password_of_the_requested_length(op, secret):
    password = op.add("passwords", "db", spec={"length": 12})
    op.drain()
    ((_, body), _) = secret.call_args
    assert len(base64.b64decode(body["data"]["password"])) == 12
    assert body["metadata"]["ownerReferences"][0]["uid"] == password.uid
    assert op.get(password).status == {"secret": "db"}


def test_keeps_an_existing_password(op, secret, mocker):
    owner = {"apiVersion": "example.com/v1", "kind": "Password", "name": "db"}
    secret.objects.return_value.get_or_none.return_value = mocker.Mock(metadata={"ownerReferences": [owner]})
    password = op.add("passwords", "db", spec={"length": 99})
    op.drain()
    secret.assert_not_called()
    assert op.get(password).status == {"secret": "db"}


def test_does_not_publish_a_foreign_secret(op, secret, mocker):
    secret.objects.return_value.get_or_none.return_value = mocker.Mock(metadata={})
    password = op.add("passwords", "db", spec={})
    op.drain()
    assert "not this Password's" in str(op.calls("generate")[-1].error)
    assert "secret" not in op.get(password).status


def test_creates_a_deleted_secret_again(op, secret):
    op.add("passwords", "db", spec={"length": 12})
    op.drain()
    ((_, body), _) = secret.call_args
    created = op.add("secrets", "db", metadata=body["metadata"])  # the mock did not store it
    op.drain()
    secret.reset_mock()
    op.delete(created)
    op.drain()
    secret.return_value.create.assert_called_once()


def test_schema(event_injector):
    op = event_injector(HANDLERS)  # without mocks, pykube reaches the simulated cluster
    op.check_schema(HANDLERS.parent / "manifests/password.yaml")
