"""Test merging the metrics of several processes."""

import prometheus_client
import pytest
from prometheus_client.parser import text_string_to_metric_families

from opkit._cli.supervisor import merging


def page(**values):
    """Return the metrics text of one process."""
    registry = prometheus_client.CollectorRegistry()
    for name, value in values.items():
        counter = prometheus_client.Counter(name, "Help.", ["of"], registry=registry)
        counter.labels('a "b", {c}').inc(value)
    prometheus_client.Histogram("took", "Seconds.", registry=registry).observe(1)
    return prometheus_client.generate_latest(registry).decode()


def test_each_series_gets_a_process_label():
    """Each metric is declared once, because parsers reject duplicates."""
    merged = merging.metrics({1: page(runs=3), 2: page(runs=4, more=5)})
    families = {family.name: family for family in text_string_to_metric_families(merged)}
    assert merged.count("# TYPE runs_total ") == merged.count("# HELP took ") == 1
    assert [(one.labels, one.value) for one in families["runs"].samples if one.name == "runs_total"] == [
        ({"of": 'a "b", {c}', "process": "1"}, 3),
        ({"of": 'a "b", {c}', "process": "2"}, 4),
    ]
    assert [one.labels["process"] for one in families["more"].samples if one.name == "more_total"] == ["2"]
    assert {one.labels["process"] for one in families["took"].samples} == {"1", "2"}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("up 1.0", 'up{process="2"} 1.0'),
        ('up{process="x",a="b"} 1.0', 'up{process="2",exported_process="x",a="b"} 1.0'),
        ('up{a=",process=",b="c"} 1.0', 'up{process="2",a=",process=",b="c"} 1.0'),
        ('up{a="} 2"} 1.0 123', 'up{process="2",a="} 2"} 1.0 123'),
    ],
)
def test_user_labels_are_preserved(line, expected):
    """A conflicting `process` label becomes `exported_process`, as in Prometheus."""
    assert merging.metrics({2: f"{line}\n"}) == f"{expected}\n"


def test_supervisor_counts_starts_per_process():
    (family,) = text_string_to_metric_families(merging.parent_metric("opkit_process_starts_total", {1: 1, 2: 3}))
    assert [(one.labels, one.value) for one in family.samples] == [({"process": "1"}, 1), ({"process": "2"}, 3)]
