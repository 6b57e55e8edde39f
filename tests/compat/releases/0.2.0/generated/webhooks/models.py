"""Define the custom resource. opkit generates its CRD from these classes."""

from typing import Annotated

import opkit
from pydantic import BaseModel, Field


class ShopOperatorSpec(BaseModel):
    """The desired state of the ShopOperator."""

    image: str = "registry.k8s.io/pause:3.10"
    replicas: Annotated[int, Field(ge=0, le=100)] = 1


class ShopOperatorStatus(BaseModel):
    """The observed state of the ShopOperator."""

    replicas: int = 0


@opkit.resource("shopoperators.v1.example.com")
class ShopOperator(opkit.Object):
    spec: ShopOperatorSpec
    status: ShopOperatorStatus | None = None
