"""Produce children with each mark of ownership, in their owner's namespace and outside it."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import RECORDING_SEED, WIDGETS, dump

# The values of `settings.name` and of OPKIT_INSTALLATION.
IDENTITIES = {
    "default": ("opkit", None),
    "installed": ("opkit", "shop-operator.shop-system"),
    "hashed": ("opkit", f"shop-operator.{'long-' * 11}namespace"),
    "named": ("Shop Operator", None),
}
OWNED = (
    "configmaps",
    "secrets",
    "persistentvolumeclaims",
    "deployments.apps",
    "clusterroles.rbac.authorization.k8s.io",
)
CHILD_RESOURCES = tuple(name.partition(".")[0] for name in OWNED)
RESOURCES = ("widgets", "controllerrevisions", *CHILD_RESOURCES)

SHOP = ("widgets", "shop")
LOCAL = {"applied", "password", "volume", "workload"}
CROSS_NAMESPACE = {"copy", "copied-password", "role"}
CHILDREN = LOCAL | CROSS_NAMESPACE
SPEC = {"children": sorted(CHILDREN), "data": {"kept": "1", "dropped": "1"}}


class Installation(FakeEventInjector):
    """Run the operator with one of `IDENTITIES`. As in production, another operator may have the same name."""

    def __init__(self, identity, password="second", **options):
        settings = opkit.Settings()
        settings.name, self.installation = IDENTITIES[identity]
        super().__init__(owning_operator(password), settings, **options)
        self.add("namespaces", "other")

    def _new_process(self):
        process = super()._new_process()
        process.operator._internals.installation = self.installation
        process.operator._internals.is_only_operator = False
        return process

    def children(self):
        return {child.name: child for resource in CHILD_RESOURCES for child in self.list(resource)}


def manifest(kind, name, namespace=None, api_version="v1", **parts):
    place = {"namespace": namespace} if namespace else {}
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, **place}, **parts}


def manifests(data, password):
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    pod = {"metadata": {"labels": {"app": "shop"}}, "spec": {"containers": [{"name": "main", "image": "shop:1"}]}}
    workload = {"selector": {"matchLabels": {"app": "shop"}}, "template": pod}
    return [
        manifest("ConfigMap", "applied", data=data),
        manifest("Secret", "password", stringData={"password": password}),
        manifest("PersistentVolumeClaim", "volume", spec=claim),
        manifest("Deployment", "workload", api_version="apps/v1", spec=workload),
        manifest("ConfigMap", "copy", "other", data=data),
        manifest("Secret", "copied-password", "other", stringData={"password": password}),
        manifest("ClusterRole", "role", api_version="rbac.authorization.k8s.io/v1"),
    ]


def owning_operator(password):
    """Return an operator that syncs the children in `spec.children`. Its Secrets are create-only."""
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, owns=OWNED, cross_namespace=True, registry=registry)
    async def reconcile(spec, cluster):
        listed = [body for body in manifests(spec["data"], password) if body["metadata"]["name"] in spec["children"]]
        await cluster.sync([opkit.create_only(body) if body["kind"] == "Secret" else body for body in listed])

    return registry


def converge(op):
    op.add(*SHOP, spec=SPEC)
    op.settle()


def provide_data(op):
    for body in manifests({}, "provided"):
        if body["metadata"]["name"] in ("password", "volume"):
            op.add(body)
    op.add(*SHOP, spec=SPEC)
    op.advance(60)  # the runs fail, so the operator never settles


def release_data(op):
    converge(op)
    for child in (("secrets", "password"), ("persistentvolumeclaims", "volume")):
        op.modify(child, {"metadata": {"ownerReferences": None}})
    op.settle()


def begin_pruning(op):
    """Stop while a child has the label of an obsolete one, which another operator could still restore."""
    converge(op)
    op.restart()
    op.modify(SHOP, {"spec": {"children": sorted(CHILDREN - {"applied"})}})
    op.drain()


def begin_deletion(op, propagation="background"):
    """Stop before the operator has seen the owner's deletion."""
    converge(op)
    op.delete(SHOP, propagation)


def orphan(op):
    begin_deletion(op, "orphan")
    op.settle()


# The identity and the steps that lead to each recorded state.
STATES = {
    **{identity: (identity, converge) for identity in IDENTITIES},
    "provided": ("installed", provide_data),
    "released": ("installed", release_data),
    "pruning": ("default", begin_pruning),
    "deleting": ("installed", begin_deletion),
    "orphaning": ("installed", lambda op: begin_deletion(op, "orphan")),
    "orphaned": ("installed", orphan),
}


def record_ownership():
    states = {}
    for state, (identity, steps) in STATES.items():
        with Installation(identity, "first", seed=RECORDING_SEED) as op:
            steps(op)
            states[state] = dump(op, *RESOURCES)
    return states
