"""
Arguments: all names that functions of an author may ask for, with what they are given.

The one list of them: signatures are read by it, runs are made for it, and `docs/reference.md` is checked against it.
"""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Mapping


class Group(enum.Enum):
    """What an argument belongs to, and so who may ask for it."""

    OBJECT = "the object"
    OPERATOR = "the operator"
    RUN = "the run"
    API = "the API"
    DELETE = "the end of the object"
    INVALID = "what does not fit"


@dataclasses.dataclass(frozen=True, slots=True)
class Argument:
    """One name; `type` is what an author may annotate it with."""

    name: str
    type: str
    meaning: str
    group: Group


_ALL = (
    Argument(
        "body",
        "opkit.Body",
        "The whole object: a dict with shortcuts such as `body.spec` and `body.name`. "
        "One parameter with a name of your choice receives it too, as in `def reconcile(webapp)`.",
        Group.OBJECT,
    ),
    Argument("spec", "dict[str, Any]", "Its `spec`; empty if there is none.", Group.OBJECT),
    Argument(
        "status",
        "dict[str, Any]",
        "Its last known `status`; empty if there is none. To change it, use `patch.status`.",
        Group.OBJECT,
    ),
    Argument("meta", "opkit.Meta", "Its `metadata`: a dict with shortcuts such as `meta.labels`.", Group.OBJECT),
    Argument("name", "str", "Its name.", Group.OBJECT),
    Argument("namespace", "str | None", "Its namespace; `None` for cluster-scoped kinds.", Group.OBJECT),
    Argument("uid", "str", "Its UID, which is unique even among objects with the same name.", Group.OBJECT),
    Argument("labels", "dict[str, str]", "Its labels; empty if there are none.", Group.OBJECT),
    Argument("annotations", "dict[str, str]", "Its annotations; empty if there are none.", Group.OBJECT),
    Argument("resource", "opkit.Resource", "Its resource: group, version, plural, kind.", Group.OBJECT),
    Argument(
        "patch",
        "opkit.Patch",
        "Changes to write to the object after the run: `patch.spec`, `patch.status`, "
        "`patch.metadata`. Sent as a merge patch, even after a failure, unless it would change nothing.",
        Group.RUN,
    ),
    Argument("attempt", "int", "1 for the first run, plus one for each failure in a row.", Group.RUN),
    Argument("retry", "int", "`attempt - 1`, for handlers written for kopf.", Group.RUN),
    Argument(
        "trigger",
        "frozenset[opkit.Trigger]",
        "What triggered the run. For logs only: a level-triggered handler must not depend on it.",
        Group.RUN,
    ),
    Argument(
        "now",
        "datetime.datetime",
        "The current time in UTC, from the operator's clock, which is virtual in tests.",
        Group.RUN,
    ),
    Argument(
        "term",
        "int | None",
        "A number that is greater than that of every replica that has led before, to refuse "
        "what comes late from one of them. `None` without a leader election.",
        Group.RUN,
    ),
    Argument(
        "requeue",
        "opkit.Requeue",
        "`requeue(after=60)` requests another run of this object, or of the object "
        "with the given `name`; it returns whether the request was accepted.",
        Group.RUN,
    ),
    Argument(
        "event",
        "opkit.Event",
        '`event(reason, message, type="Normal")` posts a Kubernetes Event about the '
        "object. It never waits for the server and never fails the run.",
        Group.RUN,
    ),
    Argument(
        "conditions",
        "opkit.Conditions",
        'The conditions in its `status`: `conditions.set("Ready", True, '
        '"AllReplicasReady", "2 of 2 replicas are ready")`, `get`, `is_true`, `remove`. Sent after the run, '
        "with `patch`.",
        Group.RUN,
    ),
    Argument(
        "secondary",
        "Callable[[str], list[opkit.Body]]",
        '`secondary("deployments")` returns copies of the '
        "secondary objects of this object, including the operator's own writes; with a typed class, its "
        "objects. Raises `opkit.NotSynced` until the resource has been listed.",
        Group.RUN,
    ),
    Argument(
        "cluster",
        "opkit.Cluster, or opkit.BlockingCluster in a plain def",
        "The API server: `get`, `list`, "
        "`create`, `apply`, `patch`, `patch_status`, `replace`, `delete`, `attach_finalizer`, "
        "`detach_finalizer`.",
        Group.API,
    ),
    Argument(
        "stopping",
        "opkit.Stopping",
        "Becomes true when the function should end early: on shutdown, a timeout or "
        "lost leadership. A plain `def` can't be cancelled, so it should check this or wait on it.",
        Group.API,
    ),
    Argument(
        "memo",
        "opkit.Memo",
        "A place for your own values, one per object, in memory only. It starts as a copy of the operator's memo.",
        Group.OPERATOR,
    ),
    Argument(
        "logger",
        "logging.Logger or logging.LoggerAdapter",
        "A logger whose lines name the object and the controller.",
        Group.OPERATOR,
    ),
    Argument("settings", "opkit.Settings", "The settings; startup handlers may change them.", Group.OPERATOR),
    Argument(
        "reason", "opkit.DeleteReason", "Why the object is gone: `DELETED`, `LEFT_SELECTOR` or `UNKNOWN`.", Group.DELETE
    ),
    Argument(
        "errors",
        "tuple[tuple[str, str], ...]",
        "What does not fit the types of the reconcile handler: pairs of path and message.",
        Group.INVALID,
    ),
)

ARGUMENTS: Mapping[str, Argument] = {one.name: one for one in _ALL}


def names(*groups: Group) -> frozenset[str]:
    return frozenset(one.name for one in _ALL if one.group in groups)
