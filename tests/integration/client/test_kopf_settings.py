"""Test that a change to `settings.kopf` takes effect or is reported at startup."""

import asyncio
import dataclasses
import functools
import re

import kopf
import pytest

import opkit
from opkit._client.transport.kopf_settings import ignored_settings
from tests.integration.client.scripted import ScriptedServer

FIELDS = [
    (group, field.name) for group, value in vars(kopf.OperatorSettings()).items() for field in dataclasses.fields(value)
]

HANDLERS = """
import itertools
from concurrent.futures import ThreadPoolExecutor
import kopf, opkit

@opkit.startup()
def configure(settings):
    settings.kopf.{}

@opkit.reconcile("v1", "configmaps")
def reconcile(): ...
"""


@pytest.mark.parametrize(("group", "field"), FIELDS)
def test_every_field_is_applied_or_named(group, field):
    settings = kopf.OperatorSettings()
    setattr(getattr(settings, group), field.replace("_max_workers", "max_workers"), 77)
    warnings = list(ignored_settings(settings))
    if (group == "networking" and field in ("request_timeout", "connect_timeout", "trust_env")) or field == "finalizer":
        assert warnings == []
        return
    (warning,) = warnings
    subject, advice = warning.split(" has no effect: ")
    assert subject == f"settings.kopf.{group}.{field.lstrip('_')}"
    for counterpart in re.findall(r"settings\.([\w.]*\w)", advice):
        *parents, name = counterpart.split(".")
        assert hasattr(functools.reduce(getattr, parents, opkit.Settings()), name)


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("watching.label_selectors['configmaps'] = 'a=b'", "still reconciled; use label_selector="),
        ("execution.executor = ThreadPoolExecutor(77)", "settings.parallel.threads"),
        ("persistence.progress_storage = kopf.SmartProgressStorage(prefix='a.io')", "no equivalent setting"),
        ("persistence.diffbase_storage.prefix = 'a.io'", "no equivalent setting"),
        ("networking.error_backoffs = itertools.count()", "settings.retry"),
        ("admission.server = kopf.WebhookServer()", "--webhook"),
        ("networking.request_timout = 5", "check the spelling"),
        ("trust_env = True", "check the spelling"),
        ("networking.request_timeout = 5", None),
        ("persistence.progress_storage = kopf.SmartProgressStorage()", None),
    ],
)
def test_a_change_in_a_startup_handler_is_logged_once(event_injector, tmp_path, caplog, statement, expected):
    (tmp_path / "handlers.py").write_text(HANDLERS.format(statement))
    event_injector(str(tmp_path / "handlers.py")).drain()
    warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert len(warnings) == bool(expected) and all(expected in warning for warning in warnings)


@pytest.mark.parametrize("is_passed_on", [True, False])
def test_trust_env_is_reported_if_a_login_handler_does_not_pass_it_on(caplog, is_passed_on):
    settings = kopf.OperatorSettings()
    settings.networking.trust_env = True

    async def main():
        async with ScriptedServer() as server:
            info = kopf.ConnectionInfo(server=server.url, trust_env=is_passed_on)
            await server.cluster([lambda: info], settings=settings)

    asyncio.run(main())
    assert ("settings.kopf.networking.trust_env has no effect" in caplog.text) != is_passed_on
