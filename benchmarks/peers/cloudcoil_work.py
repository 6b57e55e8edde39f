"""
Write a ConfigMap and a status for each object, with cloudcoil.

It has no server-side apply, so `ensure` reads the ConfigMap before it writes it.
"""

import os
import sys

import uvloop
from cloudcoil.application import Application
from cloudcoil.controller import Context
from cloudcoil.crd import custom_resource
from cloudcoil.models.kubernetes.core.v1 import ConfigMap
from cloudcoil.pydantic import BaseModel
from cloudcoil.resources import Resource
from pydantic import Field


class Variable(BaseModel):
    name: str
    value: str


class WidgetSpec(BaseModel):
    n: int
    image: str
    replicas: int
    env: list[Variable]
    text: str


class WidgetStatus(BaseModel):
    observed_generation: int | None = Field(default=None, alias="observedGeneration")


@custom_resource(api_version="example.com/v1", plural="widgets")
class Widget(Resource):
    spec: WidgetSpec
    status: WidgetStatus | None = None


app = Application("widgets", namespace=sys.argv[1])
# Like the other peers, it posts no Events, and does not reconcile for its own status.
widgets = app.controller(Widget, workers=int(os.environ["BENCHMARK_PARALLEL"]), events=False, status_updates=False)


@widgets.reconcile()
async def reconcile(widget: Widget, ctx: Context[Widget]) -> None:
    await ctx.ensure(ConfigMap(data={"n": str(widget.spec.n), "image": widget.spec.image}))
    ctx.set_status(observed_generation=widget.metadata.generation)


uvloop.run(app.run())
