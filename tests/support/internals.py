"""Export the private fixtures that many tests use, so that moving one of them edits only this file."""

from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import ClusterStore
from opkit.testing._connection import ProcessConnection
from opkit.testing._crds import permissive_crd
from opkit.testing._gates import Gates
from opkit.testing._ports import free_port
from opkit.testing._process import Process
from opkit.testing._virtual_time import RealSleep, VirtualLoop

__all__ = [
    "ClusterStore",
    "Gates",
    "Process",
    "ProcessConnection",
    "RealSleep",
    "SimulatedCluster",
    "VirtualLoop",
    "free_port",
    "permissive_crd",
]
