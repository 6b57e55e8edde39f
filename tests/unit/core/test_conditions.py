"""The conditions of an object, as handlers read and change them: by the rules that all of Kubernetes has for them."""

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


@pytest.mark.rule("17.7")
@pytest.mark.parametrize(
    "status, reason, message, generation", [*itertools.product((True, False), ("Up", "Down"), ("all", ""), (1, 2))]
)
def test_the_time_moves_only_when_the_status_does(status, reason, message, generation):
    """As with SetStatusCondition of Kubernetes' own library, which gives the same for each of these."""
    conditions = conditions_of(READY, generation=generation)
    changed = conditions.set("Ready", status, reason, message)
    assert changed is ((status, reason, message, generation) != (True, "Up", "all", 1))
    assert conditions.get("Ready") == opkit.Condition(
        "Ready", str(status), reason, message, BEFORE if status else NOW, generation
    )


def test_a_new_one_comes_last():
    """With all of its fields, and the time at which it was set."""
    conditions = conditions_of(READY)
    assert conditions.set("Synced", None, "Waiting")
    assert [one.type for one in conditions] == ["Ready", "Synced"]
    assert conditions.get("Synced") == opkit.Condition("Synced", "Unknown", "Waiting", "", NOW, 1)


@pytest.mark.rule("17.8")
def test_what_nobody_here_knows_stays():
    """Conditions of others, and fields that only others have."""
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


def test_changes_are_applied_to_what_is_there_by_then():
    """Set to what it was when the handler saw it, it is a change if somebody else has changed it since."""
    conditions = conditions_of(READY)
    assert not conditions.set("Ready", True, "Up", "all")
    assert are_changed(conditions)
    assert applied(conditions, []) == [{**READY, "lastTransitionTime": NOW}]
    assert applied(conditions, [READY]) == [READY]


def test_one_that_is_removed_is_gone():
    """Whether there was one is told; a type that is set again is there again, since when it was."""
    conditions = conditions_of(READY)
    assert (conditions.remove("Old"), conditions.remove("Ready"), conditions.remove("Ready")) == (False, True, False)
    assert [*conditions] == [] and conditions.get("Ready") is None and not conditions.is_true("Ready")
    assert conditions.set("Ready", True, "Up", "all")
    assert applied(conditions, [READY]) == [READY]


def test_of_several_with_one_type_one_is_left():
    """Lists without keys can hold them, and nobody could tell which one is true."""
    double = [READY, {"type": "Other"}, {**READY, "status": "False"}]
    conditions = conditions_of(*double)
    assert conditions.set("Ready", True, "Up", "all")
    assert applied(conditions, double) == [READY, {"type": "Other"}]
    assert conditions.remove("Ready") and conditions.get("Ready") is None


def test_what_is_written_has_all_fields_that_schemas_require():
    """Also where the condition was there without them; by itself that is no reason to write."""
    conditions = conditions_of({"type": "Ready", "status": "True", "reason": "Up", "observedGeneration": 1})
    assert not conditions.set("Ready", True, "Up")
    assert conditions.set("Ready", True, "AllUp")
    assert conditions.get("Ready") == opkit.Condition("Ready", "True", "AllUp", "", NOW, 1)
    assert applied(conditions, [{"type": "Ready", "status": "True"}])[0]["message"] == ""


def test_what_the_server_leaves_out_is_no_change():
    """Conditions of Deployments have no generation, however often it is sent, and no empty message."""
    kept = {"type": "Ready", "status": "True", "reason": "Up", "lastTransitionTime": BEFORE}
    conditions = conditions_of(kept, generation=2)
    assert not conditions.set("Ready", True, "Up")
    assert applied(conditions, [kept]) == [kept]


def test_a_message_can_be_sent_as_it_reads():
    """Halves of characters, as in the names of files, come back from the server as something else."""
    conditions = conditions_of()
    conditions.set("Ready", False, "NoFile", "there is no caf\udce9")
    assert conditions.get("Ready").message == "there is no caf?"


def test_the_last_word_counts():
    """Set twice, a condition is what it was set to last: back to what it was is no change of it."""
    conditions = conditions_of(READY)
    conditions.set("Ready", False, "Down")
    assert conditions.set("Ready", True, "Up", "all")
    assert conditions.get("Ready").lastTransitionTime == BEFORE


@pytest.mark.parametrize(
    "status, is_true", [(True, True), ("True", True), (False, False), (None, False), ("Unknown", False)]
)
def test_a_status_is_a_truth_value_or_its_word(status, is_true):
    conditions = conditions_of()
    conditions.set("Ready", status, "Because")
    assert conditions.is_true("Ready") is is_true


def test_kinds_without_a_generation_have_none_in_their_conditions():
    """ConfigMaps, for example."""
    conditions = conditions_of(generation=None)
    conditions.set("Ready", True, "Up")
    assert "observedGeneration" not in applied(conditions, [])[0]


@pytest.mark.parametrize("stored", ["text", [1], [{"status": "True"}], {"type": "Ready"}, None], ids=repr)
def test_what_is_no_list_of_conditions_reads_as_none(stored):
    """Somebody has written it, and a handler can't do anything about it."""
    assert [*opkit.Conditions({"status": {"conditions": stored}}, datetime.datetime.now)] == []
    assert [*opkit.Conditions({"status": None}, datetime.datetime.now)] == []


@pytest.mark.parametrize(
    "type", ["Ready", "a", "example.com/Ready", "x.y-z.io/A.b_c-d", "R" * 316], ids=lambda type: type[:20]
)
def test_names_that_kubernetes_takes(type):
    """With the domain of their owner, or without."""
    assert conditions_of().set(type, True, "Up_to,a:b_", "m" * 32768)


@pytest.mark.parametrize(
    "type, status, reason, message, told",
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
def test_what_kubernetes_refuses_is_an_error_of_the_handler(type, status, reason, message, told):
    """In the line that sets it, rather than in the answer to the patch."""
    with pytest.raises(ValueError, match=f"^the {told} of "):
        conditions_of().set(type, status, reason, message)
