"""Test the benchmark of operators that do real work."""

import asyncio
import sys
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Any

import pytest

from benchmarks import operators
from benchmarks.operators import NotBuilt, made, reason
from benchmarks.options import Options
from benchmarks.process import PeerFailed, running
from benchmarks.rows import ROWS
from benchmarks.rows.work import finished
from benchmarks.server import serving


def widget(name: str, generation: int | None) -> dict[str, Any]:
    """Return a widget whose status reports this observed generation."""
    status = {} if generation is None else {"status": {"observedGeneration": generation}}
    return {"metadata": {"name": name}, **status}


async def shown(*bodies: dict[str, Any]) -> AsyncGenerator[dict[str, Any]]:
    for body in bodies:
        yield body


def test_object_is_finished_once_its_status_has_the_current_generation() -> None:
    rest = shown(widget("b", None), widget("a", 2), widget("a", 2), widget("b", 1), widget("b", 2), widget("c", 2))
    assert asyncio.run(finished(rest, 2, generation=2)) > 0
    with pytest.raises(RuntimeError, match="ended"):
        asyncio.run(finished(shown(widget("a", 2), widget("a", 2), widget("b", 1)), 2, generation=2))


def test_peer_without_its_build_tool_is_skipped(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(NotBuilt, match="there is no go"):
        asyncio.run(made("controller-runtime", tmp_path))


@pytest.mark.parametrize(
    ("output", "line"),
    [
        pytest.param("go: downloading x\nerror: no such package\nexit\n", "error: no such package"),
        pytest.param("# widgets\n./main.go:5:2: undefined: x\n\n", "./main.go:5:2: undefined: x"),
        pytest.param("\n", "it does not say why"),
    ],
)
def test_failed_build_is_summarized_in_one_line(output: str, line: str) -> None:
    assert reason(output) == line


def test_peer_that_exits_early_raises(tmp_path: Path) -> None:

    async def main() -> None:
        command = (sys.executable, "-c", "raise SystemExit(3)")
        async with running("opkit", tmp_path, "", command=command) as process:
            await process.until(asyncio.Event().wait())

    with pytest.raises(PeerFailed, match="ended with 3"):
        asyncio.run(main())


def test_python_operators_complete_both_phases(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    monkeypatch.setattr("benchmarks.rows.work._KOPF_REST", 0)

    async def main() -> Any:
        async with serving() as server:
            return await ROWS["work"](Options(server=server, objects=2, rounds=1, peers=("kopf",)))

    row = asyncio.run(main())
    quantities = ["start, wall", "start, cpu", "changes, wall", "changes, cpu", "memory"]
    assert [(one.peer, one.quantity) for one in row.measures] == [
        (peer, quantity) for peer in operators.OPERATORS[:2] for quantity in quantities
    ]


def test_both_commands_complete_the_hosted_operators_work(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    monkeypatch.setattr("benchmarks.process._SETTLE", 0.1)

    async def main() -> Any:
        async with serving() as server:
            return await ROWS["hosted"](Options(server=server, objects=2, rounds=1))

    row = asyncio.run(main())
    assert [goal for goal, *_ in row.verdicts()] == list(row.goals)
    assert row.ratio("memory", "kopf") is not None
