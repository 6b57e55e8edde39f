"""Define a small operator for each feature in the `growth` benchmark."""

from collections.abc import Callable
from typing import Any

import opkit

WIDGETS = "widgets.v1.example.com"
PROVIDERS = "providers.v1.example.com"


def reconciling(handler: Callable[..., Any], **options: Any) -> opkit.Registry:
    """Return a registry with this reconcile handler for Widgets."""
    registry = opkit.Registry()
    opkit.reconcile(WIDGETS, registry=registry, **options)(handler)
    return registry


async def do_nothing() -> None:
    pass


async def record_events(event: opkit.Event) -> None:
    for _ in range(3):
        event("Checked", "Nothing has changed.")


async def fail() -> None:
    raise RuntimeError("the service is down")


def with_children(wrap: Callable[[Any], Any] = lambda child: child, *, namespace: str | None = None) -> opkit.Registry:
    """Keep `spec.children` ConfigMaps for each Widget, by default one in its own namespace."""

    async def reconcile(name: str, meta: Any, spec: Any, cluster: opkit.Cluster) -> None:
        def child(number: int) -> dict[str, Any]:
            metadata = {"name": f"{name}-{number}", "namespace": namespace or meta["namespace"]}
            return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"key": "value"}}

        await cluster.sync([wrap(child(number)) for number in range(spec.get("children", 1))])

    return reconciling(reconcile, owns=["configmaps"], cross_namespace=namespace is not None)


async def sync_child_of_any_kind(name: str, spec: Any, cluster: opkit.Cluster) -> None:
    await cluster.sync([{**spec["type"], "metadata": {"name": name}, "spec": {"revision": spec["revision"]}}])


async def sync_and_read_child(name: str, cluster: opkit.Cluster, secondary: opkit.Secondary) -> None:
    await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}])
    assert secondary("configmaps", name)


def with_external(service: set[str], *, adopt: bool = False) -> opkit.Registry:
    """Keep an entry in the set for each Widget."""

    async def reconcile(name: str, external: opkit.External) -> None:
        async def create(token: str) -> str:
            service.add(name)
            return name

        async def find(token: str) -> str | None:
            return name if name in service else None

        await external.create_once("id", create, find=find, adopt=adopt)

    registry = reconciling(reconcile, external_fields=["id"])

    @opkit.finalizer(WIDGETS, name="example.com/delete", registry=registry)
    async def delete(external: opkit.External) -> None:
        service.discard(await external.lookup("id"))

    return registry


def with_references(*, protect: bool = False) -> opkit.Registry:
    """Read each Secret in `spec.secrets` by name."""

    async def reconcile(spec: Any, secondary: opkit.Secondary) -> None:
        for name in spec["secrets"]:
            assert secondary("secrets", name)

    registry = reconciling(reconcile)

    @opkit.references("secrets", of=WIDGETS, protect=protect, registry=registry)
    def secrets(spec: Any) -> list[str]:
        return list(spec["secrets"])

    return registry


def with_reference_to_any_kind() -> opkit.Registry:
    """Read the object that has the Widget's name and the kind in `spec.type`."""

    async def reconcile(name: str, spec: Any, secondary: opkit.Secondary) -> None:
        assert secondary((spec["type"]["apiVersion"], spec["type"]["kind"]), name)

    registry = reconciling(reconcile)

    @opkit.references("*", of=WIDGETS, registry=registry)
    def target(name: str, spec: Any) -> dict[str, str]:
        return {**spec["type"], "name": name}

    return registry


def with_selectors() -> opkit.Registry:
    """Read the Secrets that have the Widget's name in a label."""

    async def reconcile(secondary: opkit.Secondary) -> None:
        assert secondary("secrets")

    registry = reconciling(reconcile)

    @opkit.references("secrets", of=WIDGETS, registry=registry)
    def secrets(name: str) -> opkit.Select:
        return opkit.select({"app": "shop", "widget": name})

    return registry


def with_provider() -> opkit.Registry:
    """Get a shared, protected Provider and its Secret in each run. The Provider has a finalizer."""

    async def reconcile(cluster: opkit.Cluster) -> None:
        await cluster.get(PROVIDERS, "shared")
        await cluster.get("secrets", "key")

    registry = reconciling(reconcile)
    opkit.reconcile(PROVIDERS, registry=registry)(do_nothing)

    @opkit.references(PROVIDERS, of=WIDGETS, protect=True, registry=registry)
    def provider() -> str:
        return "shared"

    @opkit.references("secrets", of=PROVIDERS, registry=registry)
    def credentials() -> str:
        return "key"

    @opkit.finalizer(PROVIDERS, name="example.com/disconnect", registry=registry)
    async def disconnect() -> None:
        pass

    return registry
