"""Test the benchmark options."""

from pathlib import Path

import pytest

from benchmarks.options import Options


@pytest.mark.parametrize(
    ("options", "given", "size"),
    [
        pytest.param(Options(), None, 10, id="quick"),
        pytest.param(Options(full=True), None, 1000, id="full"),
        pytest.param(Options(full=True), 7, 7, id="given"),
    ],
)
def test_explicit_size_overrides_the_quick_and_full_sizes(options: Options, given: int | None, size: int) -> None:
    assert options.size(10, 1000, given) == size


def test_opkit_is_always_measured() -> None:
    assert Options(peers=("kopf on.event",)).chosen("kopf raw stream", "kopf on.event") == ("opkit", "kopf on.event")


@pytest.mark.parametrize(
    ("options", "peer", "profile"),
    [
        pytest.param(Options(), "opkit", None, id="not-wanted"),
        pytest.param(Options(profile=Path("out")), "kopf on.event", None, id="peers-never"),
        pytest.param(Options(profile=Path("out")), "opkit", Path("out/start.pstats"), id="opkit"),
    ],
)
def test_only_opkit_is_profiled(options: Options, peer: str, profile: Path | None) -> None:
    """Profiling slows a process down."""
    assert options.profile_of("start", peer) == profile
