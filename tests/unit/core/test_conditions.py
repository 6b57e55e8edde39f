"""Test that `Conditions` follows the Kubernetes API conventions."""

import datetime
import itertools

import pytest

import opkit
from opkit._core.api.conditions import applied, are_changed

BEFORE, NOW = "2029-01-01T00:00:00Z", "2030-01-01T00:00:00Z"
READY = {
    "type": "Ready",
    "status": "True",
    "reason": "Up",
    "message": "all",
    "observedGeneration": 1,
    "lastTransitionTime": BEFORE,
}


def conditions_of(*stored, generation=1, **status):
    body = {"metadata": {"generation": generation}, "status": {"conditions": [*stored], **status}}
    return opkit.Conditions(body, lambda: datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC))


@pytest.mark.parametrize(
    "status, reason, message, generation", [*itertools.product((True, False), ("Up", "Down"), ("all", ""), (1, 2))]
)
def test_transition_time_changes_only_with_the_status(status, reason, message, generation):
    """The results match apimachinery's SetStatusCondition."""
    conditions = conditions_of(READY, generation=generation)
    changed = conditions.set("Ready", status, reason, message)
    assert changed is ((status, reason, message, generation) != (True, "Up", "all", 1))
    assert conditions.get("Ready") == opkit.Condition(
        "Ready", str(status), reason, message, BEFORE if status else NOW, generation
    )


def test_new_condition_is_appended_with_all_fields():
    conditions = conditions_of(READY)
    assert conditions.set("Synced", None, "Waiting")
    assert [one.type for one in conditions] == ["Ready", "Synced"]
    assert conditions.get("Synced") == opkit.Condition("Synced", "Unknown", "Waiting", "", NOW, 1)


@pytest.mark.rule("17.8")
def test_other_conditions_and_unknown_fields_are_kept():
    foreign = {"type": "Other", "since": 1}
    conditions = conditions_of({**READY, "severity": "Info"}, foreign)
    conditions.set("Ready", False, "Down", "none")
    assert applied(conditions, [{**READY, "severity": "Info"}, foreign]) == [
        {
            **READY,
            "severity": "Info",
            "status": "False",
            "reason": "Down",
            "message": "none",
            "lastTransitionTime": NOW,
        },
        foreign,
    ]


def test_changes_are_applied_to_the_latest_conditions():
    conditions = conditions_of(READY)
    assert not conditions.set("Ready", True, "Up", "all")
    assert are_changed(conditions)
    assert applied(conditions, []) == [{**READY, "lastTransitionTime": NOW}]
    assert applied(conditions, [READY]) == [READY]


def test_removed_condition_can_be_set_again():
    conditions = conditions_of(READY)
    assert (conditions.remove("Old"), conditions.remove("Ready"), conditions.remove("Ready")) == (False, True, False)
    assert [*conditions] == [] and conditions.get("Ready") is None and not conditions.is_true("Ready")
    assert conditions.set("Ready", True, "Up", "all")
    assert applied(conditions, [READY]) == [READY]


def test_duplicate_types_collapse_into_one():
    double = [READY, {"type": "Other"}, {**READY, "status": "False"}]
    conditions = conditions_of(*double)
    assert conditions.set("Ready", True, "Up", "all")
    assert applied(conditions, double) == [READY, {"type": "Other"}]
    assert conditions.remove("Ready") and conditions.get("Ready") is None


def test_missing_required_fields_are_filled_in_but_cause_no_write():
    conditions = conditions_of({"type": "Ready", "status": "True", "reason": "Up", "observedGeneration": 1})
    assert not conditions.set("Ready", True, "Up")
    assert conditions.set("Ready", True, "AllUp")
    assert conditions.get("Ready") == opkit.Condition("Ready", "True", "AllUp", "", NOW, 1)
    assert applied(conditions, [{"type": "Ready", "status": "True"}])[0]["message"] == ""


def test_fields_that_the_server_drops_are_not_a_change():
    """Deployment conditions keep neither observedGeneration nor an empty message."""
    kept = {"type": "Ready", "status": "True", "reason": "Up", "lastTransitionTime": BEFORE}
    conditions = conditions_of(kept, generation=2)
    assert not conditions.set("Ready", True, "Up")
    assert applied(conditions, [kept]) == [kept]


def test_lone_surrogates_in_a_message_are_replaced():
    """The API server would return them altered."""
    conditions = conditions_of()
    conditions.set("Ready", False, "NoFile", "there is no caf\udce9")
    assert conditions.get("Ready").message == "there is no caf?"


def test_reverting_a_change_keeps_the_transition_time():
    conditions = conditions_of(READY)
    conditions.set("Ready", False, "Down")
    assert conditions.set("Ready", True, "Up", "all")
    assert conditions.get("Ready").lastTransitionTime == BEFORE


@pytest.mark.parametrize(
    "status, is_true", [(True, True), ("True", True), (False, False), (None, False), ("Unknown", False)]
)
def test_status_can_be_a_bool_or_a_string(status, is_true):
    conditions = conditions_of()
    conditions.set("Ready", status, "Because")
    assert conditions.is_true("Ready") is is_true


def test_observed_generation_is_omitted_if_the_object_has_no_generation():
    conditions = conditions_of(generation=None)
    conditions.set("Ready", True, "Up")
    assert "observedGeneration" not in applied(conditions, [])[0]


@pytest.mark.parametrize("stored", ["text", [1], [{"status": "True"}], {"type": "Ready"}, None], ids=repr)
def test_malformed_conditions_read_as_empty(stored):
    assert [*opkit.Conditions({"status": {"conditions": stored}}, datetime.datetime.now)] == []
    assert [*opkit.Conditions({"status": None}, datetime.datetime.now)] == []


@pytest.mark.parametrize(
    "type", ["Ready", "a", "example.com/Ready", "x.y-z.io/A.b_c-d", "R" * 316], ids=lambda type: type[:20]
)
def test_valid_condition_types_are_accepted(type):
    assert conditions_of().set(type, True, "Up_to,a:b_", "m" * 32768)


@pytest.mark.parametrize(
    "type, status, reason, message, field",
    [
        ("", True, "Up", "", "type"),
        ("Not ready", True, "Up", "", "type"),
        ("Ready\n", True, "Up", "", "type"),
        ("Example.com/Ready", True, "Up", "", "type"),
        ("R" * 317, True, "Up", "", "type"),
        (None, True, "Up", "", "type"),
        ("Ready", "true", "Up", "", "status"),
        ("Ready", 1, "Up", "", "status"),
        ("Ready", True, "", "", "reason"),
        ("Ready", True, "all is well", "", "reason"),
        ("Ready", True, "3Replicas", "", "reason"),
        ("Ready", True, "R" * 1025, "", "reason"),
        ("Ready", True, None, "", "reason"),
        ("Ready", True, "Up", "m" * 32769, "message"),
        ("Ready", True, "Up", None, "message"),
    ],
)
def test_invalid_condition_raises_value_error_when_it_is_set(type, status, reason, message, field):
    with pytest.raises(ValueError, match=f"^the {field} of "):
        conditions_of().set(type, status, reason, message)
