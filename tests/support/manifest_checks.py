"""
Check `None` and unparsable values in manifests, for the event injector and for a real server.

Each tier subclasses these checks, and provides a `Scene` as the fixture `scene`.
"""

import logging
from unittest import mock

import pytest

import opkit
from tests.support.drift_cases import MAIN, REFERENCE, deployment, manifest, put, service
from tests.support.internals import permissive_crd

KINDS = ["configmaps", "secrets", "services", "deployments.apps", "jobs.batch", "persistentvolumeclaims"]
OWNS = [*KINDS, "gears.v1.example.com"]

TEXT = {"type": "string"}
TOOTH = {"type": "object", "required": ["name"], "properties": {"name": TEXT, "shape": TEXT}}
FIELDS = {
    "name": TEXT,
    "mode": {**TEXT, "default": "fast"},
    "maybe": {**TEXT, "nullable": True},
    "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
    "tags": {"type": "object", "additionalProperties": TEXT},
    "teeth": {"type": "array", "items": TOOTH},
    "keyed": {"type": "array", "items": TOOTH, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]},
}
SCHEMA = {"type": "object", "properties": {"spec": {"type": "object", "properties": FIELDS}}}
GEARS = permissive_crd("gears", "Gear", "example.com")
GEARS["spec"]["versions"][0]["schema"] = {"openAPIV3Schema": SCHEMA}


def gear(**spec):
    return manifest("example.com/v1", "Gear", spec=spec)


def claim(storage_class, size="1Gi"):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    return manifest("v1", "PersistentVolumeClaim", spec={**spec, "storageClassName": storage_class})


def plural(child):
    return f"{child['kind'].lower()}s"


def container(stored):
    return stored["spec"]["template"]["spec"]["containers"][0]


VERBS = {
    "sync": lambda cluster, child, owner: cluster.sync([child]),
    "create_only": lambda cluster, child, owner: cluster.sync([opkit.create_only(child)]),
    "apply": lambda cluster, child, owner: cluster.apply(child, owner=owner),
    "create": lambda cluster, child, owner: cluster.create(child),
    "replace": lambda cluster, child, owner: cluster.replace(child),
    "merge": lambda cluster, child, owner: cluster.patch(plural(child), "web", None, child),
    "strategic": lambda cluster, child, owner: cluster.patch(plural(child), "web", None, child, "strategic"),
    "json": lambda cluster, child, owner: cluster.patch(
        plural(child), "web", None, [put(f"/{name}", child[name]) for name in ("spec", "data") if name in child], "json"
    ),
}


class Scene:
    """Let a handler write one child at a time. A subclass provides `reconcile`, `edit`, `stored` and `requests`."""

    is_old = False
    """Whether the server, like Kubernetes 1.20, records no owner for an empty map, and prunes no defaults."""

    def __init__(self, registry, resource):
        self.pending = []
        self.outcomes = []

        @opkit.reconcile(resource, owns=OWNS, registry=registry)
        async def reconcile(body, cluster):
            if self.pending:
                verb, child = self.pending.pop()
                try:
                    self.outcomes.append(await VERBS[verb](cluster, child, body))
                except Exception as error:
                    self.outcomes.append(error)

    def write(self, child, verb="sync"):
        """Return the stored child after a write, or raise the write's error."""
        self.pending.append((verb, child))
        self.reconcile()
        if isinstance(outcome := self.outcomes.pop(), Exception):
            raise outcome
        return self.stored(child)

    def write_with_nulls(self, child):
        """Sync a child without omitting its nulls, which gives it the stored format that has them."""
        with mock.patch("opkit._runtime.apply.sender.may_have_null", return_value=False):
            return self.write(child)

    def is_skipped(self, child):
        before = self.requests()
        self.write(child)
        return self.requests() == before


class NoneChecks:
    @pytest.mark.parametrize("verb", ["sync", "create_only", "apply", "create", "replace"])
    def test_none_is_omitted_from_maps(self, scene, verb):
        if verb == "replace":
            scene.write(manifest("v1", "Secret"), "create")
        child = manifest("v1", "Secret", data={"a": "YQ==", "b": None}, stringData={"a": None, "c": None})
        child["metadata"] |= {"labels": {"a": None}, "annotations": {"a": None}, "ownerReferences": [None]}
        stored = scene.write(child, verb)
        assert stored["data"] == {"a": "YQ=="}
        assert "a" not in stored["metadata"].get("labels", {}) | stored["metadata"].get("annotations", {})

    def test_none_is_omitted_from_lists_except_those_of_strings(self, scene):
        child = deployment(args=["a", None], env=[None, {"name": "A", "value": None}], unknown=None)
        stored = container(scene.write(child))
        assert (stored["args"], stored["env"]) == (["a", ""], [{"name": "A"}])
        assert scene.is_skipped(child)

    def test_none_leaves_the_value_of_another_manager(self, scene):
        child = deployment({"replicas": None})
        scene.write(child)
        scene.edit(child, [put("/spec/replicas", 5)])
        assert scene.is_skipped(child)
        assert scene.write(deployment({"replicas": None}, image="app:2"))["spec"]["replicas"] == 5

    @pytest.mark.parametrize("verb", ["sync", "merge", "strategic", "replace"])
    def test_a_value_that_becomes_none_is_removed(self, scene, verb):
        scene.write(manifest("v1", "ConfigMap", data={"a": "1", "b": "2"}))
        assert scene.write(manifest("v1", "ConfigMap", data={"a": "1", "b": None}), verb)["data"] == {"a": "1"}

    def test_a_required_value_cannot_become_none(self, scene):
        scene.write(deployment())
        with pytest.raises(opkit.Invalid, match="image: Required"):
            scene.write(deployment(image=None))

    @pytest.mark.parametrize("verb", ["sync", "create"])
    def test_a_custom_resource_keeps_null_where_it_is_a_value(self, scene, verb):
        values = {"maybe": None, "free": {"a": None, "b": [None]}}
        child = gear(name=None, tags={"a": "1", "b.c": None}, teeth=[{"name": "a", "shape": None}], **values)
        expected = {"mode": "fast", "tags": {"a": "1"}, "teeth": [{"name": "a"}], **values}
        assert scene.write(child, verb)["spec"] == expected

    def test_the_last_value_of_a_map_can_become_none(self, scene):
        scene.write(gear(name="a", tags={"a/b": "1"}))
        child = gear(name="a", tags={"a/b": None})
        assert not scene.write(child)["spec"].get("tags")
        assert scene.is_old or scene.is_skipped(child)

    @pytest.mark.parametrize("verb", ["sync", "apply"])
    @pytest.mark.parametrize("before", [None, {"maxSurge": 2}, {"maxSurge": 2, "maxUnavailable": 0}])
    def test_none_clears_a_colliding_default_or_own_field(self, scene, verb, before, caplog):
        if scene.is_old and before == {"maxSurge": 2}:
            pytest.skip("Kubernetes 1.20 keeps the default maxUnavailable, and rejects the apply")
        scene.write(deployment({"strategy": {"type": "RollingUpdate", "rollingUpdate": before}}), verb)
        child = deployment({"strategy": {"type": "Recreate", "rollingUpdate": None}})
        assert scene.write(child, verb)["spec"]["strategy"] == {"type": "Recreate"}
        assert [record for record in caplog.records if record.levelno >= logging.WARNING] == []

    def test_none_clears_a_colliding_map_of_another_manager_only_with_force(self, scene):
        child = deployment({"strategy": {"type": "Recreate", "rollingUpdate": None}})
        scene.write(deployment())
        scene.edit(child, [put("/spec/strategy/rollingUpdate/maxSurge", 3)])
        with pytest.raises(opkit.Invalid, match="kubectl-edit"):
            scene.write(child, "apply")
        assert scene.write(child)["spec"]["strategy"] == {"type": "Recreate"}

    def test_none_clears_a_colliding_value_of_another_manager_only_with_force(self, scene):
        child = deployment({"replicas": None}, env=[{"name": "A", "value": None, "valueFrom": REFERENCE}])
        scene.write(deployment())
        scene.edit(child, [put(f"{MAIN}/env", [{"name": "A", "value": "1"}]), put("/spec/replicas", 5)])
        with pytest.raises(opkit.Conflict):
            scene.write(child, "apply")
        stored = scene.write(child)
        assert (container(stored)["env"], stored["spec"]["replicas"]) == ([{"name": "A", "valueFrom": REFERENCE}], 5)

    def test_a_child_that_was_applied_with_nulls_keeps_its_spec(self, scene):
        child = deployment({"replicas": None, "strategy": None}, env=None, resources={"limits": None})
        scene.write_with_nulls(child)
        scene.edit(child, [put(f"{MAIN}/env", [{"name": "A", "value": "1"}])])
        before = scene.stored(child)["spec"]
        assert scene.write(child)["spec"] == before
        assert scene.is_old or scene.is_skipped(child)

    @pytest.mark.parametrize("before", [None, 1000])
    def test_a_struct_stays_without_its_last_field(self, scene, before):
        scene.write_with_nulls(deployment(securityContext={"runAsUser": before}))
        child = deployment(securityContext={"runAsUser": None})
        assert container(scene.write(child))["securityContext"] == {}
        assert scene.is_skipped(child)

    @pytest.mark.parametrize("verb", ["sync", "replace"])
    def test_a_null_in_an_immutable_selector_is_still_sent(self, scene, verb):
        child = deployment()
        child["spec"]["selector"]["matchLabels"]["tier"] = None
        child["spec"]["template"]["metadata"]["labels"]["tier"] = None
        scene.write_with_nulls(child)
        container(child)["image"] = "app:2"
        assert container(scene.write(child, verb))["image"] == "app:2"
        assert verb == "replace" or scene.is_skipped(child)

    def test_a_job_that_was_applied_with_null_labels_keeps_the_generated_ones(self, scene):
        pod = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "app:1"}]}
        child = manifest("batch/v1", "Job", spec={"template": {"metadata": {"labels": None}, "spec": pod}})
        before = scene.write_with_nulls(child)["spec"]
        assert scene.write(child)["spec"] == before

    def test_a_claim_keeps_its_storage_class(self, scene):
        scene.write(claim("standard"))  # the same state as after an applied null that admission has replaced
        assert scene.write(claim(None))["spec"]["storageClassName"] == "standard"
        assert scene.is_skipped(claim(None))


SECRET = manifest("v1", "Secret", data={"old": "c3dvcmRmaXNo"})
PORT = {"port": 80, "protocol": "TCP"}
ALL = ["sync", "create", "replace", "merge", "json"]
# A valid child, an unparsable one, the end of the field's path, and the writes that can't parse it.
UNPARSABLE = {
    "duplicate key": (deployment(), deployment(env=[{"name": "A"}, {"name": "A"}]), ".env", ["sync", "apply"]),
    "missing key": (deployment(env=[{"name": "A"}]), deployment(env=[{"value": "1"}]), ".env", ["strategic"]),
    "missing custom key": (gear(), gear(keyed=[{"shape": "a"}]), "spec.keyed", ["sync"]),
    "unknown field": (deployment(), deployment({"replica": 1}), "spec.replica", ["sync"]),
    "wrong type": (service(PORT), service({**PORT, "name": 1}), "].name", [*ALL, "strategic"]),
    "fraction": (deployment(), deployment({"replicas": 1.5}), "spec.replicas", ["sync", "create"]),
    "quantity": (claim("a"), claim("a", "1 GB"), "spec.resources.requests.storage", [*ALL, "strategic"]),
    "base64": (SECRET, {**SECRET, "data": {"new": "swordfish!"}}, "data.new", [*ALL, "strategic"]),
    "secret": (SECRET, {**SECRET, "data": {"new": ["swordfish"], "user": "b2JqZWN0"}}, "data.new", ALL),
    "custom": (gear(), gear(name=1), "spec.name", ["sync"]),
    "label": (gear(), {**gear(), "metadata": {"name": "web", "labels": {"a": 1}}}, "labels.a", ["apply", "create"]),
}


@pytest.mark.rule("7.14")
class UnparsableChecks:
    @pytest.mark.parametrize("case", UNPARSABLE)
    def test_an_unparsable_body_is_invalid_and_sent_once(self, scene, case):
        valid, child, field, verbs = UNPARSABLE[case]
        if "sync" in verbs:
            self.check(scene, child, "sync", field)
        scene.write(valid)
        for verb in verbs:
            self.check(scene, child, verb, field)

    def check(self, scene, child, verb, field):
        before = scene.requests()
        with pytest.raises(opkit.Invalid) as caught:
            scene.write(child, verb)
        error = caught.value
        assert field in str(error), verb
        assert any(cause["field"].endswith(field) for cause in error.details["causes"]), (verb, error)
        assert error.status in (400, 422) and scene.requests() == before + 1, verb
        shown = f"{vars(error)} {error.__context__}"
        assert "sword" not in shown and "c3dv" not in shown
