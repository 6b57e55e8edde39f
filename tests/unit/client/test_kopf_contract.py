"""
Check the private parts of kopf that opkit uses.

If one of these tests fails, update `kopf_adapter` before widening kopf's version range in setup.cfg.
test_remote.py covers the behavior of lists and watches.
"""

import ast
import dataclasses
import importlib
import inspect
from pathlib import Path

import kopf
import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit._client.auth.connection_info import ConnectionInfo
from opkit._client.transport import kopf_adapter
from opkit._core.api import namespace_patterns

USED = {
    "kopf._cogs.aiokits.aioenums": ["SyncFlagWaiter"],
    "kopf._cogs.aiokits.aiotoggles": ["ToggleSet"],
    "kopf._cogs.clients.api": ["request"],
    "kopf._cogs.clients.errors": ["APIError"],
    "kopf._cogs.clients.auth": ["APIContext", "vault_var"],
    "kopf._cogs.clients.patching": ["patch_obj"],
    "kopf._cogs.clients.watching": ["watch_objs", "continuous_watch", "Bookmark", "WatchingError"],
    "kopf._cogs.structs.credentials": ["Vault"],
    "kopf._cogs.structs.references": ["Insights"],
    "kopf._core.actions.execution": ["HandlerChildrenRetry", "cause_var", "execute_handler_once"],
    "kopf._core.actions.invocation": ["invoke"],
    "kopf._core.actions.progression": ["_get_basetime"],
    "kopf._core.engines.activities": ["run_activity", "ActivityError"],
    "kopf._core.engines.indexing": ["OperatorIndexers"],
    "kopf._core.engines.posting": ["poster", "settings_var"],
    "kopf._core.intents.causes": ["Activity", "ActivityCause", "DaemonCause", "WebhookType"],
    "kopf._core.intents.handlers": [
        "ActivityHandler",
        "ChangingHandler",
        "DaemonHandler",
        "IndexingHandler",
        "SpawningHandler",
        "TimerHandler",
        "WebhookHandler",
    ],
    "kopf._core.intents.registries": ["SmartOperatorRegistry", "GenericRegistry"],
    "kopf._core.reactor.inventory": ["ResourceMemories"],
    "kopf._core.reactor.orchestration": ["orchestrator"],
    "kopf._core.reactor.processing": ["process_resource_event"],
}


def changed(what):
    return f"kopf {kopf.__version__ if hasattr(kopf, '__version__') else ''} has changed: {what}"


@pytest.mark.parametrize("module, name", [(module, name) for module, names in USED.items() for name in names])
def test_kopf_has_each_private_name_that_opkit_uses(module, name):
    try:
        found = importlib.import_module(module)
    except ImportError:
        pytest.fail(changed(f"there is no {module}"))
    assert hasattr(found, name), changed(f"there is no {name} in {module}")


def test_contract_lists_every_private_kopf_import():
    tree = ast.parse(Path(kopf_adapter.__file__).read_text())
    aliases = {
        alias.asname or alias.name: f"{node.module}.{alias.name}"
        for node in ast.walk(tree)
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("kopf.")
        for alias in node.names
    }
    direct = {name for name, path in aliases.items() if path.rpartition(".")[2][0].isupper()}
    used = {
        (aliases[node.value.id], node.attr)
        for node in ast.walk(tree)
        if isinstance(node, ast.Attribute)
        and isinstance(node.value, ast.Name)
        and node.value.id in aliases
        and node.value.id not in direct
    }
    used |= {tuple(aliases[name].rsplit(".", 1)) for name in direct}
    named = {(module, name) for module, names in USED.items() for name in names}
    assert used <= named, f"add to the contract: {sorted(used - named)}"


@pytest.mark.parametrize(
    "path, wanted",
    [
        ("kopf._cogs.clients.api.request", {"method", "url", "settings", "context", "logger"}),
        (
            "kopf._cogs.clients.watching.watch_objs",
            {"settings", "resource", "namespace", "since", "operator_pause_waiter"},
        ),
        (
            "kopf._core.engines.activities.run_activity",
            {"lifecycle", "registry", "settings", "activity", "indices", "memo"},
        ),
        ("kopf._cogs.clients.watching.continuous_watch", {"resource", "namespace"}),
        ("kopf._core.actions.execution.execute_handler_once", {"handler", "cause", "state", "extra_context"}),
        ("kopf.spawn_tasks", {"_command", "indexers", "insights", "memories", "vault"}),
        ("kopf._core.actions.invocation.invoke", {"settings", "kwargsrc", "kwargs"}),
        ("kopf._core.engines.posting.poster", {"settings", "backbone", "event_queue"}),
        (
            "kopf._core.reactor.orchestration.orchestrator",
            {"processor", "settings", "identity", "insights", "operator_paused"},
        ),
        (
            "kopf._core.reactor.processing.process_resource_event",
            {"lifecycle", "registry", "memobase", "event_queue", "raw_event", "stream_pressure", "operator_indexed"},
        ),
    ],
)
def test_kopf_functions_accept_the_keywords_that_opkit_passes(path, wanted):
    module, _, name = path.rpartition(".")
    parameters = set(inspect.signature(getattr(importlib.import_module(module), name)).parameters)
    assert wanted <= parameters, changed(f"{path} takes no {sorted(wanted - parameters)}")


@pytest.mark.parametrize("name", ["server", "priority", "expiration"])
def test_kopf_credentials_have_the_common_fields(name):
    for one in (kopf.ConnectionInfo, kopf.AiohttpSession):
        assert name in {field.name for field in dataclasses.fields(one)}, changed(f"credentials have no {name}")


@pytest.mark.parametrize(
    "path, wanted",
    [
        ("kopf._core.intents.handlers.ActivityHandler", {"id", "fn", "param", "errors", "activity", "_fallback"}),
        ("kopf._core.intents.handlers.ChangingHandler", {"selector", "reason", "initial"}),
        ("kopf._core.intents.handlers.DaemonHandler", {"cancellation_backoff", "cancellation_timeout"}),
        ("kopf._core.intents.causes.ChangingCause", {"resource", "body", "reason", "new"}),
        ("kopf._core.actions.execution.Outcome", {"final", "delay", "exception"}),
        ("kopf._core.engines.daemons.Daemon", {"task", "handler", "stopper"}),
        ("kopf._core.engines.daemons.DaemonsMemory", {"running_daemons", "idle_reset_time"}),
        (
            "kopf._cogs.structs.references.Insights",
            {"watched_resources", "namespaces", "backbone", "revised", "ready_resources", "ready_namespaces"},
        ),
        (
            "kopf._cogs.structs.references.Selector",
            {"group", "version", "plural", "kind", "singular", "shortcut", "any_name", "category", "fn"},
        ),
    ],
)
def test_kopf_records_have_the_fields_that_opkit_reads(path, wanted):
    module, _, name = path.rpartition(".")
    fields = {field.name for field in dataclasses.fields(getattr(importlib.import_module(module), name))}
    assert wanted <= fields, changed(f"{path} has no {sorted(wanted - fields)}")


def test_kopfs_synchronous_stop_flag_leads_to_its_async_one():
    from kopf._cogs.aiokits.aioenums import FlagSetter

    setter = FlagSetter()
    assert setter.sync_waiter._setter.async_waiter is setter.async_waiter, changed("the stop flags of daemons")


def test_connection_info_matches_kopfs():
    ours, theirs = ({field.name for field in dataclasses.fields(one)} for one in (ConnectionInfo, kopf.ConnectionInfo))
    ours -= {"impersonation", "tls_server_name"}
    assert ours == theirs, changed(f"the fields of ConnectionInfo: {sorted(ours ^ theirs)}")
    for identity in ({"token": "t"}, {"username": "u", "password": "p"}, {"token": "t", "scheme": "Digest"}, {}):
        own, other = (
            one(server="https://a", **identity).as_http_headers() for one in (ConnectionInfo, kopf.ConnectionInfo)
        )
        assert own == other, changed("ConnectionInfo.as_http_headers")


def test_kopf_networking_settings_keep_their_defaults():
    networking = kopf.OperatorSettings().networking
    assert (networking.request_timeout, networking.connect_timeout, networking.trust_env) == (300, None, False), (
        changed("settings.networking")
    )


@given(st.text("ab", max_size=4), st.lists(st.text("ab*?! ", max_size=4), max_size=4).map(",".join))
def test_namespace_patterns_match_like_kopf(name, pattern):
    from kopf._cogs.structs import references

    assert namespace_patterns.matches(name, pattern) == references.match_namespace(name, pattern)
    assert namespace_patterns.exact([pattern]) == set(references.select_specific_namespaces([pattern]))
