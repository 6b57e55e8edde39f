"""Define an ordinary call of each method of `cluster`, and the values that replace its arguments one at a time."""

import copy
import dataclasses
import datetime
import decimal
import enum
import functools
import operator
import pathlib
import uuid

import pydantic
from kubernetes.client import V1LabelSelector

from tests.support.client import GROUP

WIDGETS = f"widgets.{GROUP}"
GADGETS = f"gadgets.{GROUP}"
PLANETS = f"planets.{GROUP}"


class Model(pydantic.BaseModel):
    size: int = 1


OTHER_TYPES = [
    *(None, True, False, 0, 7, -1, 1.5, float("nan"), float("inf"), decimal.Decimal(7)),
    *(b"", [], {}, {1: "a"}, {(1, 2): "a"}, {"metadata": "a"}, Model()),
    *(uuid.UUID(int=1), datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC), datetime.timedelta(seconds=5)),
]
STRINGS = ["", " ", ".", "..", "other", "Other", "a/b/c", "a?b", "a#b", "a%2Fb", "a b", "a\n", "é", "\ud800", "a" * 300]
LABEL_SELECTORS = [
    *("team", "!team", "team in (a, b)", "team in a", "team in ()", "team=a,", " team = a ", "team=a b", "team>a"),
    *("team=\N{NO-BREAK SPACE}a", f"team>{2**63}", "team=a&b", "in", "team=in", "team notin (in)"),
    *({"team": "a"}, {"team": 1}, {"matchLabels": {"team": "b"}}, V1LabelSelector(match_labels={"team": "a"})),
    {"team": enum.Enum("Team", {"A": "a"}, type=str).A},
]
FIELD_SELECTORS = [
    *("metadata.name!=web", "metadata.name==web,", "metadata.name", "spec.size=1", "metadata.name in (web)"),
    *("metadata.name = web", "metadata.name= web", "metadata.name=web, metadata.name!=a", "metadata.name=a=b"),
    *("metadata.name=a/b", "metadata.name=", {"metadata.name": "web"}, {"metadata.name": None}),
    {"metadata.name": enum.Enum("Name", {"WEB": "web"}, type=str).WEB},
]
EXTRA_VALUES = {
    "label_selector": LABEL_SELECTORS,
    "field_selector": FIELD_SELECTORS,
    "type": ["merge", "json", "strategic", "apply", "application/merge-patch+json"],
    "subresource": ["status", "scale", "log", "eviction", "token", "binding"],
    "propagation": ["Background"],
    "manager": ["é" * 65],
    "size": ["a" * 2**22],
    **{name: [2**63] for name in ("tail_lines", "since_seconds", "limit_bytes", "grace_period")},
    "replicas": [2**31],
}


def variants(name, ordinary):
    """Return the values to try for an argument or field, by label."""
    values = {ascii(value)[:60]: value for value in (*OTHER_TYPES, *STRINGS, *EXTRA_VALUES.get(name, ()))}
    values |= {"ordinary": ordinary, "list": [ordinary], "tuple": (ordinary,)}
    if isinstance(ordinary, str | int):
        values |= {"set": {ordinary}, "Enum": enum.Enum("Plain", {"A": ordinary}).A}
    if type(ordinary) in (str, int):
        values["mixed-in Enum"] = enum.Enum("Mixed", {"A": ordinary}, type=type(ordinary)).A
    if isinstance(ordinary, str):
        values |= {"bytes": ordinary.encode(), "Path": pathlib.Path(ordinary)}
    return values


@dataclasses.dataclass
class Call:
    """Describe a call, the resource that it affects, and the dotted paths to vary. The default is each argument."""

    method: str
    resource: str
    arguments: dict
    paths: str = ""
    compares_errors: bool = True
    """Whether both servers must reject a value with the same status, and not merely both reject it."""

    def cases(self):
        """Yield the label and the arguments of each variation."""
        for path in self.paths.split() or self.arguments:
            *parents, last = (int(key) if key.isdigit() else key for key in path.split("."))
            ordinary = functools.reduce(operator.getitem, (*parents, last), self.arguments)
            for label, value in variants(last, ordinary).items():
                arguments = copy.deepcopy(self.arguments)
                functools.reduce(operator.getitem, parents, arguments)[last] = value
                yield f"{path}={label}", arguments


def manifest(resource, namespace, name="web"):
    """Return an object whose label `test` tells it from those of other tests."""
    custom = {"apiVersion": f"{GROUP}/v1", "spec": {"size": 1, "replicas": 1}}
    content = {
        WIDGETS: {**custom, "kind": "Widget"},
        GADGETS: {**custom, "kind": "Gadget"},
        PLANETS: {**custom, "kind": "Planet"},
        "configmaps": {"apiVersion": "v1", "kind": "ConfigMap", "data": {"size": "1"}},
        "pods": {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "app", "image": "app:1"}]}},
    }
    place = {"name": namespace} if resource == PLANETS else {"name": name, "namespace": namespace}
    return {**content[resource], "metadata": {**place, "labels": {"team": "a", "test": namespace}}}


def calls(namespace):
    """Return the calls by title. Each expects the `manifest` of its resource to exist."""
    web = {"name": "web", "namespace": namespace}
    widget = {"resource": WIDGETS, **web}
    config = {"resource": "configmaps", **web}
    planet = {"resource": PLANETS, "name": namespace, "namespace": namespace}
    new_widget = manifest(WIDGETS, namespace, "new")
    new_config = manifest("configmaps", namespace, "new")
    selectors = {"namespace": namespace, "label_selector": f"test={namespace}", "field_selector": "metadata.name!=a"}
    log_limits = {"tail_lines": 1, "since_seconds": 1, "limit_bytes": 1}
    log_options = {"container": "app", "previous": False, "timestamps": False, **log_limits}
    preconditions = {"uid": None, "resource_version": None}
    delete_options = {"propagation": "background", "missing_ok": False, "grace_period": 1, **preconditions}
    apply_options = {"owner": None, "force": False, "manager": "me", "adopt": None}
    merge = {"patch": {"metadata": {**web}, "spec": {"size": 2, "replicas": 2}}, "type": "merge", "subresource": None}
    strategic = {"patch": {"data": {"size": "2"}}, "type": "strategic", "subresource": None}
    operations = {"patch": [{"op": "add", "path": "/spec/size", "value": 2}], "type": "json"}
    eviction = {"body": {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": web}, "subresource": "eviction"}
    identity = "body.apiVersion body.kind body.metadata body.metadata.name body.metadata.namespace"
    patched = "patch.metadata.name patch.metadata.namespace"
    unset = dict.fromkeys(("uid", "resourceVersion", "annotations", "ownerReferences"))
    old_config = manifest("configmaps", namespace)
    detailed = {"body": {**old_config, "metadata": old_config["metadata"] | unset}}
    details = " ".join(f"body.metadata.{key}" for key in (*unset, "labels.team"))
    return {
        "list-cluster-scoped": Call("list", PLANETS, {"resource": PLANETS, **selectors}, "namespace"),
        "list": Call("list", WIDGETS, {"resource": WIDGETS, **selectors, "all_namespaces": None}),
        "get": Call("get", WIDGETS, {**widget, "missing_ok": False, "subresource": "scale"}),
        "get-builtin": Call("get", "pods", {"resource": "pods", **web, "missing_ok": True, "subresource": None}),
        "get-cluster-scoped": Call("get", PLANETS, planet, "namespace"),
        "logs": Call("logs", "pods", {**web, **log_options}),
        "create": Call("create", WIDGETS, {"body": new_widget, "owner": None, "subresource": None, "resource": None}),
        "create-body": Call("create", WIDGETS, {"body": new_widget}, f"{identity} body.spec.size"),
        "create-builtin": Call("create", "configmaps", {"body": new_config}, "body.metadata.name body.data.size"),
        "create-eviction": Call("create", "pods", eviction, "subresource body.metadata.name"),
        "apply": Call("apply", WIDGETS, {"body": new_widget, **apply_options}),
        "apply-body": Call("apply", WIDGETS, {"body": new_widget}, f"{identity} body.spec.size"),
        "apply-metadata": Call("apply", "configmaps", detailed | {"force": True}, details, compares_errors=False),
        "replace-metadata": Call("replace", "configmaps", detailed, details, compares_errors=False),
        "sync": Call("sync", "configmaps", {"children": [new_config], "group": "main", "adopt": None}),
        "replace": Call("replace", "configmaps", {"body": old_config}, f"body {identity}"),
        "patch": Call("patch", WIDGETS, widget | merge),
        "patch-body": Call("patch", WIDGETS, widget | merge, f"{patched} patch.spec.size"),
        "patch-scale": Call(
            "patch", WIDGETS, widget | merge | {"subresource": "scale"}, f"type patch {patched} patch.spec.replicas"
        ),
        "patch-json": Call("patch", WIDGETS, widget | operations, "type patch patch.0.op patch.0.path"),
        "patch-builtin": Call("patch", "configmaps", config | strategic, "type subresource patch patch.data.size"),
        "patch_status": Call("patch_status", WIDGETS, {**widget, "patch": {"size": 2}, "type": "merge"}),
        "delete": Call("delete", WIDGETS, widget | delete_options),
        "delete-cluster-scoped": Call("delete", PLANETS, planet, "name namespace"),
        "attach_finalizer": Call("attach_finalizer", GADGETS, {"name": "example.com/new"}),
        "detach_finalizer": Call("detach_finalizer", GADGETS, {"name": "example.com/kept"}),
    }
