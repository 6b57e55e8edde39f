"""Run the randomized tests with many seeds. The unit tier runs only the first few."""

import pytest

from tests.integration import test_database_sample as database
from tests.support.sizes import exhaustive
from tests.unit.leaderelection import test_randomized as leases
from tests.unit.leaderelection.operators import test_cold as partial_cache
from tests.unit.leaderelection.operators import test_randomized as election
from tests.unit.runtime.invariants import test_features as features
from tests.unit.runtime.invariants import test_invariants as invariants
from tests.unit.runtime.invariants import test_restores as restores
from tests.unit.runtime.invariants import test_second_client as second_client
from tests.unit.runtime.invariants import test_two_teams as two_teams
from tests.unit.sharedqueue import test_randomized as shared_queue
from tests.unit.testing import test_invariants as runtime
from tests.unit.testing import test_random_faults as one_replica

# The share of the invariants' further seeds that fits into `.ci/run full`.
SHARE_IN_FULL_RUN = 0.25


def invariant_seeds(total, *, in_unit_tier):
    """Return `total` seeds. `.ci/run full` continues after those that its unit tier has already run."""
    further = max(1, round((total - in_unit_tier) * SHARE_IN_FULL_RUN))
    return exhaustive(range(total), keep=slice(in_unit_tier, in_unit_tier + further))


@pytest.mark.exhaustive
@pytest.mark.opkit_interleavings(200)
def test_single_leader(replicas):
    election.test_no_overlap_and_no_missed_change(replicas)


@pytest.mark.exhaustive
@pytest.mark.opkit_interleavings(100)
def test_sharded_replicas(replicas):
    election.test_no_overlap_with_sharding(replicas)


@pytest.mark.exhaustive
@pytest.mark.opkit_interleavings(60)
def test_sharded_replicas_with_partial_caches(replicas):
    partial_cache.test_no_overlap_and_no_missed_change(replicas)


@pytest.mark.exhaustive
@pytest.mark.opkit_interleavings(30)
def test_one_replica(replicas):
    one_replica.test_one_replica_survives_random_faults(replicas)


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(150))
def test_single_lease(seed):
    leases.test_single(seed)


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(20))
def test_shard_leases(seed):
    leases.test_ring(seed)


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("fault", database.FAULTS)
def test_database_sample(fault, seed, monkeypatch):
    database.test_no_failed_request_loses_or_duplicates_anything(fault, seed, monkeypatch)


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(24))
def test_shared_queue(seed):
    shared_queue.test_nothing_is_lost_or_run_twice_at_once(seed)


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(200))
def test_runtime_guarantees(seed):
    runtime.test_invariants_hold(seed)


@pytest.mark.parametrize("seed", invariant_seeds(120, in_unit_tier=len(invariants.SEEDS)))
def test_invariants(seed, caplog):
    invariants.test_no_scenario_breaks_an_invariant(seed, caplog)


@pytest.mark.parametrize("seed", invariant_seeds(80, in_unit_tier=len(features.SEEDS)))
def test_features(seed, caplog):
    features.test_no_scenario_loses_or_leaks_a_resource(seed, caplog)


@pytest.mark.parametrize("seed", invariant_seeds(150, in_unit_tier=len(restores.SEEDS)))
def test_restores_and_clones(seed, caplog):
    restores.test_ownership_survives_restores_and_reinstallations(seed, caplog)


@pytest.mark.parametrize("seed", invariant_seeds(160, in_unit_tier=len(restores.SEEDS)))
def test_restored_buckets(seed, caplog):
    restores.test_only_its_owner_deletes_a_bucket_despite_lost_records_and_failed_lists(seed, caplog)


@pytest.mark.parametrize("seed", invariant_seeds(240, in_unit_tier=len(second_client.SEEDS)))
def test_second_client(seed, caplog):
    second_client.test_no_write_undoes_another_clients_change(seed, caplog)


@pytest.mark.parametrize("seed", invariant_seeds(150, in_unit_tier=len(two_teams.SEEDS)))
def test_two_teams(event_injector, seed, caplog):
    two_teams.test_a_neighbor_changes_nothing_for_a_team(event_injector, seed, caplog)
