"""Test that the cause of an API error reaches the log, the error condition and the Event."""

import json
import logging

import pykube
import pytest
from kubernetes.client import ApiException
from kubernetes_asyncio.client import ApiException as AsyncApiException

import opkit
from opkit._cli.logs import PrefixFormatter

APPS = ("example.com", "v1", "apps")
RULE = '{APIGroups:[""], Resources:["endpoints"], Verbs:["get"]}'
ESCALATION = f'roles "a" is forbidden: is attempting to grant RBAC permissions not currently held:\n{RULE}'


def status_error(code, message, cls=ApiException):
    error = cls(status=code, reason="Refused")
    error.body = json.dumps({"kind": "Status", "code": code, "message": message})
    return error


def wrapping(cause, text):
    error = opkit.TemporaryError(f"can't write the Role: {text(cause)}")
    error.__cause__ = cause
    return error


@pytest.fixture
def reports(event_injector, registry, caplog):
    """Return a function that runs a handler once, and returns the log line, the condition's and the Event's message."""

    def run(handler, **options):
        opkit.reconcile(*APPS, error_condition="Ready", registry=registry, **options)(handler)
        op = event_injector(registry)
        app = op.add("apps", "a", spec={})
        op.drain()
        (record,) = [one for one in caplog.records if "failed (attempt 1)" in one.getMessage()]
        return record.getMessage(), op.get(app).status["conditions"][0]["message"], op.list("events")[0]["message"]

    return run


def raising(error):
    async def reconcile():
        raise error

    return reconcile


@pytest.mark.parametrize(
    "error",
    [
        opkit.ApiError.of(403, message=ESCALATION),
        wrapping(opkit.ApiError.of(403, message=ESCALATION), str),
        wrapping(opkit.ApiError.of(403, message=ESCALATION), lambda cause: cause.message),
        wrapping(status_error(403, ESCALATION), str),
    ],
    ids=["opkit", "wrapped", "wrapped message", "wrapped kubernetes"],
)
@pytest.mark.full(keep=2)
def test_all_lines_are_kept_on_one(reports, error):
    for text in reports(raising(error)):
        assert f"not currently held: {RULE}" in text and "\n" not in text


@pytest.mark.parametrize(
    "error",
    [
        status_error(403, ESCALATION),
        status_error(403, ESCALATION, AsyncApiException),
        pykube.exceptions.HTTPError(403, ESCALATION),
    ],
    ids=["kubernetes", "kubernetes_asyncio", "pykube"],
)
def test_only_the_log_has_the_error_of_a_client_library(reports, error):
    logged, *published = reports(raising(error))
    assert f"not currently held: {RULE}" in logged and "\n" not in logged
    assert all(type(error).__name__ in text and "not currently held" not in text for text in published)


@pytest.mark.parametrize("letter", "xü")
def test_a_long_message_keeps_its_start_and_its_end(reports, letter):
    error = opkit.ApiError.of(422, message=f"spec.template: Invalid value: {letter * 20_000}: field is immutable")
    texts = reports(raising(error))
    assert all("spec.template: Invalid value" in text and text.endswith(": field is immutable") for text in texts)
    assert len(texts[1]) <= 1024 and len(texts[2].encode()) <= 1024


def test_each_of_several_long_causes_is_kept(reports):
    causes = [
        {"field": field, "message": f"Invalid value: {field * 999}: {why}"}
        for field, why in (("spec.selector", "must match"), ("spec.template", "field is immutable"))
    ]
    message = ", ".join(f"{one['field']}: {one['message']}" for one in causes)
    error = opkit.ApiError.of(422, message=message, details={"causes": causes})
    for text in reports(raising(error)):
        assert "must match, spec.template: Invalid value" in text and text.endswith("field is immutable")
    assert error.message == message


@pytest.mark.rule("21.1")
def test_a_secret_that_the_error_of_the_handlers_own_client_quotes_is_redacted(reports):
    message = ' "" is invalid: patch: Invalid value: "{\\"data\\":{\\"a\\":\\"swordfish\\"}}": illegal base64 data'
    for text in reports(raising(wrapping(status_error(422, message), str))):
        assert "swordfish" not in text and "illegal base64 data" in text


def test_a_message_forges_no_log_line(reports):
    forged = "denied\r\n[2030-01-01] opkit [INFO] fine\u2028[2030-01-01] opkit [INFO] fine\x85more"
    assert len(reports(raising(opkit.ApiError.of(403, message=forged)))[0].splitlines()) == 1


@pytest.mark.parametrize(("controller", "prefix"), [(None, "App [default/a] "), ("apps", "App [default/a] apps: ")])
def test_the_log_names_a_handler_once(event_injector, registry, caplog, controller, prefix):
    @opkit.reconcile(*APPS, controller=controller, registry=registry)
    async def reconcile(): ...

    op = event_injector(registry)
    op.add("apps", "a", spec={})
    with caplog.at_level(logging.INFO, "opkit.objects"):
        op.drain()
    assert PrefixFormatter().format(caplog.records[-1]).startswith(f"{prefix}reconcile succeeded in ")
