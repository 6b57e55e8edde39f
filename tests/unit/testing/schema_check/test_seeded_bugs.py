"""Find seeded bugs with `check_schema`, and pass the same operators without them."""

import re
import secrets
from functools import partial

import pytest

import opkit

from .operators import (
    FLAG,
    IMAGE,
    NAME,
    SIZE,
    TEXT,
    choice,
    claim,
    config_map,
    deployment,
    fields,
    number,
    password_of,
    secret,
    service,
    shop,
    start,
)

CASES = []


def seeded(check, report):
    """Register a case, whose bug must be the only problem, with this check and this text in the report."""

    def register(case):
        CASES.append(pytest.param(case, check, report, id=case.__name__))
        return case

    return register


@seeded("crash", r"spec.title unset, on creation: KeyError: 'title' \(test_seeded_bugs.py:\d+\)\n.* `required`")
def optional_field(make, is_buggy):
    async def reconcile(name, spec, cluster):
        await cluster.sync([config_map(name, title=spec["title"] if is_buggy else spec.get("title"))])

    return make(fields(title=TEXT), reconcile), shop(title="Hello")


@seeded("crash", r"spec.shards = 0, on creation: ZeroDivisionError.*\n.*give spec.shards `minimum: 1`")
def declared_bound(make, is_buggy):
    async def reconcile(name, spec, cluster):
        await cluster.sync([config_map(name, memory=1024 // spec["shards"])])

    return make(fields("shards", shards=number(0 if is_buggy else 1, 8)), reconcile), shop(shards=4)


@seeded("crash", r"spec.backup.period = \"weekly\", on creation: KeyError: 'weekly'")
def enum_in_an_absent_object(make, is_buggy):
    hours = {"daily": 24} | ({} if is_buggy else {"weekly": 168})

    async def reconcile(name, spec, cluster):
        await cluster.sync([config_map(name, hours=hours[spec["backup"]["period"]] if "backup" in spec else 0)])

    return make(fields(backup=fields("period", period=choice("daily", "weekly"))), reconcile), shop()


@seeded("crash", r"spec.hosts = \[\], on creation: IndexError.*\n.*`minItems: 1`")
def empty_list(make, is_buggy):
    async def reconcile(name, spec, cluster):
        await cluster.sync([config_map(name, main=spec["hosts"][0] if is_buggy else spec["hosts"][:1])])

    return make(fields("hosts", hosts={"type": "array", "items": TEXT}), reconcile), shop(hosts=["a"])


@seeded("crash", r"spec.title = null, on creation: AttributeError")
def nullable_field(make, is_buggy):
    async def reconcile(name, spec, cluster):
        title = spec.get("title", "") if is_buggy else spec.get("title") or ""
        await cluster.sync([config_map(name, title=title.upper())])

    return make(fields(title={**TEXT, "nullable": True}), reconcile), shop(title="Hello")


@seeded("crash", r"spec.spare = \"50%\", on creation: ValueError")
def percentage_for_a_number(make, is_buggy):
    async def reconcile(name, spec, cluster):
        await cluster.sync([config_map(name, spare=int(spec["spare"]) if is_buggy else spec["spare"])])

    return make(fields("spare", spare={"x-kubernetes-int-or-string": True}), reconcile), shop(spare=1)


@seeded("rejected", r"spec.size = \"2Gi\", after the edit is undone: .*\n.*let spec.size only grow")
def volume_that_is_shrunk(make, is_buggy):
    async def reconcile(name, spec, cluster):
        try:
            await cluster.sync([claim(name, spec["size"])])
        except opkit.Invalid as error:
            raise error if is_buggy else opkit.PermanentError("a volume can't shrink") from None

    return make(fields("size", size=SIZE), reconcile), shop(size="1Gi")


@seeded("rejected", r"metadata.name = \"first.v2\", on creation: .*must not contain dots.*\n.*`pattern: ")
def dotted_name(make, is_buggy):
    async def reconcile(name, cluster):
        await cluster.sync([service(name)])

    return make(fields(), reconcile, name={"type": "string", "maxLength": 40} if is_buggy else NAME), shop()


@seeded("rejected", r"\(60 characters\), on creation: .*no more than 63.*\n.*`maxLength: 52`")
def name_limit_without_room_for_a_suffix(make, is_buggy):
    async def reconcile(name, cluster):
        await cluster.sync([service(f"{name}-metrics")])

    return make(fields(), reconcile, name={**NAME, "maxLength": 60 if is_buggy else 52}), shop()


@seeded("rejected", r"spec.version = 2, after an edit: .*field is immutable.*\n.*\n.*`self == oldSelf`")
def version_in_a_selector(make, is_buggy):
    async def reconcile(name, spec, cluster):
        labels = {"app": name} | ({"version": str(spec["version"])} if is_buggy else {})
        await cluster.sync([deployment(name, f"app:{spec['version']}", labels)])

    return make(fields("version", version=number(1, 3)), reconcile), shop(version=1)


@seeded("rejected", r"spec.port = 0, after an edit")
def webhook_that_skips_updates(make, is_buggy):
    def validate(spec):
        if not spec["port"]:
            raise opkit.Denied("choose a port")

    async def reconcile(name, spec, cluster):
        await cluster.sync([service(name, port=spec["port"])])

    webhook = (validate, ["create"] if is_buggy else ["create", "update"])
    return make(fields("port", port=number(0, 81)), reconcile, validate=webhook), shop(port=80)


@seeded("edit", r"spec.exposed = false, after an edit: unlike with a new object, Service first should not exist")
def child_that_is_not_pruned(make, is_buggy):
    async def reconcile(body, name, spec, cluster):
        exposed = [service(name)] if spec["exposed"] else []
        await cluster.sync([config_map(name), *([] if is_buggy else exposed)])
        for manifest in exposed if is_buggy else ():
            await cluster.apply(manifest, owner=body)

    return make(fields("exposed", exposed=FLAG), reconcile), shop(exposed=True)


@seeded("edit", r"spec.users = \[\], after an edit: unlike with a new object, ConfigMap first should not exist")
def early_return_for_an_empty_list(make, is_buggy):
    async def reconcile(name, spec, cluster):
        if spec["users"] or not is_buggy:
            await cluster.sync([config_map(name, users=spec["users"]) if spec["users"] else None])

    return make(fields("users", users={"type": "array", "items": choice("a")}), reconcile), shop(users=["a"])


@seeded("edit", r"data.title = \"example\", after an edit: .*data.title is 'Hello' instead of 'example'")
def ignored_edit_outside_spec(make, is_buggy):
    async def reconcile(body, name, cluster):
        manifest = config_map(name, **body["data"])
        await cluster.sync([opkit.create_only(manifest) if is_buggy else manifest])

    example = shop() | {"data": {"title": "Hello"}}
    del example["spec"]
    return make(fields("title", title=TEXT), reconcile, field="data"), example


@seeded("edit", r"spec.replicas = 3, after the edit is undone: the object keeps Ready=False \(TooLarge\)")
def refusal_that_sticks(make, is_buggy):
    async def reconcile(name, spec, cluster, conditions):
        is_refused = is_buggy and (ready := conditions.get("Ready")) and ready.reason == "TooLarge"
        if spec["replicas"] > 2 or is_refused:
            conditions.set("Ready", False, "TooLarge")
        else:
            await cluster.sync([deployment(name, replicas=spec["replicas"])])
            conditions.set("Ready", True, "Running")

    return make(fields("replicas", replicas=number(2, 3)), reconcile), shop(replicas=2)


@seeded("rollback", r"spec.image = \"app:2\", after undoing an edit whose Pods never .*'app:2' instead of 'app:1'")
def wait_for_a_rollout_before_applying(make, is_buggy):
    async def reconcile(name, spec, cluster, secondary):
        current = secondary("deployments", name)
        if not (is_buggy and current and not opkit.is_ready(current)):
            await cluster.sync([deployment(name, spec["image"])])

    return make(fields("image", image=IMAGE), reconcile), shop(image="app:1")


@seeded("replaced", r"spec.size = \"2Gi\", after an edit: PersistentVolumeClaim first-1gi is replaced by .* first-2gi")
def size_in_the_name_of_a_volume(make, is_buggy):
    async def reconcile(name, spec, cluster, secondary):
        stored = secondary("persistentvolumeclaims", name)
        if stored and stored.spec["resources"]["requests"]["storage"] > spec["size"]:
            raise opkit.PermanentError("a volume can't shrink")
        await cluster.sync([claim(f"{name}-{spec['size'].lower()}" if is_buggy else name, spec["size"])])

    return make(fields("size", size=SIZE), reconcile), shop(size="1Gi")


@seeded("replaced", r"spec.port = 81, after an edit: Secret first: the generated data.password gets a new value")
def password_that_follows_the_spec(make, is_buggy):
    async def reconcile(name, spec, cluster):
        stored = await cluster.get("secrets", name, missing_ok=True)
        wanted = secret(name, port=str(spec["port"]))
        is_kept = stored and not (is_buggy and stored["data"]["port"] != wanted["data"]["port"])
        password = password_of(stored) if is_kept else secrets.token_hex(8)
        url = f"db://app:{password}@{name}:{spec['port']}"
        await cluster.sync([secret(name, password=password, port=str(spec["port"]), url=url)])

    return make(fields("port", port=number(80, 81)), reconcile), shop(port=80)


@seeded("collision", r"a second object, metadata.name = \"second\", on its creation: AlreadyOwned")
def fixed_name_of_a_child(make, is_buggy):
    async def reconcile(name, cluster):
        await cluster.sync([config_map("settings" if is_buggy else name)])

    return make(fields(), reconcile), shop()


@seeded("collision", r"the selector \{'tier': 'web'\} of Service first also matches the Pods of Deployment second")
def shared_selector(make, is_buggy):
    async def reconcile(name, cluster):
        labels = {"tier": "web", "app": name}
        await cluster.sync([deployment(name, labels=labels), service(name, {"tier": "web"} if is_buggy else labels)])

    return make(fields(), reconcile), shop()


@seeded("collision", r"metadata.namespace = \"second\", on its creation: ConfigMap kube-public/shops: data.first is")
def shared_entry_without_the_namespace(make, is_buggy):
    async def write(name, namespace, cluster, value):
        key = name if is_buggy else f"{namespace}.{name}"
        await cluster.patch("configmaps", "shops", "kube-public", {"data": {key: value}})

    async def reconcile(name, namespace, cluster):
        await cluster.get("secrets", "license")  # the other namespace needs a copy
        await write(name, namespace, cluster, namespace)

    async def leave(name, namespace, cluster):
        await write(name, namespace, cluster, None)

    op = make(fields(), reconcile, finalizer=leave)
    op.add("configmaps", "shops", "kube-public")
    op.add("secrets", "license")
    return op, shop()


@seeded("deletion", r"spec.exposed = false, on deletion: NotFound.*still has the finalizers example.com/leave")
def cleanup_of_an_absent_child(make, is_buggy):
    async def reconcile(name, spec, cluster):
        await cluster.sync([config_map(name), service(name) if spec["exposed"] else None])

    async def leave(name, cluster):
        await cluster.delete("services", name, missing_ok=not is_buggy)

    return make(fields("exposed", exposed=FLAG), reconcile, finalizer=leave), shop(exposed=True)


@seeded("leftover", r"the example, on deletion: the cluster still has ConfigMap first\n")
def child_without_an_owner(make, is_buggy):
    async def reconcile(body, name, cluster):
        await cluster.apply(config_map(name), **({} if is_buggy else {"owner": body}))
        await cluster.sync([opkit.retain(secret(name))])

    return make(fields(), reconcile), shop()


@pytest.mark.parametrize(("case", "check", "report"), CASES)
@pytest.mark.full(keep=6)
def test_finds_the_bug(event_injector, case, check, report):
    op, example = case(partial(start, event_injector), True)
    with pytest.raises(AssertionError) as error:
        op.check_schema(example)
    assert re.findall(r"^\d+\. .* \[(\w+)]$", str(error.value), re.MULTILINE) == [check]
    assert re.search(report, str(error.value))


@pytest.mark.parametrize(("case", "check", "report"), CASES)
@pytest.mark.full(keep=6)
def test_passes_the_twin(event_injector, case, check, report):
    op, example = case(partial(start, event_injector), False)
    assert op.check_schema(example).startswith("check_schema found no problems")
