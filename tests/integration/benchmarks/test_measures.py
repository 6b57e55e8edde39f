"""Test the statistics of rounds, ratios and goals."""

import pytest

from benchmarks.measures import Goal, Row, Spread, percentile


def row(*goals: Goal, **values: list[float]) -> Row:
    """Return a row with `cpu` values for the given peers."""
    made = Row("start", "a title", goals)
    for peer, rounds in values.items():
        for value in rounds:
            made.add(peer, "cpu", "s", value)
    return made


def test_spread_is_the_median_minimum_and_maximum() -> None:
    """One slow round would distort the mean."""
    assert Spread.of([1.0, 100.0, 2.0]) == Spread(2.0, 1.0, 100.0)


def test_spread_of_no_values_is_an_error() -> None:
    with pytest.raises(ValueError, match="no values"):
        Spread.of([])


def test_ratio_is_computed_per_round() -> None:
    """A slow round affects both peers. The ratio of the medians would be 2/10 here."""
    made = row(opkit=[1.0, 2.0, 6.0], kopf=[2.0, 10.0, 12.0])
    assert made.ratio("cpu", "kopf") == Spread(0.5, 0.2, 0.5)


@pytest.mark.parametrize(
    "made",
    [
        pytest.param(row(opkit=[1.0]), id="no-such-peer"),
        pytest.param(row(kopf=[1.0]), id="no-subject"),
        pytest.param(row(opkit=[1.0], kopf=[0.0]), id="nothing-to-divide-by"),
    ],
)
def test_ratio_is_none_without_both_values(made: Row) -> None:
    assert made.ratio("cpu", "kopf") is None


def test_unpaired_round_is_ignored() -> None:
    assert row(opkit=[1.0, 50.0], kopf=[2.0]).ratio("cpu", "kopf") == Spread(0.5, 0.5, 0.5)


@pytest.mark.parametrize(
    ("goal", "met"),
    [
        pytest.param(Goal("cpu", 0.5, "kopf"), True, id="at-most-and-just-reached"),
        pytest.param(Goal("cpu", 0.4, "kopf"), False, id="at-most-and-missed"),
        pytest.param(Goal("cpu", 0.5, "kopf", at_least=True), True, id="at-least-and-just-reached"),
        pytest.param(Goal("cpu", 0.6, "kopf", at_least=True), False, id="at-least-and-missed"),
        pytest.param(Goal("cpu", 3.0), True, id="absolute"),
        pytest.param(Goal("cpu", 2.0), False, id="absolute-and-missed"),
    ],
)
def test_goal_is_evaluated_on_the_median(goal: Goal, met: bool) -> None:
    made = row(goal, opkit=[1.0, 3.0, 4.0], kopf=[2.0, 6.0, 8.0])
    assert [verdict for _goal, _reached, verdict in made.verdicts()] == [met]


def test_goal_without_values_is_not_evaluated() -> None:
    assert row(Goal("cpu", 0.5, "kopf"), opkit=[1.0]).verdicts() == []


@pytest.mark.parametrize(
    ("percent", "value"),
    [
        pytest.param(50, 50, id="median"),
        pytest.param(99, 99, id="99th"),
        pytest.param(100, 100, id="most"),
        pytest.param(0, 1, id="least"),
    ],
)
def test_percentile_uses_the_nearest_rank(percent: float, value: float) -> None:
    assert percentile([float(number) for number in range(100, 0, -1)], percent) == value


def test_percentile_of_no_values_is_an_error() -> None:
    with pytest.raises(ValueError, match="no values"):
        percentile([], 50)


def test_row_serializes_all_rounds_and_goals() -> None:
    data = row(Goal("cpu", 0.6, "kopf"), opkit=[1.0, 2.0], kopf=[2.0, 4.0]).as_dict()
    assert data["measures"][0] == {"peer": "opkit", "quantity": "cpu", "unit": "s", "values": [1.0, 2.0]}
    assert data["goals"] == [{"goal": "cpu at most 0.6 of kopf", "reached": 0.5, "met": True}]
