"""Rent a machine from a cloud for each typed Server, and record its ID in the status.

The bug sends no idempotency key, so a kill before the status is stored rents a second machine.
"""

from pydantic import BaseModel
from variants import SEEDED

import opkit

cloud = None  # the provider's client, which the test replaces


class ServerSpec(BaseModel):
    size: str


class ServerStatus(BaseModel):
    machine: str | None = None


@opkit.resource("example.com", "v1", "servers")
class Server(opkit.Object):
    spec: ServerSpec
    status: ServerStatus | None = None


@opkit.reconcile(Server)
def reconcile(server: Server, patch):
    machine = server.status and server.status.machine
    if not machine:
        machine = cloud.rent(key=None if SEEDED else server.uid)
        patch.status = ServerStatus(machine=machine)
    cloud.resize(machine, server.spec.size)
