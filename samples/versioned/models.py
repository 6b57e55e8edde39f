"""Define both versions of the Memcached resource. `opkit generate crd` turns these classes into its CRD."""

from typing import Annotated, Literal

from pydantic import BaseModel, Field

import opkit

# The Service gets the Memcached's name.
SERVICE_NAME = opkit.schema.metadata_name(max_length=63, pattern="^[a-z][-a-z0-9]*$")

Replicas = Annotated[int, Field(ge=0, le=2**31 - 1, description="The number of Memcached servers.")]
Megabytes = Annotated[int, Field(ge=16, description="The memory for items on each server, in MiB.")]


class Memory(BaseModel):
    """The memory of each server."""

    megabytes: Megabytes = 64
    whenFull: Annotated[Literal["Evict", "Reject"], Field(description="What happens to a new item.")] = "Evict"


class MemcachedSpec(BaseModel):
    """Desired state."""

    replicas: Replicas = 1
    memory: Memory = Memory()


class AlphaSpec(BaseModel):
    """Desired state."""

    size: Replicas = 1
    megabytes: Megabytes = 64


class MemcachedStatus(BaseModel):
    """Observed state."""

    conditions: Annotated[list[opkit.Condition], opkit.schema.conditions()] = []


@opkit.resource("memcacheds.v1.example.com")
@SERVICE_NAME
class Memcached(opkit.Object):
    """A group of Memcached servers."""

    spec: MemcachedSpec
    status: MemcachedStatus | None = None


@opkit.resource("memcacheds.v1alpha1.example.com", kind="Memcached", storage=False)
@SERVICE_NAME
class AlphaMemcached(opkit.Object):
    """A group of Memcached servers."""

    spec: AlphaSpec
    status: MemcachedStatus | None = None
