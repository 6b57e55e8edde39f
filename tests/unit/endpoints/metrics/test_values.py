"""Single values, as tests ask for them."""

import pytest

import opkit


@pytest.fixture
def op(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "widgets", registry=registry)
    async def reconcile(): ...

    op = event_injector(registry)
    op.add("widgets", "a")
    return op


def test_series_are_added_up(op):
    """As `sum` does in Prometheus."""
    op.drain()
    assert op.metric("controller_runtime_reconcile_total") == 1
    assert op.metric("controller_runtime_reconcile_total", result="error") == 0


@pytest.mark.parametrize(
    ("name", "labels", "told"),
    [
        ("workqueue_add_total", {}, "there is no metric 'workqueue_add_total'; did you mean 'workqueue_adds_total'?"),
        ("workqueue_queue_duration_seconds", {}, "did you mean 'workqueue_queue_duration_seconds_"),
        ("workqueue_depth", {"kind": "a"}, "workqueue_depth has no label 'kind'; it has name, controller, priority"),
        ("workqueue_queue_duration_seconds_bucket", {"le": "1.0"}, "has no bucket le='1.0'; it has 1e-08, "),
    ],
    ids=["name", "part of a histogram", "label", "bound"],
)
def test_what_there_is_not_is_an_error(op, name, labels, told):
    """A zero would let a test pass that tests nothing."""
    op.drain()
    with pytest.raises(LookupError) as caught:
        op.metric(name, **labels)
    assert told in str(caught.value)


def test_nothing_is_counted_before_the_start(op):
    """The error says what to do."""
    with pytest.raises(LookupError, match="call drain"):
        op.metric("workqueue_depth")
