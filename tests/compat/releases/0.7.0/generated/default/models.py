"""Define the custom resource. opkit generates its CRD from these classes."""

from typing import Annotated

import opkit
from pydantic import BaseModel, Field


class ShopOperatorSpec(BaseModel):
    """The desired state of the ShopOperator."""

    image: Annotated[str, Field(min_length=1)] = "registry.k8s.io/pause:3.10"
    replicas: Annotated[int, Field(ge=0, le=100)] = 1


class ShopOperatorStatus(BaseModel):
    """The observed state of the ShopOperator."""

    replicas: int = 0


@opkit.resource("shopoperators.v1.example.com")
# Children get this name, so it must be valid for them: short, and without dots.
@opkit.schema.metadata_name(max_length=52, pattern="^[a-z][-a-z0-9]*$")
class ShopOperator(opkit.Object):
    spec: ShopOperatorSpec
    status: ShopOperatorStatus | None = None
