"""
opkit: Kubernetes operators as plain, decorated Python functions, reconciled level-triggered.

The way of an object through the house, one line per room:

    schema         typed resources, and the definitions that they become
    declaration    what an author's module says, as values
    filters        event filters as values, and the default ones
    plan           declarations compiled to a plan, or every problem at once     <- what `opkit check` prints
    decorators     what authors write above their functions
    flow           from the API server to the author's function and back
    operator       the operator, for programs
    connections    what it is connected to, and who decides whether it works
    lease          who works, if there are several replicas
    cluster        what all of them see of an API server
    simulation     the same, in memory and without time
    apiserver      the simulation behind HTTP
    loading        handlers from files, folders and modules
    testing        the fake event injector and pytest's fixtures
    generate       the manifests of an operator, from its plan
    project        the files of a new operator
    cli            `opkit run`, `status`, `explain`, `lease`, `check`, `generate` and the others

The doors of a running operator to the outside, and who looks after its loop:

    doors          addresses, shared ports, TLS, opening and closing
    health         whether it does its work, for probes
    state          all that it does, for `opkit status` and `opkit explain`
    page           the same for people with a browser
    metrics        its numbers, for Prometheus
    trigger_server runs that are asked for over HTTP
    watchdog       who blocks the event loop
    development    one version of an operator after the other, while its author writes
    processes      several processes of an operator on one machine, shown as one

What authors import from here, and all others use:

    filter         `@opkit.filter.update` and the rest
    results        what a handler may return
    retry          how long to wait before a failed object is tried again
    conditions     how an object is, in its status
    triggers       why a run happens
    errors         what opkit raises, and what handlers raise to steer it
    settings       what startup handlers may change
    settings_group a branch of them
    choices        the words that they take
    operator_name  valid Lease and Event names, derived from `settings.name`
    queue          what an author needs for a queue of their own
    backlog        the same, for one that several processes share
    observer       and for one who looks on
    user_files     the reader of users' files
    json_yaml      JSON and YAML as kubectl parses them
    crd_files      the CRD files beside the handlers
    limits         limits on size, nesting and YAML aliases
    clock          time, as the rooms see it
    slotted        dataclasses that cost little at the start

Where to start reading: docs/architecture.md has the picture; then `plan.parts` for what an operator is, and `flow`.
Importing this package loads no event loop, no API client and no server.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from opkit import filter, schema
from opkit.choices import (
    ConflictStrategy,
    LeaderElectionMode,
    OnLeave,
    OnStuck,
    QueueStrategy,
    ReconcileStrategy,
    Role,
    WatchStrategy,
)
from opkit.cluster.body import Body, Meta
from opkit.cluster.resource import Resource
from opkit.conditions import Condition, Conditions
from opkit.decorators.classes import resource
from opkit.decorators.decorators import (
    delete,
    finalizer,
    login,
    poll,
    probe,
    rbac,
    reconcile,
    secondary,
    shutdown,
    startup,
)
from opkit.decorators.registry import Registry
from opkit.errors import (
    AlreadyExists,
    AlreadyOwned,
    ApiError,
    Conflict,
    CredentialsError,
    Forbidden,
    Invalid,
    InvalidObject,
    LeadershipLost,
    NotFound,
    NotSynced,
    OpkitError,
    PermanentError,
    Problem,
    RegistrationError,
    StartupError,
    TemporaryError,
    TooManyRequests,
    Unreachable,
)
from opkit.plan.plan import Plan
from opkit.results import Result, failure, success
from opkit.retry import Retry
from opkit.schema.objects import Object
from opkit.settings import Settings
from opkit.triggers import DeleteReason, Trigger

if TYPE_CHECKING:
    from opkit.flow.arguments.blocking_cluster import BlockingCluster
    from opkit.flow.arguments.cluster import Cluster
    from opkit.flow.handlers.values import Event, Memo, Patch, Requeue, Stopping
    from opkit.flow.leadership.custom import CustomLead, Elector
    from opkit.flow.leadership.leadership import Leadership
    from opkit.flow.leadership.shares import Scope, Shards
    from opkit.operator import Operator
    from opkit.schema.columns import column, scale

__all__ = [
    "AlreadyExists",
    "AlreadyOwned",
    "ApiError",
    "BlockingCluster",
    "Body",
    "Cluster",
    "Condition",
    "Conditions",
    "Conflict",
    "ConflictStrategy",
    "CredentialsError",
    "CustomLead",
    "DeleteReason",
    "Elector",
    "Event",
    "Forbidden",
    "Invalid",
    "InvalidObject",
    "LeaderElectionMode",
    "Leadership",
    "LeadershipLost",
    "Memo",
    "Meta",
    "NotFound",
    "NotSynced",
    "Object",
    "OnLeave",
    "OnStuck",
    "Operator",
    "OpkitError",
    "Patch",
    "PermanentError",
    "Plan",
    "Problem",
    "QueueStrategy",
    "ReconcileStrategy",
    "RegistrationError",
    "Registry",
    "Requeue",
    "Resource",
    "Result",
    "Retry",
    "Role",
    "Scope",
    "Settings",
    "Shards",
    "StartupError",
    "Stopping",
    "TemporaryError",
    "TooManyRequests",
    "Trigger",
    "Unreachable",
    "WatchStrategy",
    "column",
    "delete",
    "failure",
    "filter",
    "finalizer",
    "login",
    "poll",
    "probe",
    "rbac",
    "reconcile",
    "resource",
    "scale",
    "schema",
    "secondary",
    "shutdown",
    "startup",
    "success",
]


# What most handler modules have no use for. Some of it brings the event loop.
_ON_DEMAND = {
    "BlockingCluster": "opkit.flow.arguments.blocking_cluster",
    "Cluster": "opkit.flow.arguments.cluster",
    "CustomLead": "opkit.flow.leadership.custom",
    "Elector": "opkit.flow.leadership.custom",
    "Leadership": "opkit.flow.leadership.leadership",
    "Operator": "opkit.operator",
    **dict.fromkeys(("column", "scale"), "opkit.schema.columns"),
    **dict.fromkeys(("Scope", "Shards"), "opkit.flow.leadership.shares"),
    **dict.fromkeys(("Event", "Memo", "Patch", "Requeue", "Stopping"), "opkit.flow.handlers.values"),
}


def __getattr__(name: str) -> Any:
    if name in ("backlog", "metrics"):
        return importlib.import_module(f"opkit.{name}")
    if name in _ON_DEMAND:
        return getattr(importlib.import_module(_ON_DEMAND[name]), name)
    raise AttributeError(f"module 'opkit' has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
