"""Test the reflector's list, watch and reconnect logic against a scripted cluster in virtual time."""

import asyncio
import dataclasses
import itertools
import logging
import random

import pytest

from opkit import Resource
from opkit._core.api.protocol import Mark, WatchScope
from opkit._core.timing.backoff import backoff
from opkit._core.timing.clock import LoopClock
from opkit._runtime.cache.reflector import Reflector
from opkit.errors import ApiError
from opkit.settings import WatchSettings

SCOPE = WatchScope(Resource("example.com", "v1", "webapps", kind="WebApp"))


@dataclasses.dataclass
class Lasts:
    """Keep the connection open for this many seconds."""

    seconds: float


def listing(version="100", *names):
    """Return the steps of a complete initial list."""
    items = [("LISTED", {"metadata": {"name": name, "uid": name, "resourceVersion": "7"}}) for name in names]
    return [Mark.BEGIN_LIST, items, Mark.END_LIST, [("BOOKMARK", {"metadata": {"resourceVersion": version}})]]


def happening(type_, version):
    return [(type_, {"metadata": {"name": "a", "uid": "a", "resourceVersion": version}})]


class ScriptedCluster:
    """Play one script of batches, delays and errors per connection. The last script repeats."""

    def __init__(self, loop, *parts):
        self.loop = loop
        self.parts = list(parts)
        self.connections = []  # (when, since)
        self.cached = []

    async def watch(self, scope, *, since=None, cached=False, inactivity_timeout=None):
        self.connections.append((round(self.loop.time(), 3), since))
        self.cached.append(cached)
        part = self.parts.pop(0) if len(self.parts) > 1 else self.parts[0]
        for step in part:
            if isinstance(step, BaseException):
                raise step
            if isinstance(step, Lasts):
                await asyncio.sleep(step.seconds)
            else:
                yield step

    def times(self):
        return [at for at, _ in self.connections]

    def versions(self):
        return [since for _, since in self.connections]


FOR_EVER = Lasts(1e9)
REFUSED = ApiError.of(0, message="connection refused")


@pytest.fixture
def play(loop):
    """Return a function that runs a reflector against a script and returns the cluster."""

    def run(*parts, until=10_000.0, seed=1, sink=None, settings=None):
        cluster = ScriptedCluster(loop, *parts)
        cluster.taken = []

        async def main():
            cluster.stream = Reflector(
                SCOPE,
                cluster=cluster,
                clock=LoopClock(),
                random=random.Random(seed),
                settings=settings or WatchSettings(),
                sink=sink or cluster.taken.append,
            )
            await cluster.stream.run()

        cluster.task = loop.create_task(main())
        loop.run_until(until)
        return cluster

    return run


@pytest.mark.rule("1.1")
def test_watch_resumes_from_the_resource_version_of_the_list(play):
    cluster = play([*listing("900", "a"), Lasts(60)], [FOR_EVER])
    assert cluster.connections == [(0, None), (60, "900")]


@pytest.mark.rule("1.2")
@pytest.mark.parametrize(
    ("parts", "cached"),
    [
        pytest.param([[*listing("9", "a"), ApiError.of(410)], [FOR_EVER]], [True, False], id="relist"),
        pytest.param([[ApiError.of(410)], [FOR_EVER]], [True, False], id="refused"),
        pytest.param([[ApiError.of(500)], [ApiError.of(500)], [FOR_EVER]], [True, False, False], id="failed"),
        pytest.param([[Mark.BEGIN_LIST, happening("LISTED", "1"), REFUSED], [FOR_EVER]], [True, False], id="cut"),
        pytest.param([[*listing("9", "a")[:3], Lasts(60)], [FOR_EVER]], [True, False], id="no-version"),
    ],
)
def test_only_the_first_list_may_be_served_from_the_watch_cache(play, parts, cached):
    """Objects missing from a later, stale list would count as deleted."""
    assert play(*parts, settings=WatchSettings(cached_first_list=True)).cached == cached


@pytest.mark.rule("1.2")
def test_first_list_is_a_consistent_read_by_default(play):
    assert play([*listing("9", "a"), FOR_EVER]).cached == [False]


@pytest.mark.rule("1.1")
def test_watch_resumes_from_the_last_event_not_the_highest_version(play):
    cluster = play(
        [*listing("900", "a"), happening("MODIFIED", "905"), happening("BOOKMARK", "17"), Lasts(60)], [FOR_EVER]
    )
    assert cluster.versions() == [None, "17"]


@pytest.mark.parametrize("raw", ["nonsense", None, {}, {"metadata": None}, {"metadata": {}}], ids=str)
def test_event_without_a_version_keeps_the_known_version(play, raw):
    cluster = play([*listing("900", "a"), [("MODIFIED", raw)], Lasts(60)], [FOR_EVER])
    assert cluster.connections == [(0, None), (60, "900")] and [("MODIFIED", raw)] in cluster.taken


def test_expired_resource_version_causes_an_immediate_relist(play):
    cluster = play([*listing("1"), Lasts(60), ApiError.of(410)], [*listing("2"), FOR_EVER])
    assert cluster.connections == [(0, None), (60, None)]


def test_repeatedly_expired_versions_relist_with_backoff(play):
    cluster = play([*listing("1"), ApiError.of(410)], until=300)
    assert 8 <= len(cluster.connections) <= 25
    assert set(cluster.versions()) == {None}


@pytest.mark.parametrize("status", [0, 401, 403, 404, 429, 500, 504])
def test_any_api_error_is_retried(play, status):
    cluster = play([*listing("5"), Lasts(100), ApiError.of(status)], [FOR_EVER], until=200)
    assert cluster.versions() == [None, "5"] and 100.4 < cluster.times()[1] <= 102
    assert not cluster.task.done()


def test_unexpected_exception_is_logged_and_retried(play, caplog):
    cluster = play([*listing("5"), ZeroDivisionError("oh")], [FOR_EVER])
    assert cluster.times() == pytest.approx([0, 0.75], abs=0.26) and "ZeroDivisionError" in caplog.text


@pytest.mark.rule("1.12")
def test_failing_sink_does_not_stop_the_reflector(play, caplog):
    calls = []

    def broken(batch):
        calls.append(batch)
        if len(calls) == 2:
            raise KeyError("bug")

    cluster = play([*listing("5", "a"), FOR_EVER], sink=broken)
    assert len(cluster.connections) == 2 and not cluster.task.done()


def test_repeated_failures_cause_a_relist(play):
    cluster = play([*listing("5"), Lasts(100)], [REFUSED], [REFUSED], [*listing("9"), FOR_EVER])
    assert cluster.versions() == [None, "5", "5", None]


def test_a_throttled_watch_resumes_without_a_list(play):
    busy = [ApiError.of(429, retry_after=2)]
    cluster = play([*listing("5"), Lasts(100)], *[busy] * 5, [REFUSED], busy, [REFUSED], [*listing("9"), FOR_EVER])
    assert cluster.versions() == [None, *["5"] * 8, None]


def test_backoff_grows_to_its_cap_and_retries_forever(play):
    cluster = play([REFUSED], until=3600)
    gaps = [later - earlier for earlier, later in itertools.pairwise(cluster.times())]
    assert all(0.5 <= gap <= 32 for gap in gaps) and len(gaps) > 100
    assert all(16 <= gap <= 32 for gap in gaps[6:])
    assert gaps[0] <= 1 and 2 <= gaps[2] <= 4
    assert len(set(gaps[6:])) > 50


def test_the_backoff_does_not_overflow():
    assert backoff(10_000, 1.0, 1.0) == 32 and backoff(0, 1.0, 0.0) == 0.5


def test_jitter_spreads_reconnects_of_reflectors_that_fail_together(play):
    assert play([REFUSED], until=100, seed=1).times() != play([REFUSED], until=100, seed=2).times()


def test_a_healthy_period_resets_the_backoff(play):
    healthy = [*listing("5"), Lasts(31), REFUSED]
    cluster = play([REFUSED], [REFUSED], [REFUSED], [REFUSED], [REFUSED], healthy, [FOR_EVER])
    assert cluster.times()[-1] - cluster.times()[-2] <= 31 + 1


def test_short_lived_connection_does_not_reset_the_backoff(play):
    cluster = play([*listing("5"), REFUSED], until=600)
    gaps = [later - earlier for earlier, later in itertools.pairwise(cluster.times())]
    assert all(gap >= 16 for gap in gaps[7:])


def test_retry_after_is_respected(play):
    cluster = play([ApiError.of(429, retry_after=77)], [*listing(), FOR_EVER])
    assert cluster.times()[1] >= 77


def test_short_empty_watches_cause_backoff_and_a_relist(play):
    """Some servers signal an expired version this way."""
    cluster = play([*listing("5"), Lasts(60)], [], [], [], [*listing("9"), FOR_EVER])
    assert cluster.versions() == [None, "5", "5", "5", None]
    assert cluster.times()[-1] >= 60.5


@pytest.mark.parametrize("part", [[happening("MODIFIED", "5"), []], [Lasts(1.0)]], ids=["shows", "lasts"])
def test_watches_that_are_only_short_or_only_empty_resume_normally(play, part):
    cluster = play([*listing("5"), Lasts(60)], part, part, part, part, [FOR_EVER])
    assert cluster.versions() == [None, *["5"] * 5]


def test_endless_short_empty_watches_do_not_busy_loop(play):
    cluster = play([*listing("5")], until=60)
    assert 5 <= len(cluster.connections) < 60


def test_watch_timeout_reconnects_without_a_relist(play):
    cluster = play([*listing("5"), Lasts(300)], [Lasts(300)], until=2999)
    assert cluster.versions() == [None] + ["5"] * 9
    assert cluster.times() == [300 * number for number in range(10)]


def test_first_list_is_retried_until_it_succeeds(play):
    cluster = play([REFUSED], [ApiError.of(500)], [Mark.BEGIN_LIST, ApiError.of(503)], [*listing("5"), FOR_EVER])
    assert cluster.versions() == [None] * 4
    assert cluster.stream.statistics().listed
    assert cluster.taken.count(Mark.END_LIST) == 1


def test_interrupted_list_starts_over(play):
    cluster = play(
        [*listing("5"), ApiError.of(410)],
        [Mark.BEGIN_LIST, listing("6", "a")[1], REFUSED],
        [*listing("6", "a"), FOR_EVER],
    )
    assert cluster.versions() == [None, None, None]


def test_interrupted_list_during_a_resumed_watch_starts_over(play):
    cluster = play([*listing("5"), Lasts(60)], [*listing("6", "a")[:2], REFUSED], [FOR_EVER])
    assert cluster.versions() == [None, "5", None]


def test_list_that_gets_no_response_does_not_end_the_silence(play):
    cluster = play([*listing("5"), Lasts(60), ApiError.of(410)], [Mark.BEGIN_LIST, REFUSED], until=600)
    assert len(cluster.connections) > 5
    assert cluster.stream.statistics().last_sign == 0


def test_list_counts_only_when_complete(play):
    cluster = play([*listing("5", "a")[:2], FOR_EVER], until=10)
    statistics = cluster.stream.statistics()
    assert not statistics.listed and statistics.last_sign == 0
    assert play([FOR_EVER], until=20).stream.statistics().last_sign == 10


@pytest.mark.rule("1.1")
def test_watch_does_not_resume_from_the_version_of_a_list_item(play):
    """Lists are sorted by name, so the last item can be much older than the list."""
    cluster = play([*listing("900", "a")[:3], REFUSED], [*listing("901"), FOR_EVER])
    assert cluster.versions() == [None, None]


@pytest.mark.parametrize("status, advice", [(401, "credentials"), (403, "permission"), (404, "CustomResource")])
def test_persistent_error_is_logged_once_with_advice(play, caplog, status, advice):
    with caplog.at_level(logging.INFO, "opkit.watches"):
        cluster = play([ApiError.of(status)], until=3600)
    assert len(cluster.connections) > 50
    assert [record.levelname for record in caplog.records] == ["WARNING"] and advice in caplog.text


def test_different_error_is_logged_again(play, caplog):
    with caplog.at_level(logging.INFO, "opkit.watches"):
        play([ApiError.of(403)], [ApiError.of(403)], [ApiError.of(404)], until=600)
    assert len(caplog.records) == 2


def test_recovery_is_logged(play, caplog):
    lives = [*listing("5"), happening("MODIFIED", "6"), happening("MODIFIED", "7")]
    with caplog.at_level(logging.INFO, "opkit.watches"):
        play([ApiError.of(403)], [*lives, ApiError.of(403)], [*lives, FOR_EVER])
    assert ["has recovered" in message.split(": ")[0] for message in caplog.messages] == [False, True] * 2


def test_successful_list_alone_is_not_logged_as_recovery(play, caplog):
    with caplog.at_level(logging.INFO, "opkit.watches"):
        play([ApiError.of(403)], [*listing("5", "a"), FOR_EVER])
    assert [record.levelname for record in caplog.records] == ["WARNING"]


def test_single_interruption_is_not_logged(play, caplog):
    with caplog.at_level(logging.INFO, "opkit.watches"):
        play([*listing("5"), Lasts(100), REFUSED], [FOR_EVER])
    assert not caplog.records


@pytest.mark.parametrize(
    "troubles, warnings",
    [
        pytest.param([REFUSED], 0, id="once"),
        pytest.param([REFUSED] * 2, 1, id="twice"),
        pytest.param([REFUSED] * 5, 1, id="often"),
        pytest.param([ApiError.of(403)], 1, id="not-without-somebody"),
    ],
)
def test_repeated_or_persistent_errors_are_logged_after_a_healthy_watch(play, caplog, troubles, warnings):
    with caplog.at_level(logging.INFO, "opkit.watches"):
        play([*listing("5"), Lasts(100), troubles[0]], *[[trouble] for trouble in troubles[1:]], [FOR_EVER])
    assert [record.levelname for record in caplog.records] == ["WARNING"] * warnings


def test_failure_of_the_first_connection_is_logged_immediately(play, caplog):
    with caplog.at_level(logging.INFO, "opkit.watches"):
        play([REFUSED], [FOR_EVER])
    assert ": 0 Unreachable: connection refused. Retrying." in caplog.text


def test_events_bookmarks_and_empty_batches_count_as_activity(play):
    cluster = play([*listing("5"), Lasts(10), [], Lasts(10), happening("BOOKMARK", "6"), FOR_EVER], until=100)
    assert cluster.stream.statistics().last_sign == 20


def test_statistics_count_lists_and_watches(play):
    statistics = play([*listing("5"), Lasts(60)], [Lasts(60)], [FOR_EVER], until=500).stream.statistics()
    assert (statistics.lists, statistics.watches, statistics.failures) == (1, 2, 0)


def test_statistics_report_whether_the_reflector_is_backing_off(play):
    cluster = play([*listing("5"), Lasts(60), REFUSED], [FOR_EVER], until=59)
    assert not cluster.stream.statistics().pausing
    cluster.loop.run_until(60.1)
    assert cluster.stream.statistics().pausing and cluster.stream.statistics().failures == 1
    cluster.loop.run_until(70)
    assert not cluster.stream.statistics().pausing


@pytest.mark.parametrize(
    "part",
    [
        pytest.param([], id="nothing"),
        pytest.param(happening("BOOKMARK", "6"), id="a-bookmark"),
        pytest.param(happening("MODIFIED", "6"), id="an-event"),
        pytest.param(ApiError.of(410), id="too-old"),
        pytest.param(ApiError.of(502, message="is not JSON"), id="garbage"),
        pytest.param(ApiError.of(500), id="an-error-event"),
    ],
)
@pytest.mark.parametrize("lists", [False, True])
def test_watch_that_ends_immediately_reconnects_with_growing_backoff(play, part, lists):
    steps = [part] if isinstance(part, (list, BaseException)) and part else []
    cluster = play([*listing("5"), Lasts(60)], [*(listing("6") if lists else []), *steps], until=600)
    early = [since for at, since in cluster.connections[1:] if at <= 63]
    assert sum(2 if since is None else 1 for since in early) <= 10
    gaps = [later - earlier for earlier, later in itertools.pairwise(cluster.times()[1:])]
    assert max(gaps[:3]) < 5 and all(gap >= 16 for gap in gaps[9:])


def test_healthy_watch_reconnects_immediately_after_earlier_failures(play):
    cluster = play([*listing("5"), Lasts(60)], *[[]] * 6, [*listing("6"), Lasts(60)], [Lasts(60)], [FOR_EVER])
    assert cluster.times()[-1] - cluster.times()[-2] == 60 and cluster.stream.statistics().failures == 0


def test_too_large_resource_version_causes_a_relist(play):
    """After a restore from backup, the server might never reach that version."""
    too_large = ApiError.of(504, "Timeout", "Too large resource version: 5000, current: 100")
    cluster = play([*listing("5000"), Lasts(60)], [too_large], [*listing("100"), FOR_EVER])
    assert cluster.versions() == [None, "5000", None]


@pytest.mark.parametrize(("then", "is_denied"), [([ApiError.of(403)], True), ([(), FOR_EVER], False)])
def test_an_accepted_watch_ends_a_denial_without_any_event(play, then, is_denied):
    assert play([*listing("5"), ApiError.of(403)], then, until=100).stream.statistics().is_denied is is_denied
