"""Provide an operator whose children a test can change."""

import copy

import pytest

import opkit

APPS = ("example.com", "v1", "apps")
APP = ("apps", "a")


class Site:
    """Sync `children` for each App. The App refers to the ConfigMap in `spec.existing`."""

    def __init__(self, registry, event_injector, metadata_only):
        self.children = []
        self.adopt = None
        self.seen = None
        kinds = ("configmaps", "persistentvolumeclaims", "deployments.apps", "services")
        owns = [opkit.watch(kind, metadata_only=metadata_only) for kind in kinds]

        @opkit.references("configmaps", of=APPS, registry=registry)
        def existing(spec):
            return [(name["namespace"], name["name"]) for name in spec.get("existing", [])]

        @opkit.reconcile(*APPS, owns=owns, cross_namespace=True, registry=registry)
        async def reconcile(cluster, secondary):
            await cluster.sync(self.children, adopt=self.adopt)
            self.seen = [child.name for child in secondary("configmaps")]

        self.op = event_injector(registry, installation="first")
        self.op.add("namespaces", "other")
        self.op.add(*APP, spec={})
        self.op.settle()

    def sync(self, *children):
        self.children = children
        self.op.trigger(APP)
        self.op.settle()
        assert self.op.calls()[-1].error is None

    def delete_owner(self):
        self.op.delete(APP)
        self.op.settle()
        assert not self.op.exists(*APP)

    def recreate_owner(self):
        self.delete_owner()
        self.op.add(*APP, spec={})
        self.op.settle()

    def export(self, ref, *parts):
        body = copy.deepcopy(dict(self.op.get(ref)))
        kept = ("name", "namespace", "labels", "annotations", *parts)
        return {**body, "metadata": {key: value for key, value in body["metadata"].items() if key in kept}}

    def restore(self, ref, how):
        """Replace a child with its backup. The operator has yet to see that."""
        saved = self.export(ref, *(["ownerReferences"] if how == "with its reference" else []))
        if how == "with its owner":
            self.delete_owner()
            self.op.add(*APP, spec={})
        if self.op.exists(ref):
            self.op.delete(ref)
        self.op.add(saved)


@pytest.fixture(params=[False, True], ids=["whole", "metadata"])
def site(request, registry, event_injector):
    return Site(registry, event_injector, request.param)
