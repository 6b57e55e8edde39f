"""Define the webhooks of the shared cases. Most apply only to the objects that have their label."""

import asyncio
import dataclasses
import json

import opkit

THINGS = ("example.com", "v1", "things")
ALL = ["create", "update", "delete"]


def validate(name, *resource, **options):
    options.setdefault("label_selector", name)
    return opkit.validate(*(resource or THINGS), name=f"{name}.example.com", **options)


def mutate(name, *resource, **options):
    options.setdefault("label_selector", name)
    return opkit.mutate(*(resource or THINGS), name=f"{name}.example.com", **options)


@validate("deny", operations=ALL)
def deny(spec, operation, warn):
    if spec.get("note") in ("no", f"no {operation}"):
        warn("about to deny")
        raise opkit.Denied("not allowed")


@validate("causes")
def causes():
    raise opkit.Denied("bad note", status=422, causes=[("spec.note", "too dull")])


@dataclasses.dataclass
class Spec:
    replicas: int


@validate("typed")
def typed(spec: Spec):
    pass


def describe(operation, user, dry_run, subresource, body, old):
    """Return warnings that show what a webhook receives."""
    stamps = [key for key in ("name", "uid", "generation") if body.metadata.get(key)]
    yield f"{operation} {subresource or '-'} {body['apiVersion']} by {user.username}{' dry' if dry_run else ''}"
    yield f"has {' '.join(stamps)}; status {json.dumps(body.get('status'))}"
    for label, one in (("new", body), ("old", old)):
        yield f"{label} {json.dumps(one and one.get('spec'), sort_keys=True)}"


@mutate("show-mutate")
def show_mutate(operation, user, dry_run, subresource, body, old, warn):
    for line in describe(operation, user, dry_run, subresource, body, old):
        warn(line)


@validate("show", operations=ALL, dry_run_safe=False)
@validate("show-status", subresource="status")
def show(operation, user, dry_run, subresource, body, old, warn):
    for line in describe(operation, user, dry_run, subresource, body, old):
        warn(line)


@mutate("set")
def set_fields(annotations, patch):
    patch.spec.update(json.loads(annotations["set"]))


@mutate("once")
@mutate("again", again=True)
def copy_note(spec, patch):
    patch.metadata.annotations["copy"] = spec.get("note", "none")


@mutate("later")
def later(patch):
    patch.spec["note"] = "later"


@mutate("status", subresource="status")
def stamp_status(patch):
    patch.status["stamped"] = True


@mutate("scale-cap", subresource="scale", label_selector=None, operations=["update"])
def cap_scale(spec, patch):
    if spec.get("replicas", 0) > 10:
        patch.spec["replicas"] = 10


@validate("scale", subresource="scale", label_selector=None, operations=["update"])
def check_scale(body):
    if body.spec.get("replicas") == 7:
        raise opkit.Denied(f"unlucky {body['kind']}")


@validate("strict", label_selector=None, namespace_selector="strict")
@validate("opt-out", namespace_selector="!unchecked")
@validate("everywhere", namespace_selector="!unchecked", all_namespaces=True)
@validate("match", match=["object.spec.replicas > 3", "request.operation == 'CREATE'"])
@validate("match-ignore", match=["object.spec.replicas > 3"], on_failure="ignore")
@validate("pod", "v1", "pods", operations=["delete"])
@validate("eviction", "v1", "pods", subresource="eviction", operations=["create"])
@validate("namespace", "v1", "namespaces", namespace_selector="refused")
def always():
    raise opkit.Denied("never")


@mutate("drain-mutate", "v1", "pods", subresource="eviction", label_selector="drain")
@validate("drain", "v1", "pods", subresource="eviction", dry_run_safe=False)
def drain(dry_run, warn):
    warn(f"dry_run is {dry_run}")


@validate("slow", timeout=1)
@validate("slow-ignore", timeout=1, on_failure="ignore")
async def slow():
    await asyncio.sleep(3)


@mutate("sidecar", "v1", "pods", operations=["create"])
def add_sidecar(spec, patch):
    if len(spec["containers"]) == 1:
        patch.spec["containers"] = [*spec["containers"], {"name": "proxy", "image": "proxy:1"}]


@mutate("alpha", "example.com", "v1alpha1", "things")
def at_least_two(spec, patch):
    patch.spec["size"] = max(2, spec.get("size", 0))


@opkit.convert("example.com", "things", from_="v1alpha1", to="v1")
def to_v1(body):
    if "size" in body.spec:
        body.spec["replicas"] = body.spec.pop("size")
    return body


@opkit.convert("example.com", "things", from_="v1", to="v1alpha1")
def to_v1alpha1(body):
    if "replicas" in body.spec:
        body.spec["size"] = body.spec.pop("replicas")
    return body
