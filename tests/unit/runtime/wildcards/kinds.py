"""Define the kinds of one API group, and an operator that gives each object a ConfigMap."""

import opkit

GROUP = "kinds.example.com"
ALL = f"*.{GROUP}"
SITES = f"sites.v1.{GROUP}"
SHOPS = f"shops.v1.{GROUP}"


def crd(kind, *versions, group=GROUP, scope="Namespaced", status=True):
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    common = {"served": True, "schema": schema, "subresources": {"status": {}} if status else {}}
    names = versions or ("v1",)
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": scope,
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": name, "storage": name == names[0], **common} for name in names],
        },
    }


def crd_of(plural):
    return "customresourcedefinitions", f"{plural}.{GROUP}"


def config_map(name, data=None):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data or {}}


def name_operator(registry):
    @opkit.startup(registry=registry)
    def configure(settings):
        settings.name = "composer.example.com"


def composer(registry, resource=ALL, owns="*", **options):
    name_operator(registry)

    @opkit.reconcile(resource, owns=owns, registry=registry, **options)
    async def compose(name, spec, resource, cluster, patch):
        await cluster.sync([config_map(f"{resource.plural}-{name}", spec) if spec.get("text") != "" else None])
        patch.status["kind"] = resource.kind

    return registry
