"""Check invariant 6 of docs/maintainers/specification.md in random restores and reinstallations, in virtual time."""

import contextlib
import logging

import pytest

from tests.support.sizes import seeds
from tests.unit.runtime.invariants.restore_bucket_scenario import BucketScenario, BucketWorld
from tests.unit.runtime.invariants.restore_scenario import RestoreScenario
from tests.unit.runtime.invariants.restore_world import RestoreWorld

SEEDS = seeds(80)


def fail_on_violation(oracle, seed):
    if oracle.violations:
        pytest.fail("\n".join([f"seed {seed} violates {oracle.violations[0]}", *oracle.trace]), pytrace=False)


@pytest.mark.rule("7.30", "7.32", "7.39", "13.15", "13.27", "24.9", "24.10", "24.11")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full(keep=2)
def test_ownership_survives_restores_and_reinstallations(seed, caplog):
    caplog.set_level(logging.CRITICAL, "opkit")  # the trace says more, and failed runs are expected
    with contextlib.closing(RestoreWorld(seed)) as world:
        RestoreScenario(world).play()
        fail_on_violation(world.oracle, seed)


@pytest.mark.rule("24.9", "24.10", "24.11")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full(keep=2)
def test_only_its_owner_deletes_a_bucket_despite_lost_records_and_failed_lists(seed, caplog):
    caplog.set_level(logging.CRITICAL, "opkit")
    with contextlib.closing(BucketWorld(seed)) as world:
        BucketScenario(world).play()
        fail_on_violation(world.oracle, seed)
