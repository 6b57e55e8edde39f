"""Define the Proxy, which is this operator's kind, and type the Route, which is another project's."""

from typing import Any, Literal

from pydantic import BaseModel

import opkit


class Requirement(BaseModel):
    key: str
    operator: Literal["In", "NotIn", "Exists", "DoesNotExist"]
    values: list[str] | None = None


class Selector(BaseModel):
    matchLabels: dict[str, str] | None = None
    matchExpressions: list[Requirement] | None = None


class ProxySpec(BaseModel):
    routeSelector: Selector
    """The Routes to serve. An empty selector matches all."""
    namespaceSelector: Selector | None = None
    """The namespaces of the Routes. Without it, only the Proxy's own namespace counts."""


class ProxyStatus(BaseModel):
    routes: int | None = None


@opkit.resource("proxies.v1.example.com", columns=[opkit.column("Routes", ".status.routes")])
@opkit.schema.metadata_name(max_length=63)
class Proxy(opkit.Object):
    spec: ProxySpec
    status: ProxyStatus


class RouteSpec(BaseModel):
    service: str
    port: int


class RouteStatus(BaseModel):
    # Other controllers add entries too, so the model must accept all of them.
    parents: list[dict[str, Any]] = []


@opkit.resource("routes.v1.routing.example.org", crd=False)
class Route(opkit.Object):
    spec: RouteSpec
    status: RouteStatus
