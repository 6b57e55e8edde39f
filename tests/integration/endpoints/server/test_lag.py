"""Test the measurement of event loop lag."""

import asyncio

import pytest

from opkit._endpoints.server.lag import LagMeter
from tests.support.internals import VirtualLoop


def test_lag_meter_runs_until_its_last_user_exits_and_peaks_decay():
    loop, stats, lags = VirtualLoop(), LagMeter(), []

    async def main():
        async with stats.running():
            async with stats.running():
                pass
            assert stats.running.is_running
            await asyncio.sleep(0)
            lags.append(stats.lag())
            stats._worst = 2.0
            lags.append(stats.lag())
            await asyncio.sleep(10.5)
            lags.append(stats.lag())
        assert not stats.running.is_running

    task = loop.create_task(main())
    loop.run_until(20)
    task.result()
    loop.close()
    assert lags == [0.0, 2.0, pytest.approx(2 * 0.9**10)]
