"""Test the part of the `shared` benchmark that needs no database."""

import asyncio

import opkit
from benchmarks.rows.shared import throughput


def test_objects_run_from_a_shared_queue() -> None:
    assert asyncio.run(asyncio.wait_for(throughput(opkit.shared_queue.memory(), 3, 0), 60)) > 0
