"""Send every apply that opkit skips to a real server anyway, and check that it changes nothing."""

import asyncio
import collections
import contextlib
import copy
import json
import queue
import random

import pytest

import opkit
from tests.support.client import APPLY, JSON_PATCH, eventually
from tests.support.sizes import SEED, cases

from .apply_variants import ABSENT, BUILT_IN, CUSTOM, METADATA, PART_SCHEMA
from .conftest import CRDS, GROUP, definition

THINGS = (GROUP, "v1", "things")

# With nine kinds, a full run has 2,250 cases.
RESTARTS, CASES = cases(10), 25


@pytest.fixture(scope="session")
def custom_kinds(prepared):
    """Install the CRDs once per server: a worker may return to this module after it has run others."""
    parts, blobs = definition("parts", "Part"), definition("blobs", "Blob")
    parts["spec"]["versions"][0].update(schema={"openAPIV3Schema": PART_SCHEMA}, subresources={"status": {}})
    blobs["spec"]["versions"][0].pop("subresources", None)
    for crd in (parts, blobs):
        prepared.post(CRDS, crd).ok(201)
        eventually(lambda crd=crd: prepared.get(f"/apis/{GROUP}/v1/{crd['spec']['names']['plural']}").status == 200)
    if prepared.get("/openapi/v3").status == 200:
        eventually(lambda: '"Part"' in prepared.get(f"/openapi/v3/apis/{GROUP}/v1").text)


def steps_of(path):
    return [int(step) if step.isdigit() else step for step in path.split(".")]


def value_at(body, path):
    try:
        for step in steps_of(path):
            body = body[step]
    except LookupError, TypeError:
        return ABSENT
    return body


def changed(body, path, value):
    """Return a copy of a body with the value at a path replaced or removed."""
    node = body = copy.deepcopy(body)
    *parents, last = steps_of(path)
    for step in parents:
        if isinstance(node, dict) and not isinstance(node.get(step), dict | list):
            node[step] = {}
        node = node[step]
    if isinstance(node, dict):
        node.pop(last, None) if value is ABSENT else node.update({last: copy.deepcopy(value)})
    return body


def has_version(child, version):
    return child is not None and child.meta["resourceVersion"] == version


def state_of(body):
    """Return an object's values, and which manager owns which fields."""
    # The server increments the generation of a NetworkPolicy at each apply of an empty list, which it never stores.
    stamps = ("managedFields", "resourceVersion", "generation")
    meta = {key: value for key, value in body["metadata"].items() if key not in stamps}
    owners = {
        (one["manager"], one["operation"], one.get("subresource")): one["fieldsV1"]
        for one in body["metadata"]["managedFields"]
    }
    return {**body, "metadata": meta}, owners


class Experiment:
    """Change one child's desired and stored state at random, and let a handler apply it."""

    def __init__(self, api, namespace, kind, registry):
        self.api, self.kind = api, kind
        self.random = random.Random(f"{SEED} {kind.kind}")
        self.variants = {**METADATA, **kind.variants}
        self.counts = collections.Counter()
        self._root = f"/{'apis' if '/' in kind.api_version else 'api'}/{kind.api_version}/namespaces/{namespace}"
        self._requests, self._results = [], queue.Queue()
        resource = (*kind.api_version.split("/"), kind.plural)

        @opkit.reconcile(*THINGS, owns=[resource], registry=registry)
        async def reconcile(body, cluster, secondary):
            if not self._requests:
                return
            manifest, force, version = self._requests.pop()
            # A lagging cache is corrected by the next event, which is not the subject here.
            async with asyncio.timeout(20):
                while version and not has_version(secondary(resource, self.name), version):  # noqa: ASYNC110
                    await asyncio.sleep(0.001)
            try:
                await cluster.apply(manifest, owner=body, force=force)
            except opkit.ApiError as error:
                self._results.put(error)
            else:
                self._results.put(None)

    def start_child(self, name):
        self.name, self.path = name, f"{self._root}/{self.kind.plural}/{name}"
        self.base = {"apiVersion": self.kind.api_version, "kind": self.kind.kind, "metadata": {"name": name}}
        self.desired = self.accepted = self.base = {**self.base, **self.kind.base}
        self.recent = self.random.sample(sorted(self.variants), 2)

    def vary(self, body, live=None):
        # Mistakes need several edits of one field, so most edits go to the same few.
        path = self.random.choice(self.recent if self.random.random() < 0.7 else sorted(self.variants))
        self.recent = [*self.recent[-2:], path]
        values = [ABSENT, *self.variants[path]]
        with contextlib.suppress(LookupError, TypeError):
            # Equal values with other owners are the hardest case.
            is_copied = live is not None and self.random.random() < 0.3
            return changed(body, path, value_at(live, path) if is_copied else self.random.choice(values))
        return body

    def disturb(self):
        """Change the desired state, or the child as another client would. The server may reject either."""
        live, choice = self.api.get(self.path).body, self.random.random()
        if choice < 0.35:
            self.desired = self.vary(self.desired, live)
        elif live["kind"] == "Status":
            return
        elif choice < 0.5:
            self.api.put(self.path, self.vary(live), fieldManager="editor")
        elif choice < 0.65:
            manifest = self.vary(self.random.choice([self.base, self.desired]), live)
            self.api.patch(self.path, manifest, type=APPLY, fieldManager="other", force="true")
        elif choice < 0.7:
            self.api.patch(f"{self.path}/status", {"status": {"observedGeneration": self.random.randrange(2)}})

    def run_case(self, operator, namespace):
        before, force = self.api.get(self.path), self.random.random() < 0.8
        self._requests.append((self.desired, force, before.body["metadata"].get("resourceVersion")))
        assert operator.operator.trigger("things", "a", namespace)
        error = self._results.get(timeout=30)
        self.counts["cases"] += 1
        if error is not None:
            self.desired = self.accepted
            return
        self.accepted = self.desired
        if operator.watcher.skipped:
            self.counts["skipped"] += 1
            manifest = operator.watcher.skipped.pop().body
            options = {"fieldManager": "opkit/reconcile", "force": str(force).lower()}
            after = self.api.patch(self.path, json.dumps(manifest, ensure_ascii=False).encode(), type=APPLY, **options)
            details = json.dumps([manifest, before.body, after.body])
            assert after.status == 200 and state_of(after.body) == state_of(before.body), details


# At any write, Kubernetes 1.20 gives the owner of an empty map the keys that others have added, so no apply is neutral.
@pytest.mark.kube_version(">=1.27")
@pytest.mark.rule("7.25", "7.27")
@pytest.mark.parametrize("kind", BUILT_IN + CUSTOM, ids=lambda kind: kind.kind)
@pytest.mark.full(keep=3)
def test_a_skipped_apply_would_have_changed_nothing(api, things, registry, running, custom_kinds, kind):
    experiment = Experiment(api, things.namespace, kind, registry)
    things.create("a")
    for restart in range(RESTARTS):
        if restart % 3 == 0:
            experiment.start_child(f"child-{restart}")
        with running(registry) as operator:
            eventually(lambda operator=operator: operator.watcher.ended("reconcile"))
            for _ in range(CASES):
                experiment.run_case(operator, things.namespace)
                experiment.disturb()
    print(kind.kind, dict(experiment.counts))
    assert experiment.counts["skipped"] > experiment.counts["cases"] / 5


def children(name, spec):
    labels = {"app": name}
    container = {
        "name": "web",
        "image": "web:1",
        "ports": [{"containerPort": 80}],
        "env": [
            {"name": "EMPTY", "value": ""},
            {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        ],
        "resources": {"limits": {"cpu": "0.5", "memory": "1024Mi"}},
    }
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    workload = {"selector": {"matchLabels": labels}, "template": template, "strategy": {}}
    meta = {"name": name, "annotations": {}, "finalizers": []}
    contents = [
        ("v1", "ConfigMap", {"data": {"n": spec["n"]}}),
        ("v1", "Service", {"spec": {"selector": labels, "ports": [{"port": 80, "protocol": "TCP"}]}}),
        ("apps/v1", "Deployment", {"spec": workload, "status": {}}),
        (
            f"{GROUP}/v1",
            "Part",
            {"spec": {"atomic": labels, "list": [{"port": 80}], "keyed": [{"port": 80}], "set": [], "keyedAtomic": []}},
        ),
    ]
    return [{"apiVersion": version, "kind": kind, "metadata": meta, **rest} for version, kind, rest in contents]


@pytest.mark.rule("7.25")
@pytest.mark.kube_version(">=1.27")
def test_a_converged_operator_sends_only_the_applies_that_change_something(
    api, things, registry, running, custom_kinds
):
    @opkit.reconcile(*THINGS, owns=["configmaps", "services", "deployments", "parts"], registry=registry)
    async def reconcile(name, spec, cluster):
        await cluster.sync(children(name, spec))

    def applies_after(operator, change):
        runs = len(operator.watcher.calls)
        change()
        eventually(lambda: len(operator.watcher.ended("reconcile")) > runs)
        operator.quiet()
        applied, operator.watcher.writes[:] = [one.resource.kind for one in operator.watcher.writes], []
        return applied

    deployment = f"/apis/apps/v1/namespaces/{things.namespace}/deployments/a"
    with running(registry) as first:
        assert len(applies_after(first, lambda: things.create("a", {"n": "1"}))) == 4
    with running(registry) as second:
        eventually(lambda: second.watcher.ended("reconcile"))
        assert applies_after(second, lambda: api.patch(f"{deployment}/status", {"status": {"replicas": 1}}).ok()) == []
        assert applies_after(second, lambda: things.patch("a", {"spec": {"n": "2"}})) == ["ConfigMap"]
        drift = [{"op": "replace", "path": "/spec/template/spec/containers/0/image", "value": "web:2"}]
        assert applies_after(second, lambda: api.patch(deployment, drift, type=JSON_PATCH).ok()) == ["Deployment"]
    assert api.get(deployment).ok()["spec"]["template"]["spec"]["containers"][0]["image"] == "web:1"
