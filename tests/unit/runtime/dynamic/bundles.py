"""Declare operators whose objects name their own kinds."""

import opkit

BUNDLES = "bundles.v1.example.com"
SHOP = ("bundles", "shop")
RECORD = "opkit/kinds-installer"


def child(kind, name, api_version="v1", namespace=None, **fields):
    meta = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": meta, **fields}


def crd(kind, *versions, group="parts.example.com", scope="Namespaced"):
    """Return a CRD whose last version is stored."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = versions or ("v1",)
    spec = {
        "group": group,
        "scope": scope,
        "names": {"kind": kind, "plural": f"{kind.lower()}s"},
        "versions": [
            {"name": one, "served": True, "storage": one == versions[-1], "schema": schema} for one in versions
        ],
    }
    return child("CustomResourceDefinition", f"{kind.lower()}s.{group}", "apiextensions.k8s.io/v1", spec=spec)


CONFIG = child("ConfigMap", "settings", data={"color": "red"})
ACCOUNT = child("ServiceAccount", "worker")
SECRET = child("Secret", "key")
PRIORITY = child("PriorityClass", "shop", "scheduling.k8s.io/v1", value=1)
WIDGET = child("Widget", "knob", "parts.example.com/v1", spec={"size": 1})


def target(body):
    return {"apiVersion": body["apiVersion"], "kind": body["kind"], "name": body["metadata"]["name"]}


def named(registry):
    @opkit.startup(registry=registry)
    def configure(settings):
        settings.name = "installer"

    return registry


def installer(registry, owns="*", **options):
    @opkit.reconcile(BUNDLES, owns=owns, registry=registry, **options)
    async def reconcile(spec, cluster):
        await cluster.sync(spec["objects"])

    return named(registry)


def follower(registry, resource="*", **options):
    @opkit.references(resource, of=BUNDLES, registry=registry, **options)
    def targets(spec):
        return spec.get("targetRef")

    @opkit.reconcile(BUNDLES, registry=registry)
    async def reconcile(spec, secondary, patch):
        ref = spec["targetRef"]
        found = secondary((ref["apiVersion"], ref["kind"]), ref["name"])
        patch.status["color"] = found.get("data", {}).get("color", "found") if found else "none"

    return named(registry)


def record(op, ref=SHOP):
    return op.get(ref).annotations.get(RECORD)


def set_objects(op, *objects):
    op.modify(SHOP, {"spec": {"objects": list(objects)}})


def watched(op):
    """Return the plurals of the dynamic watches."""
    return sorted(one.scope.resource.plural for one in op._process.operator.streams() if one.is_dynamic)


def last_error(op, ref=SHOP):
    return str(op.calls(ref=ref)[-1].error or "")
