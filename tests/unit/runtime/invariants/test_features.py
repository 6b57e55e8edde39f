"""Check `external`, `Throttled`, `protect=True` and `cross_namespace=True` in random scenarios, in virtual time."""

import contextlib
import logging

import pytest

from tests.support.sizes import seeds
from tests.unit.runtime.invariants.feature_scenario import FeatureScenario, FeatureWorld

SEEDS = seeds(60)


@pytest.mark.rule("7.30", "13.24", "13.25", "13.27", "13.29", "13.30")
@pytest.mark.rule("24.2", "24.3", "24.4")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full(keep=2)
def test_no_scenario_loses_or_leaks_a_resource(seed, caplog):
    caplog.set_level(logging.CRITICAL, "opkit")  # the trace says more, and failed runs are expected
    with contextlib.closing(FeatureWorld(seed)) as world:
        FeatureScenario(world).play()
        if violations := world.oracle.violations:
            pytest.fail("\n".join([f"seed {seed} violates {violations[0]}", *world.oracle.trace]), pytrace=False)


def test_throttling_that_begins_while_a_finalizers_external_id_is_checked_delays_it(caplog):
    test_no_scenario_loses_or_leaks_a_resource(195, caplog)
