"""
Write Kubernetes operators as plain, decorated Python functions.

    @opkit.reconcile("websites.v1.example.com")
    def website(spec, patch):
        patch.status["title"] = spec["title"]

Start the operator with `opkit run handlers.py`, and test it with `opkit.testing`. Modules whose names start with an
underscore are private. Each name is imported when it is first used.
"""

import sys as _sys

from opkit import _lazy_imports
from opkit._version import __version__ as __version__
lazy from opkit import errors as errors
lazy from opkit import filter, schema
lazy from opkit import metrics as metrics
lazy from opkit import observer as observer
lazy from opkit import queue as queue
lazy from opkit import settings as settings
lazy from opkit import shared_queue as shared_queue
lazy from opkit._core.api.body import Body, Meta
lazy from opkit._core.api.children import CreateOnly, Recreated, Retained, create_only, recreate, retain
lazy from opkit._core.api.conditions import Condition, Conditions
lazy from opkit._core.api.resource import Resource
lazy from opkit._core.api.select import Select, select
lazy from opkit._core.api.watch import Watch, watch
lazy from opkit._core.config.settings import (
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
lazy from opkit._core.reconcile.results import Result, failure, success
lazy from opkit._core.reconcile.retry import Retry
lazy from opkit._core.reconcile.triggers import DeleteReason, Trigger
lazy from opkit._crd.columns import Column, Scale, column, scale
lazy from opkit._crd.objects import Object
lazy from opkit._files.manifests import load_manifests
lazy from opkit._leaderelection.custom import Elector, LeadershipHandle
lazy from opkit._leaderelection.leadership import Leadership
lazy from opkit._leaderelection.pod_identity import PodIdentity
lazy from opkit._leaderelection.shard_ownership import Sharder, Shards
lazy from opkit._readiness import is_ready
lazy from opkit._registry.decorators import (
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
    task,
    use_defaults,
)
lazy from opkit._registry.plan.plan import Plan
lazy from opkit._registry.registry import Registry
lazy from opkit._registry.webhook_decorators import convert, mutate, validate
lazy from opkit._runtime.handlers.blocking_cluster import BlockingCluster
lazy from opkit._runtime.handlers.cluster import Cluster
lazy from opkit._runtime.handlers.external import BlockingExternal, External
lazy from opkit._runtime.handlers.patch import Patch
lazy from opkit._runtime.handlers.values import Event, Memo, Requeue, Secondary, Stopping, TaskTrigger, UserInfo
lazy from opkit._runtime.operator import Operator, OperatorStatistics, Pending
lazy from opkit.errors import (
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
    "TaskTrigger",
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
    "task",
    "use_defaults",
    "validate",
    "watch",
]

_lazy_imports.make_imports_eager()
_lazy_imports.hide_lazy_names(_sys.modules[__name__])
