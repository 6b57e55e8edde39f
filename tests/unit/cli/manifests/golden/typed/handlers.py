"""A typed resource, as small as one can be that has a bit of everything."""

from typing import Annotated

from pydantic import BaseModel, Field

import opkit


class ShopSpec(BaseModel):
    """What a shop wants."""

    rooms: Annotated[int, Field(ge=1, le=10)] = 1
    tag: str = Field(default="1e3", description="Looks like a number,\nand is none.")


class ShopStatus(BaseModel):
    open: bool = False


@opkit.resource("example.com", "v1", "shops", short_names=["sh"])
class Shop(opkit.Object):
    spec: ShopSpec
    status: ShopStatus | None = None


@opkit.reconcile(Shop)
def reconcile(shop: Shop, patch): ...
