"""Report changes to `settings.kopf` that have no effect, and what to use instead."""

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

# `Connection` reads the networking fields, and `Finalizers` the name of kopf's finalizer.
_APPLIED = frozenset(
    {"networking.request_timeout", "networking.connect_timeout", "networking.trust_env", "persistence.finalizer"}
)

_NO_EQUIVALENT = "opkit has no equivalent setting"

# The entry of a field overrides the entry of its group.
_ADVICE = {
    "admission": "use the --webhook and --webhook-certs options of `opkit run`",
    "background": "opkit has no equivalent setting, because it has nothing like kopf's daemons",
    "execution": "use settings.parallel.threads",
    "execution.default_backoff": "use settings.retry",
    "networking.enforce_retry_after": "opkit has no equivalent setting, and always honors Retry-After",
    "networking.error_backoffs": "use settings.retry for handlers and settings.watch.reconnect_backoff for watches",
    "peering": "use settings.leader_election",
    "persistence": "opkit has no equivalent setting, because it stores no handler progress in objects",
    "posting": "use settings.events and the handler argument `event`",
    "posting.reporting_component": "use settings.name",
    "process.ultimate_exiting_timeout": "use settings.shutdown.grace",
    "queueing.error_delays": "use settings.retry",
    "queueing.exit_timeout": "use settings.shutdown.grace",
    "queueing.worker_limit": "use settings.parallel.limit",
    "scanning": "opkit has no equivalent setting, and discovers new CRDs and namespaces whenever RBAC allows it",
    "watching.chunk_size": "use settings.watch.chunk_size",
    "watching.client_timeout": "use settings.watch.server_timeout",
    "watching.connect_timeout": "use settings.kopf.networking.connect_timeout",
    "watching.field_selectors": "the excluded objects are still reconciled; use field_selector= on each handler",
    "watching.inactivity_timeout": "use settings.watch.inactivity_timeout",
    "watching.initial_streaming": "use settings.watch.cached_first_list",
    "watching.label_selectors": "the excluded objects are still reconciled; use label_selector= on each handler",
    "watching.reconnect_backoff": "use settings.watch.reconnect_backoff",
    "watching.server_timeout": "use settings.watch.server_timeout",
    "watching.shard_selectors": "the excluded objects are still reconciled; use settings.leader_election.sharding",
}


# The fields and groups that have no effect on hosted kopf handlers either.
_REPLACED = ("peering.", "process.", "queueing.exit_timeout", "watching.connect_timeout")

_SELECTORS = frozenset({"watching.field_selectors", "watching.label_selectors", "watching.shard_selectors"})


def ignored_settings(settings: Any, *, hosts: bool = False, has_controllers: bool = True) -> Iterator[str]:
    """
    Yield a warning for each changed field of a `kopf.OperatorSettings` that opkit ignores. Accepts `None`.

    `hosts` says whether the operator has hosted kopf handlers, and `has_controllers` whether it has opkit's own.
    """
    if settings is None:
        return
    defaults = type(settings)()
    if settings.execution.max_workers is not None:
        # Setting max_workers also resizes the executor. Report that as one change.
        defaults.execution.executor = ThreadPoolExecutor(settings.execution.max_workers)
    known = _fields(defaults)
    for path, value in _fields(settings).items():
        if path not in known:
            yield f"settings.kopf.{path} has no effect: kopf has no such setting; check the spelling."
        elif path not in _APPLIED and _comparable(value) != _comparable(known[path]):
            advice = _ADVICE.get(path) or _ADVICE.get(path.partition(".")[0], _NO_EQUIVALENT)
            if not hosts or (path.startswith(_REPLACED) and path != "peering.standalone"):
                yield f"settings.kopf.{path} has no effect: {advice}."
            elif has_controllers and path in _SELECTORS:
                yield f"settings.kopf.{path} has no effect on opkit's handlers: {advice}."


def _fields(settings: Any) -> dict[str, Any]:
    """Return all values of a `kopf.OperatorSettings` by dotted name, such as `watching.server_timeout`."""
    fields: dict[str, Any] = {}
    for name, group in vars(settings).items():
        if hasattr(group, "__dict__"):
            # A property such as max_workers stores its value with a leading underscore.
            fields |= {f"{name}.{field.lstrip('_')}": value for field, value in vars(group).items()}
        else:
            fields[name] = group
    return fields


def _comparable(value: Any) -> object:
    """
    Convert a kopf setting's value to a form that compares by content.

    Executors and kopf's storage classes would otherwise compare by identity.
    """
    if isinstance(value, ThreadPoolExecutor):
        return type(value), value._max_workers
    if isinstance(value, list | tuple):
        return [_comparable(item) for item in value]
    if isinstance(value, Mapping):
        return {key: _comparable(item) for key, item in value.items()}
    if type(value).__module__.startswith("kopf.") and hasattr(value, "__dict__"):
        return type(value), _comparable(vars(value))
    return value
