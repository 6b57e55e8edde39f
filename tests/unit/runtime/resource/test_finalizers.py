"""Test attaching, running and removing finalizers, including races and failures."""

import asyncio

import pytest

import opkit
from opkit import Retry, Settings
from opkit._runtime.resource.finalizers import FinalizerResults

WEBAPPS = ("example.com", "v1", "webapps")

OURS = "example.com/cleanup"
STEADY = Settings(retry=Retry(jitter=0))


async def cleanup():
    """Succeed without doing anything."""


def finalizers_of(op, web):
    return op.get(web)["metadata"].get("finalizers", [])


def test_finalizer_is_attached_before_the_reconcile_handler_runs(webapps):
    seen = []

    async def reconcile(meta):
        seen.append((list(meta["finalizers"]), meta["resourceVersion"]))

    op = webapps(reconcile, finalizers=[cleanup])
    web = op.add("webapps", "shop")
    op.settle()
    assert seen == [([OURS], op.get(web)["metadata"]["resourceVersion"])]


def test_missing_finalizers_are_appended_in_one_guarded_json_patch(webapps):

    async def second():
        pass

    op = webapps(finalizers=[cleanup, second])
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    (write,) = op.writes()
    assert write.verb == "patch" and isinstance(write.body, list)
    assert write.body[0]["op"] == "test" and write.body[0]["path"] == "/metadata/resourceVersion"
    assert finalizers_of(op, web) == ["other.io/keep", OURS, "example.com/second"]


def test_present_finalizer_causes_no_write(webapps):
    op = webapps(finalizers=[cleanup])
    op.add("webapps", "shop", finalizers=[OURS])
    op.settle()
    op.restart()
    op.settle()
    assert not op.writes()


@pytest.mark.rule("7.13")
def test_delete_handler_alone_adds_no_finalizer(webapps):

    async def gone():
        pass

    op = webapps(delete=gone)
    web = op.add("webapps", "shop")
    op.settle()
    assert finalizers_of(op, web) == [] and not op.writes()


def test_conditional_finalizer_is_attached_only_to_matching_objects(webapps, registry):
    opkit.finalizer(
        "example.com",
        "v1",
        "webapps",
        name="example.com/dns",
        registry=registry,
        when=lambda body: body.labels.get("dns") == "yes",
    )(cleanup)
    op = webapps()
    yes, no = op.add("webapps", "yes", labels={"dns": "yes"}), op.add("webapps", "no")
    op.settle()
    assert (finalizers_of(op, yes), finalizers_of(op, no)) == (["example.com/dns"], [])


@pytest.mark.parametrize("status", [409, 422])
def test_attach_is_retried_on_the_fresh_object_after_a_conflict(webapps, status):
    op = webapps(finalizers=[cleanup])
    op.fail("patch", "webapps").once(status=status)
    web = op.add("webapps", "shop")
    op.drain()
    assert finalizers_of(op, web) == [OURS] and [call.at for call in op.calls("nothing")] == [0]
    op.settle()
    assert len(op.calls("nothing")) == 1


def test_attach_preserves_a_concurrently_added_finalizer(webapps):
    op = webapps(finalizers=[cleanup])
    op.fail("patch", "webapps").delay(5)
    web = op.add("webapps", "shop")
    op.drain()
    op.modify(web, {"metadata": {"finalizers": ["other.io/new"]}})
    op.settle()
    assert sorted(finalizers_of(op, web)) == [OURS, "other.io/new"]


def test_deletion_during_attach_is_not_a_failure(webapps):
    op = webapps(finalizers=[cleanup])
    op.fail("patch", "webapps").delay(5)
    web = op.add("webapps", "shop")
    op.drain()
    op.delete(web)
    op.settle()
    assert not op.calls() and not op.scheduled()


def test_deletion_after_an_attach_conflict_is_not_a_failure(webapps, caplog):
    op = webapps(finalizers=[cleanup])
    op.fail("patch", "webapps").once(status=409)
    op.fail("get", "webapps").delay(5)
    web = op.add("webapps", "shop")
    op.drain()
    op.delete(web)
    op.advance(5)
    assert [one["why"] for one in op.explain(web) if one["what"] == "dropped"] == [
        "the object was deleted before its finalizer was attached"
    ]
    op.advance(600)
    assert not op.calls() and not op.scheduled()
    assert not [record for record in caplog.records if record.levelname in ("WARNING", "ERROR")]


@pytest.mark.parametrize("refused", ["attaching", "removal"])
def test_conflict_followed_by_a_path_404_is_retried(webapps, refused):
    op = webapps(finalizers=[cleanup], settings=STEADY)
    if refused == "removal":
        web = op.add("webapps", "shop")
        op.settle()
    op.fail("patch", "webapps").once(status=409)
    op.fail("get", "webapps").once(status=404)
    if refused == "removal":
        op.delete(web)
        op.drain()
        assert finalizers_of(op, web) == [OURS] and len(op.scheduled(web)) == 1
        op.settle()
        assert not op.exists(web) and len(op.calls("cleanup")) == 1
    else:
        web = op.add("webapps", "shop")
        op.drain()
        assert not op.calls() and len(op.scheduled(web)) == 1
        op.settle()
        assert [call.at for call in op.calls("nothing")] == [1]


def test_path_404_during_attach_is_retried(webapps):
    """An API server that is starting may not serve the path yet."""
    op = webapps(finalizers=[cleanup], settings=STEADY)
    op.fail("patch", "webapps").once(status=404)
    web = op.add("webapps", "shop")
    op.drain()
    assert not op.calls() and len(op.scheduled(web)) == 1
    op.settle()
    assert finalizers_of(op, web) == [OURS] and [call.at for call in op.calls("nothing")] == [1]


def test_path_404_during_removal_retries_only_the_removal(webapps):
    op = webapps(finalizers=[cleanup], settings=STEADY)
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps").once(status=404)
    op.drain()
    assert finalizers_of(op, web) == [OURS] and len(op.scheduled(web)) == 1
    op.settle()
    assert len(op.calls("cleanup")) == 1 and not op.exists(web)


def test_late_removal_does_not_affect_a_recreated_object(webapps):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=[OURS])
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps").delay(5)
    op.drain()
    op.modify(web, {"metadata": {"finalizers": []}})
    op.drain()
    again = op.add("webapps", "shop", finalizers=[OURS])
    before = op.get(again)["metadata"]["resourceVersion"]
    op.settle()
    assert op.now >= 5 and op.get(again)["metadata"]["resourceVersion"] == before


def test_finalizer_is_never_attached_to_a_terminating_object(webapps):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    op.delete(web)
    op.settle()
    assert finalizers_of(op, web) == ["other.io/keep"]
    before = len(op.writes())
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert len(op.writes()) == before and finalizers_of(op, web) == ["other.io/keep"]
    assert len(op.calls("cleanup")) == 1


def test_deletion_timestamp_set_during_attach_skips_both_handlers(webapps):
    op = webapps(finalizers=[cleanup])
    op.fail("patch", "webapps").delay(5)
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.drain()
    op.delete(web)
    op.settle()
    assert finalizers_of(op, web) == ["other.io/keep"]
    assert not op.calls("nothing") and not op.calls("cleanup")


def test_reconcile_handler_is_not_called_for_a_terminating_object(webapps):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=[OURS])
    op.delete(web)
    op.settle()
    assert [call.handler for call in op.calls()] == ["cleanup"]
    assert not op.exists(web)


def recording(order, *names, fail=()):
    """Return finalizers that append their names to `order`."""
    fails = list(fail)

    def make(name):
        async def run():
            order.append(name)
            if name in fails:
                fails.remove(name)
                raise RuntimeError(name)

        run.__name__ = name
        return run

    return [make(name) for name in names]


def test_finalizers_run_in_declared_order(webapps):
    order = []
    op = webapps(finalizers=recording(order, "one", "two", "three"))
    web = op.add(
        "webapps",
        "shop",
        finalizers=[
            "other.io/a",
            "example.com/three",
            "other.io/b",
            "example.com/one",
            "example.com/two",
        ],
    )
    op.settle()
    op.delete(web)
    op.settle()
    assert order == ["one", "two", "three"]
    assert finalizers_of(op, web) == ["other.io/a", "other.io/b"]
    tested = [{one["path"]: one["value"] for one in write.body if one["op"] == "test"} for write in op.writes()]
    removed = [value for tests in tested for path, value in tests.items() if "finalizers" in path]
    assert removed == ["example.com/one", "example.com/two", "example.com/three"]


@pytest.mark.rule("8.6")
def test_failed_finalizer_blocks_deletion_without_repeating_earlier_ones(webapps):
    order = []
    op = webapps(finalizers=recording(order, "one", "two", fail=["two", "two"]), settings=STEADY)
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.drain()
    assert op.exists(web) and finalizers_of(op, web) == ["example.com/two"]
    op.settle()
    assert order == ["one", "two", "two", "two"] and not op.exists(web)


@pytest.mark.parametrize("error", [RuntimeError("x"), opkit.PermanentError("x")], ids=["error", "permanent"])
def test_failing_finalizer_is_retried_forever(webapps, error):

    async def stubborn():
        raise error.with_traceback(None)

    op = webapps(finalizers=[stubborn], settings=Settings(retry=Retry(maximum=10, jitter=0, attempts=2)))
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.advance(200)
    assert len(op.calls("stubborn")) > 15 and op.exists(web)


def test_failure_with_a_delay_keeps_the_finalizer_and_retries(webapps):
    answers = [opkit.failure("in use", requeue_after=30), None]

    async def patient():
        return answers.pop(0)

    op = webapps(finalizers=[patient])
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.settle()
    assert [call.at for call in op.calls("patient")] == [0, 30] and not op.exists(web)


@pytest.mark.rule("8.6")
def test_spec_change_during_deletion_retries_the_finalizer_immediately(webapps):
    seen = []

    async def forced(spec):
        seen.append(spec.get("force"))
        if not spec.get("force"):
            raise RuntimeError("not forced")

    op = webapps(finalizers=[forced], settings=Settings(retry=Retry(initial=100, jitter=0)))
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.delete(web)
    op.advance(5)
    op.modify(web, {"spec": {"force": True}})
    op.drain()
    assert seen == [None, True] and not op.exists(web)


def test_events_during_a_slow_finalizer_do_not_run_it_again(webapps):
    running = []

    async def slow():
        running.append(1)
        assert len(running) == 1
        await asyncio.sleep(2)
        running.pop()

    op = webapps(finalizers=[slow])
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    for n in range(5):
        op.advance(0.2)
        op.modify(web, {"metadata": {"annotations": {"n": str(n)}}})
    op.settle()
    assert len(op.calls("slow")) == 1 and not op.exists(web)


@pytest.mark.parametrize("status", [409, 422])
def test_conflict_during_removal_retries_only_the_removal(webapps, status):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps").times(3, status=status)
    op.drain()
    assert len(op.calls("cleanup")) == 1 and not op.exists(web)


def test_server_error_during_removal_retries_only_the_removal(webapps):
    op = webapps(finalizers=[cleanup], settings=STEADY)
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps").times(2, status=500)
    op.settle()
    assert len(op.calls("cleanup")) == 1 and finalizers_of(op, web) == ["other.io/keep"]


def test_removal_retries_ignore_the_attempt_limit(webapps):
    op = webapps(finalizers=[cleanup], settings=Settings(retry=Retry(attempts=2, jitter=0)))
    web = op.add("webapps", "shop")
    op.settle()
    op.fail("patch", "webapps").times(5, status=500)
    op.delete(web)
    op.settle()
    assert not op.exists(web) and len(op.calls("cleanup")) == 1


def test_removal_with_a_lost_response_is_not_repeated(webapps):
    op = webapps(finalizers=[cleanup], settings=STEADY)
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps").reply_lost()
    op.settle()
    assert len(op.calls("cleanup")) == 1 and not op.exists(web)
    assert not op.scheduled()


@pytest.mark.rule("8.6")
@pytest.mark.parametrize(
    "listed, other",
    [
        (["other.io/x", OURS], "other.io/x"),
        (["other.io/x", OURS, "other.io/y"], "other.io/x"),
        ([OURS, "other.io/y"], "other.io/y"),
    ],
)
def test_concurrent_finalizer_removal_does_not_remove_the_wrong_entry(webapps, listed, other):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=listed)
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps").delay(5)
    op.drain()
    op.modify(web, {"metadata": {"finalizers": [name for name in listed if name != other]}})
    op.settle()
    left = [name for name in listed if name not in (other, OURS)]
    assert op.exists(web) is bool(left) and (not left or finalizers_of(op, web) == left)
    assert len(op.calls("cleanup")) == 1


def test_object_gone_at_removal_counts_as_success(webapps):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps").delay(5)
    op.drain()
    op.modify(web, {"metadata": {"finalizers": []}})
    op.settle()
    assert not op.exists(web) and not op.scheduled()
    assert [str(call.outcome) for call in op.calls("cleanup")] == ["success"]


def test_remaining_finalizers_are_skipped_once_the_object_is_gone(webapps):
    order = []
    op = webapps(finalizers=recording(order, "one", "two"))
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    with op.pause("one"):
        op.drain()
        op.watch("webapps").hold()
        op.modify(web, {"metadata": {"finalizers": ["example.com/one"]}})
    op.settle()
    assert order == ["one"] and not op.exists(web)


@pytest.mark.parametrize("when", ["before", "after"])
def test_finalizer_reruns_after_a_crash_only_if_it_was_not_removed(webapps, when):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    op.delete(web)
    if when == "before":
        op.fail("patch", "webapps").delay(5)
    op.drain()
    op.restart(kill=True)
    op.settle()
    assert finalizers_of(op, web) == ["other.io/keep"]
    assert len(op.calls("cleanup")) == (2 if when == "before" else 1)


def test_shutdown_waits_for_a_removal_in_flight(webapps):
    op = webapps(finalizers=[cleanup], settings=Settings(retry=Retry(jitter=0)))
    op._settings.shutdown.grace = 1
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps").delay(10)
    op.drain()
    op.restart()
    assert not op.exists(web)


def test_delete_handler_runs_after_the_last_finalizer(webapps):

    async def gone():
        pass

    op = webapps(finalizers=[cleanup], delete=gone)
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.settle()
    assert [call.handler for call in op.calls()] == ["nothing", "cleanup", "gone"]


@pytest.mark.rule("8.9")
@pytest.mark.parametrize("part", ["finalizer", "status"])
def test_finalizer_and_status_patches_fail_independently(webapps, part):

    async def farewell(patch):
        patch.status["phase"] = "Terminating"

    op = webapps(finalizers=[farewell], settings=STEADY)
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    op.delete(web)
    op.fail("patch", "webapps", "status" if part == "status" else None).once(status=500)
    op.drain()
    if part == "finalizer":
        assert op.get(web).status == {"phase": "Terminating"}
    else:
        assert finalizers_of(op, web) == ["other.io/keep"]


@pytest.mark.rule("8.9")
def test_invalid_patch_of_a_finalizer_is_logged_and_does_not_block_deletion(webapps, outcomes, caplog):

    async def farewell(patch):
        patch["metadata"] = 3

    op = webapps(finalizers=[farewell])
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.settle()
    assert not op.exists(web) and outcomes(op, "farewell") == ["success"]
    assert "The patch of farewell failed" in caplog.text


def manual(**options):
    made = Settings()
    for name, value in options.items():
        setattr(made.finalizers, name, value)
    return made


def test_handler_attaches_the_finalizer_when_auto_attach_is_off(webapps):

    async def reconcile(cluster, spec):
        if spec.get("dns"):
            await cluster.attach_finalizer(OURS)

    op = webapps(reconcile, finalizers=[cleanup], settings=manual(auto_attach=False))
    yes, no = op.add("webapps", "yes", spec={"dns": True}), op.add("webapps", "no")
    op.settle()
    assert (finalizers_of(op, yes), finalizers_of(op, no)) == ([OURS], [])
    op.delete(yes)
    op.settle()
    assert not op.exists(yes) and len(op.calls("cleanup")) == 1


def test_manual_attach_of_a_present_finalizer_writes_nothing(webapps):

    async def reconcile(cluster):
        await cluster.attach_finalizer(OURS)

    op = webapps(reconcile, finalizers=[cleanup], settings=manual(auto_attach=False))
    web = op.add("webapps", "shop")
    op.settle()
    op.trigger(web)
    op.settle()
    assert len(op.writes()) == 1 and finalizers_of(op, web) == [OURS]


def test_manual_attach_preserves_a_concurrently_added_finalizer(webapps):

    async def reconcile(cluster):
        await cluster.attach_finalizer(OURS)

    op = webapps(reconcile, finalizers=[cleanup], settings=manual(auto_attach=False))
    op.fail("patch", "webapps").delay(2)
    web = op.add("webapps", "shop")
    op.advance(1)
    op.modify(web, {"metadata": {"finalizers": ["other.io/new"]}})
    op.settle()
    assert sorted(finalizers_of(op, web)) == [OURS, "other.io/new"]


def test_success_keeps_the_finalizer_when_auto_detach_is_off(webapps):
    op = webapps(finalizers=[cleanup], settings=manual(auto_detach=False))
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.settle()
    assert finalizers_of(op, web) == [OURS] and len(op.calls("cleanup")) == 1


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_handler_detaches_the_finalizer_when_auto_detach_is_off(webapps, is_async):

    async def asynchronous(cluster):
        await cluster.detach_finalizer(f"example.com/{asynchronous.__name__}")
        await cluster.detach_finalizer(f"example.com/{asynchronous.__name__}")

    def plain(cluster):
        cluster.detach_finalizer(f"example.com/{plain.__name__}")

    op = webapps(finalizers=[asynchronous if is_async else plain], settings=manual(auto_detach=False))
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.settle()
    op.delete(web)
    op.settle()
    assert finalizers_of(op, web) == ["other.io/keep"]
    op.modify(web, {"metadata": {"finalizers": None}})
    op.settle()
    assert not op.exists(web)


def test_manual_detach_survives_a_concurrent_write(webapps):

    async def clean(cluster):
        await cluster.detach_finalizer("example.com/clean")

    op = webapps(finalizers=[clean], settings=manual(auto_detach=False))
    web = op.add("webapps", "shop")
    op.settle()
    op.fail("patch", "webapps").delay(5)
    op.delete(web)
    op.advance(1)
    op.modify_status(web, {"seen": True})
    op.settle()
    assert not op.exists(web) and [str(call.outcome) for call in op.calls("clean")] == ["success"]


@pytest.mark.parametrize("when", ["before", "during"])
def test_manual_detach_from_a_deleted_object_succeeds(webapps, when):

    async def clean(cluster):
        if when == "before":
            free()
        await cluster.detach_finalizer("example.com/clean")

    def free():
        op.modify(web, {"metadata": {"finalizers": None}})  # a user force-removes the finalizers

    op = webapps(finalizers=[clean], settings=manual(auto_detach=False))
    web = op.add("webapps", "shop")
    op.settle()
    if when == "during":
        op.fail("patch", "webapps").delay(5)
    op.delete(web)
    op.advance(1)
    if when == "during":
        free()
    op.settle()
    assert not op.exists(web) and [str(call.outcome) for call in op.calls("clean")] == ["success"]


def test_sync_function_works_as_a_finalizer(webapps):

    def cleanup(cluster, name):
        assert cluster.get("webapps", name)["metadata"]["deletionTimestamp"]

    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.settle()
    assert [str(call.outcome) for call in op.calls("cleanup")] == ["success"] and not op.exists(web)


# Races with leaving the selector and with deletion.


@pytest.mark.parametrize("strategy", ["per-controller", "shared"])
@pytest.mark.parametrize("comes_back", [False, True])
def test_finalizer_is_not_attached_if_the_object_leaves_the_selector_meanwhile(
    event_injector, registry, strategy, comes_back
):

    @opkit.reconcile(*WEBAPPS, label_selector="on=yes", registry=registry)
    async def first():
        pass

    @opkit.reconcile(*WEBAPPS, label_selector="other=yes", controller="second", registry=registry)
    async def second():
        pass

    @opkit.finalizer(*WEBAPPS, registry=registry)
    async def clean():
        pass

    settings = opkit.Settings()
    settings.watch.strategy = strategy
    op = event_injector(registry, settings)
    op.drain()
    op.fail("patch", "webapps").delay(1)
    web = op.add("webapps", "shop", labels={"on": "yes"})
    op.advance(0.5)
    op.modify(web, {"metadata": {"labels": {"on": "no"}}})
    op.drain()
    if comes_back:
        op.modify(web, {"metadata": {"labels": {"other": "yes"}}})
        op.drain()
    op.settle()
    assert bool(op.get(web).metadata.get("finalizers")) is comes_back
    assert len(op.calls("first")) == 0 and len(op.calls("second")) == (1 if comes_back else 0)
    op.delete(web)
    op.settle()
    assert not op.exists(web)


def test_deletion_during_backoff_runs_the_finalizer_immediately(event_injector, registry):
    cleaned = []

    @opkit.reconcile("v1", "configmaps", registry=registry, retry=opkit.Retry(initial=300, jitter=0))
    async def reconcile():
        raise OSError("down")

    @opkit.finalizer("v1", "configmaps", name="example.com/clean", registry=registry)
    async def clean():
        cleaned.append(op.now)

    op = event_injector(registry)
    config = op.add("configmaps", "a", data={"n": "1"})
    op.advance(10)
    with op.pause("reconcile"):
        op.modify(config, {"data": {"n": "2"}})
        op.drain()
        op.delete(config)
        op.drain()
    op.drain()
    assert not op.exists(config) and cleaned == [10]


def test_updates_do_not_reset_the_backoff_of_a_failing_finalizer(event_injector, registry):
    """Only the start of the deletion resets it; later changes cause one early run per delay."""

    @opkit.reconcile("v1", "configmaps", registry=registry, retry=opkit.Retry(initial=300, jitter=0))
    async def reconcile():
        pass

    @opkit.finalizer("v1", "configmaps", name="example.com/clean", registry=registry)
    async def clean():
        raise OSError("down")

    op = event_injector(registry)
    config = op.add("configmaps", "a", finalizers=["other.io/keep"])
    op.settle()
    op.delete(config)
    op.drain()
    for number in range(10):
        op.advance(1)
        op.modify(config, {"data": {"n": str(number)}})
        op.drain()
    assert len(op.calls("clean")) == 2


def test_manual_attach_skips_an_unselected_object(event_injector, registry):
    """No controller would ever remove the finalizer."""

    @opkit.reconcile(*WEBAPPS, label_selector="on=yes", registry=registry)
    async def reconcile(cluster):
        await cluster.attach_finalizer("example.com/clean")

    @opkit.finalizer(*WEBAPPS, registry=registry)
    async def clean():
        pass

    settings = opkit.Settings()
    settings.finalizers.on_leave = "detach"
    settings.finalizers.auto_attach = False
    op = event_injector(registry, settings)
    op.drain()
    with op.pause("reconcile"):
        web = op.add("webapps", "shop", labels={"on": "yes"})
        op.drain()
        op.watch("webapps").hold()
        op.modify(web, {"metadata": {"labels": None}})
    op.drain()
    op.watch("webapps").release()
    op.settle()
    assert not op.get(web).metadata.get("finalizers")


def test_completed_cleanup_applies_only_to_that_deletion():
    """An object restored from a backup must be cleaned up again."""
    living = {"metadata": {"name": "shop", "uid": "u1"}}
    going = {"metadata": {"name": "shop", "uid": "u1", "deletionTimestamp": "2030-01-01T00:00:00Z"}}
    cleanups = FinalizerResults()
    cleanups.succeeded.add(("u1", OURS))
    assert cleanups.is_done(living, OURS) and cleanups.is_done(going, OURS)
    cleanups.remove(going, OURS)
    assert cleanups.is_done(going, OURS) and not cleanups.is_done(living, OURS)
    cleanups.forget("u1")
    assert not cleanups.is_done(going, OURS)


def test_manual_attach_skips_a_terminating_object(webapps, outcomes):

    async def reconcile(cluster):
        await cluster.attach_finalizer(OURS)

    op = webapps(reconcile, finalizers=[cleanup], settings=manual(auto_attach=False))
    with op.pause("reconcile"):
        web = op.add("webapps", "shop", finalizers=["other.io/keep"])
        op.drain()
        op.delete(web)
    op.settle()
    assert outcomes(op, "reconcile") == ["success"] and not op.writes()


def test_attach_is_not_retried_on_a_terminating_object(webapps, caplog):
    op = webapps(finalizers=[cleanup])
    op.fail("patch", "webapps").delay(5)
    web = op.add("webapps", "shop", finalizers=["other.io/keep"])
    op.drain()
    op.delete(web)
    op.settle()
    assert len(op.writes()) == 1 and "failed" not in caplog.text
