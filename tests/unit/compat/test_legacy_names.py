"""Check that the legacy names of the Python API behave like the current ones. Warnings fail these tests."""

import dataclasses
import json
import logging
import pickle
import pkgutil
import re

import msgspec
import opkit.backlog
import pytest

import opkit
from opkit._aliases import names
from opkit._aliases.loggers import renamed_logger
from opkit.observer import Observer
from opkit.queue import Request
from opkit.testing import BacklogConformance, disturb
from tests.compat import run_module
from tests.support import ROOT

MANUAL = frozenset({opkit.Trigger.MANUAL})


@pytest.fixture
def registry():
    registry = opkit.Registry()
    opkit.reconcile("webs.v1.example.com", registry=registry)(lambda: None)
    return registry


@pytest.mark.parametrize("module", names.EXPORTS)
def test_a_legacy_export_is_the_current_object_also_with_import_star(module):
    exec(f"from {module} import *", imported := {})
    for old, new in names.EXPORTS[module].items():
        assert imported[old] is pkgutil.resolve_name(f"{module}:{old}") is imported[new]


def test_the_page_lists_every_legacy_name():
    tables = [*names.EXPORTS.values(), *names.MEMBERS.values(), *names.OPTIONS.values(), names.HANDLER_ARGUMENTS]
    tables += [names.LOGGERS, names.COMMANDS, names.VARIABLES, names.KEYWORDS["Operator.__init__"]]
    page = (ROOT / "docs/reference/legacy-names.md").read_text()
    assert [old for table in tables for old in table if not re.search(rf"[`.\- ]{old}[`=]", page)] == []


@pytest.mark.parametrize(
    ("group", "old", "new", "value"),
    [
        ("queue", "hold", "visibility_timeout", 60),
        ("leader_election", "scope", "sharding", opkit.Shards(slots=16)),
        ("leader_election", "warm", "cache_all_shards", False),
        ("leader_election", "stall", "max_loop_block", 5),
    ],
)
def test_a_legacy_setting_is_the_current_one(group, old, new, value):
    settings = opkit.Settings()
    found = getattr(settings, group)
    assert getattr(type(found)(**{old: value}), new) == value != getattr(found, old)
    setattr(found, old, value)
    assert getattr(found, new) == value
    settings.freeze()
    with pytest.raises(AttributeError, match="frozen"):
        setattr(found, old, value)


def test_legacy_settings_are_validated_and_not_suggested():
    settings = opkit.Settings(page=opkit.settings.PageSettings(messages=False))
    assert settings.page is settings.ui and not settings.ui.messages
    with pytest.raises(TypeError, match="'visibility_timeout' must be a number"):
        settings.queue.hold = "60"
    with pytest.raises(AttributeError, match=r"the settings are: limit, role, strategy, visibility_timeout$"):
        settings.queue.held = 60


@pytest.mark.parametrize("written", ["scoped", "sharded", opkit.LeaderElectionMode.SCOPED])
def test_the_sharded_mode_equals_both_of_its_names(written):
    election = opkit.Settings().leader_election
    election.mode = written
    assert election.mode is opkit.LeaderElectionMode.SHARDED is opkit.LeaderElectionMode["SCOPED"]
    assert [word for word in ("scoped", "sharded", "single") if election.mode == word] == ["scoped", "sharded"]
    assert [word for word in ("scoped", "sharded", "single") if election.mode != word] == ["single"]
    with pytest.raises(ValueError, match="one of none, single, sharded, custom"):
        election.mode = "shards"


def test_legacy_fields_work_in_constructors_and_copies():
    request = Request("uid", 0.0, MANUAL, listed=True, afresh=True)
    request.overtaken = True
    assert request.low_priority and request.reset_backoff and request.backoff_shortened
    assert not dataclasses.replace(request, listed=False).low_priority
    assert not dataclasses.replace(request, low_priority=False).listed
    entry = opkit.backlog.Entry("webs.example.com", "web", "default", "one", request, returns=2)
    end = opkit.backlog.End(hold=opkit.backlog.Hold(entry, 1), again=entry)
    assert (end.claim.entry.place, end.next_entry.expirations) == (entry.key, 2)


def test_the_layout_of_shards_keeps_its_legacy_field():
    layout = opkit.Shards(slots=32).layout
    assert layout.slots == layout.count == 32
    assert dataclasses.replace(layout, slots=64) == opkit.Shards(count=64).layout
    assert dataclasses.asdict(layout) == {"key": "uid", "slots": 32}
    assert pickle.loads(pickle.dumps(layout)) == layout


def test_serialized_dataclasses_keep_their_keys():
    leadership = opkit.Leadership(opkit.LeaderElectionMode.SHARDED, fencing_token=3, owned_shards=64)
    stored = json.loads(json.dumps(dataclasses.asdict(leadership)))
    assert (stored["mode"], stored["term"], stored["slots"], "fencing_token" in stored) == ("scoped", 3, 64, False)
    assert opkit.Leadership(**stored).fencing_token == 3
    counts = opkit.backlog.Counts(claimed=2)
    assert msgspec.json.encode(counts) == b'{"due":0,"scheduled":0,"held":2}'
    assert msgspec.json.decode(b'{"held":2}', type=type(counts)) == counts == pickle.loads(pickle.dumps(counts))
    assert dataclasses.asdict(opkit.Settings())["queue"]["hold"] == 30
    assert "visibility_timeout=30" in repr(opkit.Settings()) and "claimed=2" in repr(counts)


def test_a_subclass_can_give_a_legacy_setting_another_default():
    @dataclasses.dataclass
    class Slow(opkit.settings.QueueSettings):
        hold: float = 90.0

    queue = Slow()
    assert (queue.visibility_timeout, Slow(hold=5).visibility_timeout) == (90, 5)
    queue.hold = 60
    assert queue.hold == queue.visibility_timeout == 60


@pytest.mark.parametrize("module", [b"_workqueue.backlog", b"_workqueue.backend"])
def test_an_entry_that_was_pickled_with_the_legacy_names_loads(module):
    entry = opkit.backlog.Entry("webs", "web", None, "one", Request("uid", 0.0, MANUAL, low_priority=True), 2)
    text = pickle.dumps(entry, 2)
    for new, old in ((b"low_priority", b"listed"), (b"expirations", b"returns")):
        text = text.replace(len(new).to_bytes(4, "little") + new, len(old).to_bytes(4, "little") + old)
    text = text.replace(b"_sharedqueue.backend", module)
    loaded = pickle.loads(text)
    assert module in text and b"listed" in text and (loaded.expirations, loaded.request.low_priority) == (2, True)


def test_a_handler_gets_the_fencing_token_by_either_name(replicas):
    registry, seen = opkit.Registry(), []

    @opkit.reconcile("webs.v1.example.com", registry=registry)
    async def reconcile(term, fencing_token):
        seen.extend((term, fencing_token))

    group = replicas(registry, n=2)
    group.add("webs", "one")
    group.check_served()
    assert group.leader.leads and seen == [group.leader.operator.leadership().term] * 2 and seen[0] is not None
    disturb(town=group, seconds=60, most=2)
    group.check_served()


def test_a_handlers_own_fencing_token_keeps_its_default_with_a_log_message(event_injector, caplog):
    registry, seen = opkit.Registry(), []
    opkit.reconcile("webs.v1.example.com", registry=registry)(lambda fencing_token=7: seen.append(fencing_token))
    op = event_injector(registry)
    op.add("webs", "one")
    op.drain()
    assert seen == [7] and "does not receive 'fencing_token'" in caplog.text


@pytest.mark.parametrize("method", ["on_refusal", "on_filtered"])
def test_an_observer_is_called_once_by_either_name(registry, event_injector, monkeypatch, method):
    seen = []

    def observe(self, event):
        getattr(super(Log, self), method)(refusal=event)
        seen.append(event.uid)

    Log = type("Log", (Observer,), {method: observe})
    create = opkit.Operator.__init__
    monkeypatch.setattr(
        opkit.Operator, "__init__", lambda self, observers, **rest: create(self, observers=[*observers, Log()], **rest)
    )
    op = event_injector(registry)
    web = op.add("webs", "one")
    op.drain()
    op.modify_status(web, {"ready": True})
    op.drain()
    assert seen == [web.uid] == [one.uid for one in op.refused()]


def test_an_operator_takes_the_legacy_keywords(registry):
    operator = opkit.Operator(registry=registry, whereabouts=opkit.PodIdentity("pod"), give_up=print)
    assert (operator.rooms(), operator.room_of(resource="webs"), operator.exchange) == ([], None, None)
    assert (operator.statistics().listed, operator.statistics().streams) == (False, ())


def test_the_conformance_suite_calls_make_backlog():
    made = {}

    class Suite(BacklogConformance):
        def make_backlog(self, name):
            return made.setdefault(name, opkit.backlog.memory())

    Suite().test_nothing_is_a_batch_too()
    assert len(made) == 1


@pytest.mark.parametrize(("old", "new"), names.LOGGERS.items())
@pytest.mark.parametrize("configured", ["old", "new"])
def test_the_level_and_filters_of_either_logger_apply(caplog, monkeypatch, old, new, configured):
    name, logger = {"old": old, "new": new}[configured], renamed_logger(new)
    logger.debug("below the default level")
    monkeypatch.setattr(logging.getLogger(name), "filters", [lambda record: record.msg != "filtered"])
    with caplog.at_level(logging.DEBUG, name):
        logger.debug("shown")
        logger.debug("filtered")
    assert [(one.name, one.message) for one in caplog.records] == [(new, "shown")]


@pytest.mark.parametrize(
    ("named", "expected"), [("opkit.sieve", "shown"), ("opkit.filters", "shown"), ("opkit", "shown"), ("other", "")]
)
@pytest.mark.parametrize("order", ["{load}\n{configure}", "{configure}\n{load}"])
@pytest.mark.full(keep=2)
def test_dict_config_reaches_the_records_by_either_name(tmp_path, named, expected, order):
    config = {
        "version": 1,
        "handlers": {"out": {"class": "logging.StreamHandler", "stream": "ext://sys.stdout"}},
        "loggers": {named: {"level": "DEBUG", "handlers": ["out"], "propagate": False}},
    }
    steps = order.format(
        load="from opkit._runtime.cache.predicates import logger", configure=f"logging.config.dictConfig({config})"
    )
    (tmp_path / "program.py").write_text(f"import logging.config\n{steps}\nlogger.debug('shown')")
    assert run_module("program", cwd=tmp_path).strip() == expected


def test_disabling_a_legacy_logger_silences_its_records(caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("opkit.doors"), "disabled", True)
    renamed_logger("opkit.http").error("silenced")
    assert caplog.records == []
