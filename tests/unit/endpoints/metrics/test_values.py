"""Test reading metric values with `op.metric`."""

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


def test_matching_series_are_summed(op):
    op.drain()
    assert op.metric("controller_runtime_reconcile_total") == 1
    assert op.metric("controller_runtime_reconcile_total", result="error") == 0


@pytest.mark.parametrize(
    ("name", "labels", "expected_text"),
    [
        ("workqueue_add_total", {}, "there is no metric 'workqueue_add_total'; did you mean 'workqueue_adds_total'?"),
        ("workqueue_queue_duration_seconds", {}, "did you mean 'workqueue_queue_duration_seconds_"),
        (
            "workqueue_depth",
            {"kind": "a"},
            "workqueue_depth has no label 'kind'; its labels are: name, controller, priority",
        ),
        ("workqueue_queue_duration_seconds_bucket", {"le": "1.0"}, "has no bucket le='1.0'; its buckets are: 1e-08, "),
    ],
    ids=["name", "part of a histogram", "label", "bound"],
)
def test_unknown_metric_label_or_bucket_raises(op, name, labels, expected_text):
    """Returning zero would let a wrong test pass."""
    op.drain()
    with pytest.raises(LookupError) as caught:
        op.metric(name, **labels)
    assert expected_text in str(caught.value)


def test_reading_a_metric_before_the_start_raises(op):
    with pytest.raises(LookupError, match="call drain"):
        op.metric("workqueue_depth")
