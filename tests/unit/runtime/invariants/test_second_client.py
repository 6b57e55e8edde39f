"""Check invariant 7 of docs/maintainers/specification.md in random scenarios with a second client, in virtual time."""

import contextlib
import logging

import pytest

from tests.support.sizes import seeds
from tests.unit.runtime.invariants.second_client_scenario import SecondClientScenario, SecondClientWorld

SEEDS = seeds(48)


@pytest.mark.rule("7.3", "7.28", "7.34", "8.9", "18.5", "18.8")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full(keep=3)
def test_no_write_undoes_another_clients_change(seed, caplog):
    caplog.set_level(logging.CRITICAL, "opkit")  # the trace says more, and failed runs are expected
    with contextlib.closing(SecondClientWorld(seed)) as world:
        SecondClientScenario(world).play()
        if violations := world.oracle.violations:
            pytest.fail("\n".join([f"seed {seed} violates {violations[0]}", *world.oracle.trace]), pytrace=False)
