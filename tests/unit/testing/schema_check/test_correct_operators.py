"""Pass operators whose correct behavior looks like a bug to `check_schema`."""

import hashlib
import secrets
import time
from functools import partial

import pytest

import opkit

from .operators import (
    FLAG,
    IMAGE,
    NAME,
    SIZE,
    TEXT,
    child,
    claim,
    config_map,
    deployment,
    fields,
    job,
    number,
    password_of,
    secret,
    service,
    shop,
    start,
)


def paused(make):
    async def reconcile(name, spec, cluster):
        if not spec.get("paused"):
            await cluster.sync([config_map(name)])

    return make(fields(paused=FLAG), reconcile), shop()


def refusals(make):
    async def reconcile(name, spec, cluster, conditions):
        match spec["mode"]:
            case 1:
                raise opkit.PermanentError("unsupported")
            case 2:
                raise opkit.TemporaryError("later")
            case 4:
                return opkit.failure("later")
            case 5:
                await cluster.get("secrets", "absent")
        await cluster.sync([config_map(name, mode=spec["mode"])])
        return opkit.success()

    return make(fields("mode", mode=number(1, 5)), reconcile), shop(mode=3)


def volume_that_only_grows(make):
    async def reconcile(name, spec, cluster, secondary):
        stored = secondary("persistentvolumeclaims", name)
        size = stored.spec["resources"]["requests"]["storage"] if stored else ""
        await cluster.sync([opkit.retain(claim(name, max(size, spec["size"]))) if spec["persistent"] else None])

    return make(fields("size", "persistent", size=SIZE, persistent=FLAG), reconcile), shop(size="1Gi", persistent=True)


def job_for_each_generation(make):
    async def reconcile(body, name, spec, meta, cluster):
        await cluster.apply(job(f"{name}-{meta['generation']}", spec["image"]), owner=body)
        await cluster.sync([config_map(name, generation=meta["generation"])])

    return make(fields("image", image=IMAGE), reconcile), shop(image="app:1")


def default_pull_policy(make):
    async def reconcile(body, name, spec, cluster, secondary):
        manifest = deployment(name, spec["image"])
        if secondary("deployments", name):  # a strategic merge patch keeps the defaults of a container
            await cluster.patch("deployments", name, None, manifest, type="strategic")
        else:
            await cluster.create(manifest, owner=body)

    return make(fields("image", image=IMAGE), reconcile), shop(image="app:1")


def autoscaler(make):
    async def reconcile(body, name, spec, cluster, secondary):
        current = secondary("deployments", name)
        replicas = (current.spec["replicas"] if current else 1) if spec["scaled"] else 3
        target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}
        scaler = child("autoscaling/v2", "HorizontalPodAutoscaler", name, spec={"scaleTargetRef": target})
        scaler["spec"]["maxReplicas"] = 5
        await cluster.sync([deployment(name, replicas=replicas)])
        if spec["scaled"]:
            await cluster.apply(scaler, owner=body)
        else:
            await cluster.delete("horizontalpodautoscalers", name, missing_ok=True)

    return make(fields("scaled", scaled=FLAG), reconcile), shop(scaled=False)


def optional_password_with_a_hash(make):
    async def reconcile(name, spec, cluster):
        stored = await cluster.get("secrets", name, missing_ok=True)
        password = password_of(stored) if stored else secrets.token_urlsafe(12)
        digest = hashlib.sha256(f"{spec['user']}:{password}".encode()).hexdigest()
        await cluster.sync([config_map(name), secret(name, password=password, hash=digest) if spec["auth"] else None])

    return make(fields("user", "auth", user=IMAGE, auth=FLAG), reconcile), shop(user="user1", auth=True)


def password_for_each_item(make):
    async def reconcile(name, spec, cluster):
        children = [secret(f"{name}-{user}", password=secrets.token_hex(8)) for user in spec["users"]]
        await cluster.sync(list(map(opkit.create_only, children)))

    users = {"type": "array", "items": {"type": "string", "pattern": "^user[0-9]$"}}
    return make(fields("users", users=users), reconcile), shop(users=["user1", "user2"])


def slow_rollout(make):
    async def reconcile(name, spec, status, cluster, patch):
        since = status["since"] if status.get("title") == spec["title"] else time.time()
        patch.status.update(title=spec["title"], since=since)
        if time.time() - since >= 300:
            await cluster.sync([config_map(name, title=spec["title"])])
        return opkit.success(requeue_after=20)

    return make(fields("title", title={"type": "string", "pattern": "^v[12]$"}), reconcile), shop(title="v1")


def slow_deletion(make):
    async def leave(status, patch):
        patch.status["since"] = since = status.get("since", time.time())
        return opkit.success(requeue_after=100 if time.time() - since < 1800 else None)

    return make(fields(), lambda: None, finalizer=leave), shop()


def embedded_types(make):
    async def reconcile(name, spec, cluster):
        manifest = deployment(name)
        manifest["spec"]["template"]["spec"]["tolerations"] = spec.get("tolerations", [])
        await cluster.sync([manifest, service(name) | {"spec": spec["service"]}])

    toleration = fields(key=TEXT, operator=TEXT, value=TEXT, effect=TEXT, tolerationSeconds={"type": "integer"})
    free = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    schema = fields("service", service=free, tolerations={"type": "array", "items": toleration})
    return make(schema, reconcile), shop(service={"ports": [{"port": 80}]})


def name_and_port_chosen_in_the_spec(make):
    async def reconcile(name, spec, cluster):
        exposed = service(name)
        exposed["spec"] |= {"type": "NodePort", "ports": [{"port": 80, "nodePort": spec["port"]}]}
        await cluster.sync([secret(spec["secret"]), exposed])

    schema = fields("secret", "port", secret=NAME, port=number(30000, 32767))
    return make(schema, reconcile), shop(secret="login", port=30080)


def cluster_scoped(make):
    async def reconcile(body, name, spec, cluster):
        role = child("rbac.authorization.k8s.io/v1", "ClusterRole", name)
        role["metadata"]["labels"] = {"on": str(spec["on"])}
        await cluster.apply(role, owner=body)

    return make(fields("on", on=FLAG), reconcile, scope="Cluster"), shop(on=True)


CASES = [
    paused,
    refusals,
    volume_that_only_grows,
    job_for_each_generation,
    default_pull_policy,
    autoscaler,
    optional_password_with_a_hash,
    password_for_each_item,
    slow_rollout,
    slow_deletion,
    embedded_types,
    name_and_port_chosen_in_the_spec,
    cluster_scoped,
]


@pytest.mark.parametrize("case", CASES)
@pytest.mark.full(keep=2)
def test_passes(event_injector, case):
    op, example = case(partial(start, event_injector))
    assert op.check_schema(example).startswith("check_schema found no problems")
