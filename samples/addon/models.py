"""Define the Addon. Its spec has the only values of the chart that an Addon's author may set."""

from pydantic import BaseModel, Field

import opkit


class AddonSpec(BaseModel):
    replicaCount: int | None = Field(None, ge=0, le=100)
    title: str | None = Field(None, max_length=200)
    """The title of the default Page."""


@opkit.resource("addons.v1.example.com")
@opkit.schema.metadata_name(max_length=53, pattern="^[a-z][-a-z0-9]*$")  # it names a release and a Service
class Addon(opkit.Object):
    spec: AddonSpec
