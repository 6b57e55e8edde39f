"""Check invariants 1 to 4 of docs/maintainers/specification.md in random scenarios, in virtual time."""

import contextlib
import logging

import pytest

from tests.support.sizes import seeds
from tests.unit.runtime.invariants.scenario import Scenario
from tests.unit.runtime.invariants.world import World

SEEDS = seeds(80)


@pytest.mark.rule("1.2", "1.17", "5.11", "7.28", "13.15", "13.21", "13.34")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full(keep=2)
def test_no_scenario_breaks_an_invariant(seed, caplog):
    caplog.set_level(logging.CRITICAL, "opkit")  # the trace says more, and failed runs are expected
    with contextlib.closing(World(seed)) as world:
        Scenario(world).play()
        if violations := world.oracle.violations:
            pytest.fail("\n".join([f"seed {seed} violates {violations[0]}", *world.oracle.trace]), pytrace=False)
