"""The custom resource: its definition is made of these classes."""

from typing import Annotated

import opkit
from pydantic import BaseModel, Field


class ShopOperatorSpec(BaseModel):
    """What is wanted."""

    image: str = "registry.k8s.io/pause:3.10"
    replicas: Annotated[int, Field(ge=0, le=100)] = 1


class ShopOperatorStatus(BaseModel):
    """What there is."""

    replicas: int = 0


@opkit.resource("example.com", "v1", "shopoperators")
class ShopOperator(opkit.Object):
    spec: ShopOperatorSpec
    status: ShopOperatorStatus | None = None
