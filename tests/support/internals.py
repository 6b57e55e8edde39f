"""Export the private fixtures that many tests use, so that moving one of them edits only this file."""

from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import ClusterStore
from opkit.testing._crds.install import permissive_crd
from opkit.testing._operator.gates import Gates
from opkit.testing._operator.process import Process
from opkit.testing._requests.connection import ProcessConnection
from opkit.testing._servers.ports import free_port
from opkit.testing._time.loop import RealSleep, VirtualLoop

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
