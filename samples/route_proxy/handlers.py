"""
Collect the Routes that each Proxy selects into one ConfigMap, and tell each Route where it is served.

The entries in the Routes' statuses are the only record of what a Proxy has served, so a restart loses nothing.
"""

import asyncio
import json
from typing import Any

from models import Proxy, ProxySpec, Route

import opkit
from opkit import Body, Cluster, Secondary

opkit.rbac("routes.routing.example.org/status", verbs=["patch"])

CONTROLLER = "example.com/route-proxy"
RETRY_DELAY = 1

Entry = dict[str, Any]


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "route-proxy.example.com"  # never change it after you deploy


def allowed_namespaces(route: Route) -> set[str | None]:
    """Return the namespaces whose Proxies may serve a Route. Anyone can write a selector, so the Route decides."""
    listed = route.annotations.get("example.com/proxy-namespaces", "").split(",")
    return {route.namespace, *map(str.strip, listed)}


def route_changed(new: Route, old: Route) -> bool:
    return new.spec != old.spec or allowed_namespaces(new) != allowed_namespaces(old)


@opkit.references(Route, of=Proxy, namespace_selectors=True, on_update=route_changed)
def selected_routes(spec: ProxySpec) -> opkit.Select:
    return opkit.select(spec.routeSelector, namespace_selector=spec.namespaceSelector)


def our_entries(route: Route) -> list[Entry]:
    return [entry for entry in route.status.parents if entry["controller"] == CONTROLLER]


def entries_changed(new: Route, old: Route) -> bool:
    return our_entries(new) != our_entries(old)


@opkit.secondary(Route, of=Proxy, on_update=entries_changed)
def proxies_in_status(route: Route | None) -> list[tuple[str, str]]:
    return [(entry["namespace"], entry["name"]) for entry in our_entries(route)] if route else []


@opkit.reconcile(Proxy, owns=["configmaps"], health=True)
async def reconcile(
    proxy: Body, secondary: Secondary, cluster: Cluster, patch: opkit.Patch, conditions: opkit.Conditions
) -> opkit.Result:
    selected = secondary(Route, source=selected_routes)
    served = [route for route in selected if proxy.namespace in allowed_namespaces(route)]
    await cluster.sync([config_map(proxy, served)])
    patch.status["routes"] = len(served)
    conditions.set("Ready", True, "Configured", "The configuration has all selected Routes that allow this Proxy")
    return await write_entries(cluster, proxy, secondary(Route), served)


@opkit.finalizer(Proxy, name="example.com/remove-entries")
async def remove_entries(proxy: Body, secondary: Secondary, cluster: Cluster) -> opkit.Result:
    return await write_entries(cluster, proxy, secondary(Route, source=proxies_in_status), served=[])


async def write_entries(cluster: Cluster, proxy: Body, routes: list[Route], served: list[Route]) -> opkit.Result:
    """Add the Proxy's entry to the Routes that it serves, and remove it from the others."""
    served_uids = {route.uid for route in served}
    writes = [write_parents(cluster, route, wanted_parents(proxy, route, route.uid in served_uids)) for route in routes]
    # Concurrently, because each write also triggers the Route's other Proxies, and a burst of triggers is one run.
    results = await asyncio.gather(*writes, return_exceptions=True)
    for result in results:
        if isinstance(result, BaseException):
            raise result  # only now, so that one team's Route can't block the others
    # The filters may reject the other writer's event, so don't wait for it.
    return opkit.success(requeue_after=None if all(results) else RETRY_DELAY)


async def write_parents(cluster: Cluster, route: Route, parents: list[Entry]) -> bool:
    """Store a Route's entries. Return `False` if the Route has changed since it was read."""
    if parents == route.status.parents:
        return True
    precondition = {"resourceVersion": route.metadata["resourceVersion"]}
    change = {"metadata": precondition, "status": {"parents": parents or None}}
    try:
        await cluster.patch_status(Route, route.name, route.namespace, change)
    except opkit.Conflict, opkit.NotFound:
        return False
    return True


def wanted_parents(proxy: Body, route: Route, is_served: bool) -> list[Entry]:
    """Return a Route's entries with or without the Proxy's."""
    key = {"controller": CONTROLLER, "namespace": proxy.namespace, "name": proxy.name}
    ours = {**key, "path": path_of(route)}
    if is_served and ours in route.status.parents:
        return route.status.parents  # two writers that each move their entry to the end would never stop
    others = [entry for entry in route.status.parents if not key.items() <= entry.items()]
    return [*others, ours] if is_served else others


def path_of(route: Route) -> str:
    """Return a Route's URL path. It includes the namespace, so that no team can take another's traffic."""
    return f"/{route.namespace}/{route.name}"


def config_map(proxy: Body, routes: list[Route]) -> dict[str, Any]:
    backends = {path_of(route): f"{route.spec.service}.{route.namespace}.svc:{route.spec.port}" for route in routes}
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": f"{proxy.name}-routes"},
        "data": {"routes.json": json.dumps(backends, indent=2)},
    }
