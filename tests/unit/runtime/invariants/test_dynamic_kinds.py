"""Check that `"*"` in `owns=` and `@opkit.references` keeps the guarantees of named kinds, in virtual time."""

import contextlib
import logging

import pytest

from tests.support.sizes import seeds
from tests.unit.runtime.invariants.feature_scenario import FeatureScenario, FeatureWorld
from tests.unit.runtime.invariants.restore_scenario import RestoreScenario
from tests.unit.runtime.invariants.restore_world import RestoreWorld
from tests.unit.runtime.invariants.scenario import Scenario
from tests.unit.runtime.invariants.world import World

SEEDS = seeds(24)


class DynamicWorld(World):
    has_dynamic_kinds = True


class DynamicFeatureWorld(FeatureWorld):
    has_dynamic_kinds = True


class DynamicRestoreWorld(RestoreWorld):
    has_dynamic_kinds = True


SCENARIOS = {
    "races": (DynamicWorld, Scenario),
    "features": (DynamicFeatureWorld, FeatureScenario),
    "restores": (DynamicRestoreWorld, RestoreScenario),
}


@pytest.mark.rule("13.36")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("scenario", SCENARIOS)
@pytest.mark.full(keep=6)
def test_dynamic_kinds_keep_the_guarantees_of_named_ones(scenario, seed, caplog):
    caplog.set_level(logging.CRITICAL, "opkit")  # the trace says more, and failed runs are expected
    make_world, make_scenario = SCENARIOS[scenario]
    with contextlib.closing(make_world(seed)) as world:
        make_scenario(world).play()
        if violations := world.oracle.violations:
            pytest.fail("\n".join([f"seed {seed} violates {violations[0]}", *world.oracle.trace]), pytrace=False)
