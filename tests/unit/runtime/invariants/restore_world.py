"""Run one operator that a restore scenario can stop, start and reinstall."""

import types

from tests.unit.runtime.invariants.feature_handlers import manifest, namespaced_crd
from tests.unit.runtime.invariants.restore_handlers import registry_of
from tests.unit.runtime.invariants.restore_oracle import (
    CLONE_NAMESPACES,
    RestoreOracle,
)
from tests.unit.runtime.invariants.world import Pod, World


class RestoreWorld(World):
    oracle_type = RestoreOracle
    registry_of = staticmethod(registry_of)
    manifests = (namespaced_crd("Widget"), *(manifest("Namespace", None, name) for name in ("home", "away", "east")))
    election_probability = 0
    second_operators = (None,)
    roles = types.MappingProxyType({**World.roles, "controllerrevisions": "anchor"})

    def __init__(self, seed):
        self.identity = ("installed", "named", "installed", "anonymous")[seed % 4]
        self.manifests += tuple(manifest("Namespace", None, name) for name in CLONE_NAMESPACES.values())
        self.installation = None if self.identity == "anonymous" else "release0"
        super().__init__(seed)

    def name_of(self, operator):
        return operator if self.identity == "named" else None

    def installation_of(self, operator):
        return self.installation

    def stop_operator(self):
        for pod in self.pods:
            pod.exit("is killed")
            pod.process.kill()
        self.pods = []

    def start_operator(self):
        self.pods = self.pods or [Pod(self, "first")]
