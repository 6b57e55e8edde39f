"""
List the arguments that a handler can request by name.

Signature checks, the runtime and the generated reference all use this list. Never add a name: a handler may already
receive its object under it. A new argument is requested by its annotation.
"""

import enum
from collections.abc import Mapping

import msgspec


class ArgumentGroup(enum.Enum):
    """Group handler arguments by topic. The group determines which types of handlers can request an argument."""

    OBJECT = "the object"
    OPERATOR = "the operator"
    RUN = "the run"
    API = "the API"
    EXTERNAL = "external resources"
    DELETE = "the deletion"
    INVALID = "the validation failure"
    ADMISSION = "the admission request"


class Argument(msgspec.Struct, frozen=True):
    """Describe an argument that handlers can request by name. `type` is the annotation to use for it."""

    name: str
    type: str
    meaning: str
    group: ArgumentGroup


_ALL = (
    Argument(
        "body",
        "opkit.Body",
        "The whole object: a dict with shortcuts such as `body.spec` and `body.name`. "
        "A handler may give this parameter a name of its own, as in `def reconcile(webapp)`.",
        ArgumentGroup.OBJECT,
    ),
    Argument("spec", "dict[str, Any]", "The object's `spec`; empty if there is none.", ArgumentGroup.OBJECT),
    Argument(
        "status",
        "dict[str, Any]",
        "The object's last known `status`; empty if there is none. To change it, use `patch.status` or "
        "`patch.edit_status`.",
        ArgumentGroup.OBJECT,
    ),
    Argument(
        "meta",
        "opkit.Meta",
        "The object's `metadata`: a dict with shortcuts such as `meta.labels`.",
        ArgumentGroup.OBJECT,
    ),
    Argument("name", "str", "The object's name.", ArgumentGroup.OBJECT),
    Argument(
        "namespace", "str | None", "The object's namespace; `None` for cluster-scoped kinds.", ArgumentGroup.OBJECT
    ),
    Argument(
        "uid", "str", "The object's UID, which differs for a recreated object with the same name.", ArgumentGroup.OBJECT
    ),
    Argument("labels", "dict[str, str]", "The object's labels; empty if there are none.", ArgumentGroup.OBJECT),
    Argument(
        "annotations", "dict[str, str]", "The object's annotations; empty if there are none.", ArgumentGroup.OBJECT
    ),
    Argument(
        "resource",
        "opkit.Resource",
        "The object's API resource: group, version, plural and kind.",
        ArgumentGroup.OBJECT,
    ),
    Argument(
        "patch",
        "opkit.Patch",
        "Changes to write to the object after the handler ends: `patch.spec`, `patch.status`, "
        "`patch.metadata`. Sent as a merge patch, even after a failure, unless it would change nothing.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "attempt",
        "int",
        "The attempt number: 1, plus the number of consecutive failed reconciles of the object.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "retry",
        "int",
        "The number of retries so far (`attempt - 1`), for handlers written for kopf.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "trigger",
        "frozenset[opkit.Trigger]",
        "The causes of this reconcile. For logs only: a level-triggered handler must not depend on them. A task "
        "instead gets an `opkit.TaskTrigger`, a function that queues a reconcile.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "now",
        "datetime.datetime",
        "The current time in UTC, from the operator's clock, which is virtual in tests.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "fencing_token",
        "int | None",
        "A fencing token, to reject writes from a former leader: it is greater than that of every "
        "earlier leader. `None` without leader election.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "requeue",
        "opkit.Requeue",
        "`requeue(name=..., after=60)` queues a reconcile of another object of this resource, and returns whether it "
        "was accepted. For this object, return `opkit.success(requeue_after=60)`.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "event",
        "opkit.Event",
        '`event(reason, message, type="Normal")` posts a Kubernetes Event about the object. It never '
        "waits for the server and never fails the reconcile.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "conditions",
        "opkit.Conditions",
        'The conditions in the status of the object: `conditions.set("Ready", True, "AllReplicasReady", '
        '"2 of 2 replicas are ready")`, `get`, `is_true`, `remove`. Changes are sent with `patch` after '
        "the handler ends.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "secondary",
        "opkit.Secondary",
        '`secondary("deployments")` returns copies of the cached Deployments that this object owns, refers to or is '
        'mapped to, including the operator\'s own writes. `secondary("deployments", name)` returns one or `None`. '
        "Raises `opkit.NotSynced` until the resource has been listed.",
        ArgumentGroup.RUN,
    ),
    Argument(
        "cluster",
        "opkit.Cluster, or opkit.BlockingCluster in a synchronous handler",
        "The API client: `sync`, `get`, `list`, `create`, `apply`, `patch`, `patch_status`, `replace`, `delete`, "
        "`logs`, `attach_finalizer`, `detach_finalizer`.",
        ArgumentGroup.API,
    ),
    Argument(
        "external",
        "opkit.External, or opkit.BlockingExternal in a synchronous handler",
        "Creates a resource outside the cluster once, and keeps its ID in the status: `create_once`, `lookup`, "
        "`forget`.",
        ArgumentGroup.EXTERNAL,
    ),
    Argument(
        "stopping",
        "opkit.Stopping",
        "Becomes true when the handler should end early: on shutdown, a timeout or lost leadership. A "
        "synchronous handler can't be cancelled, so it should check this flag or wait on it.",
        ArgumentGroup.API,
    ),
    Argument(
        "memo",
        "opkit.Memo",
        "In-memory storage for your own values, one per object. It starts as a copy of the `memo` that "
        "startup handlers receive. Polls and webhooks get that `memo` itself.",
        ArgumentGroup.OPERATOR,
    ),
    Argument(
        "logger",
        "logging.Logger or logging.LoggerAdapter",
        "A logger whose lines name the object and the controller.",
        ArgumentGroup.OPERATOR,
    ),
    Argument(
        "settings",
        "opkit.Settings",
        "The operator's settings; startup handlers may change them.",
        ArgumentGroup.OPERATOR,
    ),
    Argument(
        "reason",
        "opkit.DeleteReason",
        "Why the object is gone: `DELETED`, `LEFT_SELECTOR` or `UNKNOWN`.",
        ArgumentGroup.DELETE,
    ),
    Argument(
        "errors",
        "tuple[tuple[str, str], ...]",
        "The errors from validating the object against the reconcile handler's models, as pairs of field "
        "path and message.",
        ArgumentGroup.INVALID,
    ),
    Argument(
        "old",
        "opkit.Body | None",
        "The stored object, or `None` for a create. Annotated with the resource's class, it is also `None` if the "
        "stored object fails validation. For a delete, `body` is the stored object too.",
        ArgumentGroup.ADMISSION,
    ),
    Argument("operation", "str", '`"create"`, `"update"` or `"delete"`.', ArgumentGroup.ADMISSION),
    Argument(
        "user", "opkit.UserInfo", "Who sent the request: `username`, `uid`, `groups`, `extra`.", ArgumentGroup.ADMISSION
    ),
    Argument("dry_run", "bool", "Whether the request is a dry run, which stores nothing.", ArgumentGroup.ADMISSION),
    Argument(
        "subresource", "str | None", 'The subresource that is written, such as `"status"`.', ArgumentGroup.ADMISSION
    ),
    Argument(
        "warn",
        "Callable[[str], None]",
        "`warn(message)` returns a warning to the client, which kubectl prints. Each is cut to 120 characters, and "
        "those beyond 4,096 in total are dropped.",
        ArgumentGroup.ADMISSION,
    ),
)

ARGUMENTS: Mapping[str, Argument] = {one.name: one for one in _ALL}

NEED_CONTENT = frozenset({"spec", "status", "conditions", "external"})
"""The arguments that can't be built from an object's metadata."""


def names(*groups: ArgumentGroup) -> frozenset[str]:
    return frozenset(one.name for one in _ALL if one.group in groups)
