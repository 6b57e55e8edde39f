"""Describe one release of the operator under test, and install its CRDs in a cluster that may have earlier ones."""

import dataclasses
import random
from collections.abc import Sequence
from pathlib import Path

from opkit._apiserver.store import ClusterStore
from opkit._core.config.settings import Settings
from opkit._core.timing.clock import time_of_day
from opkit._registry.plan.plan import Plan
from opkit.testing._crds.guesses import PlaceholderCrds, named_resources
from opkit.testing._crds.install import ChosenCrds, choose, define
from opkit.testing._loading.sources import HandlerModules


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Release:
    code: HandlerModules
    plan: Plan
    crds: ChosenCrds

    @classmethod
    def read(cls, code: HandlerModules, settings: Settings, paths: Sequence[Path], folders: Sequence[Path]) -> Release:
        """Compile the handlers, and read the CRDs in `paths` and those found in `folders`. Raises `OpkitError`."""
        with code.visible():
            plan = code.registry.compile(settings)
        return cls(code, plan, choose(plan, paths, folders))

    def __repr__(self) -> str:
        return self.code.name

    def install_crds(self, store: ClusterStore, guesses: PlaceholderCrds) -> None:
        """Create or replace the release's CRDs, and guess the missing ones. Raises `ManifestError`."""
        guesses.follow(self.plan)
        define(store, self.crds, named_resources(self.plan), guesses.is_placeholder)
        guesses.define_missing()

    def try_crds(self, store: ClusterStore, guesses: PlaceholderCrds) -> ClusterStore:
        """Install the CRDs in a copy of the cluster, so that a rejected one changes nothing. Return the copy."""
        copy = ClusterStore(time_of_day, random.Random(0), is_empty=True)
        for kind, record in store.all_records():
            copy.restore(kind.key, record.body(), record.version, record.stored_as)
        copy.resume(store.version)
        copy.webhooks.converter.paths = store.webhooks.converter.paths
        self.install_crds(copy, guesses.copy_for(copy))
        return copy
