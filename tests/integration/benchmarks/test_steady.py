"""Test the parts of the benchmarks of converged objects that need no real server."""

import asyncio
import sys
from pathlib import Path
from typing import Any

import pytest

from benchmarks import process
from benchmarks.converging import NEEDS_SERVER, check, contains, converge, settled
from benchmarks.measures import Row
from benchmarks.operators import made
from benchmarks.options import Options
from benchmarks.process import PeerFailed, running
from benchmarks.rows import ROWS
from benchmarks.rows.steady_scale import add_growth
from benchmarks.server import serving
from benchmarks.usage import requests_in


@pytest.fixture(autouse=True)
def _embedded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)


@pytest.mark.parametrize("name", ["steady", "steady-scale"])
def test_benchmark_without_a_real_server_says_what_it_needs(name: str) -> None:
    row = asyncio.run(ROWS[name](Options()))
    assert (row.measures, row.notes) == ([], [NEEDS_SERVER])


@pytest.mark.parametrize(
    ("metric", "resource", "subresource", "verb", "counts"),
    [
        pytest.param("request_total", "services", "", "APPLY", (2000, 2000), id="child-write"),
        pytest.param("request_total", "services", "", "LIST", (2000, 0), id="child-read"),
        pytest.param("request_total", "deployments", "status", "PATCH", (2000, 0), id="child-status"),
        pytest.param("request_total", "widgets", "", "PATCH", (2000, 0), id="primary"),
        pytest.param("longrunning_requests", "services", "", "WATCH", (2000, 0), id="open-watch"),
        pytest.param("request_total", "leases", "", "PUT", (0, 0), id="server-itself"),
        pytest.param("request_duration_seconds_count", "services", "", "APPLY", (0, 0), id="other-metric"),
    ],
)
def test_requests_are_counted_from_metrics(
    metric: str, resource: str, subresource: str, verb: str, counts: tuple[int, int]
) -> None:
    sample = f'apiserver_{metric}{{resource="{resource}",subresource="{subresource}",verb="{verb}"}} 1e+03\n'
    assert requests_in(f"# HELP apiserver_{metric}\n{sample}{sample}") == counts


@pytest.mark.parametrize(
    ("found", "matches"),
    [
        pytest.param({"ports": [{"port": 80, "protocol": "TCP"}], "type": "ClusterIP"}, True, id="defaults"),
        pytest.param({"ports": [{"port": 81}]}, False, id="other-value"),
        pytest.param({"ports": [{"port": 80}, {"port": 81}]}, False, id="additional-item"),
        pytest.param({}, False, id="missing"),
    ],
)
def test_child_may_differ_only_by_additional_keys(found: Any, matches: bool) -> None:
    assert contains(found, {"ports": [{"port": 80}]}) is matches


def test_duplicate_runs_after_the_last_object_are_included(tmp_path: Path) -> None:
    program = "import signal; print('seen a 1\\nseen a 2\\nseen b 3\\nseen a 4', flush=True); signal.pause()"

    async def main() -> list[float]:
        async with running("opkit", tmp_path, "", command=(sys.executable, "-c", program)) as peer:
            return await settled(peer, 2)

    assert asyncio.run(main()) == [1, 2, 3, 4]


def test_check_rejects_a_missing_child_and_an_old_status(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(process, "_SETTLE", 0.5)

    async def main() -> None:
        async with serving() as server:
            await converge("opkit", await made("opkit", tmp_path, "steady"), server, 1)
            await check("opkit", server)
            await server.delete("services", "w0")
            with pytest.raises(PeerFailed, match="w0 without the right Service"):
                await check("opkit", server)
            await server.respecify(1)
            with pytest.raises(PeerFailed, match="status of w0"):
                await check("opkit", server)

    asyncio.run(main())


def test_marginal_cost_shows_growth_that_the_fixed_cost_hides() -> None:
    row = Row("steady-scale", "")
    add_growth(row, "wall", (1, 11, 111), (100, 110, 310))
    growth = {one.quantity: one.values[0] for one in row.measures}
    assert growth["wall per object, growth"] == pytest.approx(310 / 111 / 10)
    assert growth["marginal wall, growth"] == 2
