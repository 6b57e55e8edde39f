"""
Write Kubernetes operators as plain, decorated Python functions.

    @opkit.reconcile("websites.v1.example.com")
    def website(spec, patch):
        patch.status["title"] = spec["title"]

Start the operator with `opkit run handlers.py`, and test it with `opkit.testing`. Modules whose names start with an
underscore are private. Importing this package loads no event loop, API client or server.
"""

# Private names, because an editor offers every other one after `opkit.`.
import importlib as _importlib
import typing as _typing

from opkit import filter, schema
from opkit._core.api.body import Body, Meta
from opkit._core.api.children import CreateOnly, Recreated, Retained, create_only, recreate, retain
from opkit._core.api.conditions import Condition, Conditions
from opkit._core.api.resource import Resource
from opkit._core.api.select import Select, select
from opkit._core.api.watch import Watch, watch
from opkit._core.config.settings import (
    ConflictStrategy,
    LeaderElectionMode,
    OnLeave,
    OnStuck,
    QueueStrategy,
    ReconcileStrategy,
    Role,
    Settings,
    WatchStrategy,
)
from opkit._core.reconcile.results import Result, failure, success
from opkit._core.reconcile.retry import Retry
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._crd.objects import Object
from opkit._readiness import is_ready
from opkit._registry.decorators import (
    delete,
    finalizer,
    login,
    poll,
    probe,
    rbac,
    reconcile,
    references,
    resource,
    secondary,
    shutdown,
    startup,
    use_defaults,
)
from opkit._registry.plan.plan import Plan
from opkit._registry.registry import Registry
from opkit._registry.webhook_decorators import convert, mutate, validate
from opkit._version import __version__ as __version__
from opkit.errors import (
    AlreadyExists,
    AlreadyOwned,
    ApiError,
    Conflict,
    CredentialsError,
    Denied,
    Forbidden,
    Invalid,
    InvalidObject,
    LeadershipLost,
    NotCreated,
    NotFound,
    NotSynced,
    OpkitError,
    OutcomeUnknown,
    PermanentError,
    Problem,
    RegistrationError,
    StartupError,
    TemporaryError,
    Throttled,
    TooManyRequests,
    Unreachable,
)

if _typing.TYPE_CHECKING:
    from opkit import errors as errors
    from opkit import metrics as metrics
    from opkit import observer as observer
    from opkit import queue as queue
    from opkit import settings as settings
    from opkit import shared_queue as shared_queue
    from opkit._crd.columns import Column, Scale, column, scale
    from opkit._files.manifests import load_manifests
    from opkit._leaderelection.custom import Elector, LeadershipHandle
    from opkit._leaderelection.leadership import Leadership
    from opkit._leaderelection.pod_identity import PodIdentity
    from opkit._leaderelection.shard_ownership import Sharder, Shards
    from opkit._runtime.handlers.blocking_cluster import BlockingCluster
    from opkit._runtime.handlers.cluster import Cluster
    from opkit._runtime.handlers.external import BlockingExternal, External
    from opkit._runtime.handlers.patch import Patch
    from opkit._runtime.handlers.values import Event, Memo, Requeue, Secondary, Stopping, UserInfo
    from opkit._runtime.operator import Operator, OperatorStatistics, Pending

__all__ = [
    "AlreadyExists",
    "AlreadyOwned",
    "ApiError",
    "BlockingCluster",
    "BlockingExternal",
    "Body",
    "Cluster",
    "Column",
    "Condition",
    "Conditions",
    "Conflict",
    "ConflictStrategy",
    "CreateOnly",
    "CredentialsError",
    "DeleteReason",
    "Denied",
    "Elector",
    "Event",
    "External",
    "Forbidden",
    "Invalid",
    "InvalidObject",
    "LeaderElectionMode",
    "Leadership",
    "LeadershipHandle",
    "LeadershipLost",
    "Memo",
    "Meta",
    "NotCreated",
    "NotFound",
    "NotSynced",
    "Object",
    "OnLeave",
    "OnStuck",
    "Operator",
    "OperatorStatistics",
    "OpkitError",
    "OutcomeUnknown",
    "Patch",
    "Pending",
    "PermanentError",
    "Plan",
    "PodIdentity",
    "Problem",
    "QueueStrategy",
    "ReconcileStrategy",
    "Recreated",
    "RegistrationError",
    "Registry",
    "Requeue",
    "Resource",
    "Result",
    "Retained",
    "Retry",
    "Role",
    "Scale",
    "Secondary",
    "Select",
    "Settings",
    "Sharder",
    "Shards",
    "StartupError",
    "Stopping",
    "TemporaryError",
    "Throttled",
    "TooManyRequests",
    "Trigger",
    "Unreachable",
    "UserInfo",
    "Watch",
    "WatchStrategy",
    "column",
    "convert",
    "create_only",
    "delete",
    "failure",
    "filter",
    "finalizer",
    "is_ready",
    "load_manifests",
    "login",
    "mutate",
    "poll",
    "probe",
    "rbac",
    "reconcile",
    "recreate",
    "references",
    "resource",
    "retain",
    "scale",
    "schema",
    "secondary",
    "select",
    "shutdown",
    "startup",
    "success",
    "use_defaults",
    "validate",
    "watch",
]


# Imported on first use: most handler modules don't need these names, and some of them import asyncio.
_ON_DEMAND = {
    "BlockingCluster": "opkit._runtime.handlers.blocking_cluster",
    "Cluster": "opkit._runtime.handlers.cluster",
    "LeadershipHandle": "opkit._leaderelection.custom",
    "Elector": "opkit._leaderelection.custom",
    "Leadership": "opkit._leaderelection.leadership",
    "PodIdentity": "opkit._leaderelection.pod_identity",
    **dict.fromkeys(("Operator", "OperatorStatistics", "Pending"), "opkit._runtime.operator"),
    **dict.fromkeys(("BlockingExternal", "External"), "opkit._runtime.handlers.external"),
    **dict.fromkeys(("Column", "Scale", "column", "scale"), "opkit._crd.columns"),
    **dict.fromkeys(("Sharder", "Shards"), "opkit._leaderelection.shard_ownership"),
    "Patch": "opkit._runtime.handlers.patch",
    **dict.fromkeys(("Event", "Memo", "Requeue", "Secondary", "Stopping"), "opkit._runtime.handlers.values"),
    "UserInfo": "opkit._runtime.handlers.values",
    "load_manifests": "opkit._files.manifests",
}
_SUBMODULES = ("metrics", "observer", "queue", "settings", "shared_queue")


def _import_on_demand(name: str) -> _typing.Any:
    if name in _SUBMODULES:
        return _importlib.import_module(f"opkit.{name}")
    if name in _ON_DEMAND:
        return getattr(_importlib.import_module(_ON_DEMAND[name]), name)
    raise AttributeError(f"module 'opkit' has no attribute {name!r}")


# Type checkers would accept every misspelled name if they saw it.
if not _typing.TYPE_CHECKING:
    __getattr__ = _import_on_demand


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
