"""Test the defaults and validation of settings."""

import dataclasses
import math
import os
import re
from pathlib import Path
from unittest import mock

import pytest

import opkit
from opkit.settings import LeaderElectionSettings

PACKAGE = Path(opkit.__file__).parent


def test_enum_setting_accepts_a_string():
    settings = opkit.Settings()
    settings.reconcile.strategy = "by-resource-version"
    settings.finalizers.on_leave = "keep"
    assert settings.reconcile.strategy is opkit.ReconcileStrategy.BY_RESOURCE_VERSION
    assert settings.finalizers.on_leave == "keep"


def test_unknown_enum_value_error_lists_the_valid_values():
    with pytest.raises(ValueError, match="one of wait, discard, requeue-after-delay, not 'later'"):
        opkit.Settings().parallel.conflict = "later"


def test_unknown_setting_error_lists_the_valid_settings():
    with pytest.raises(AttributeError, match="there is no setting 'limits' here; the settings are: conflict, limit"):
        opkit.Settings().parallel.limits = 3


@pytest.mark.parametrize(
    ("group", "name", "value"),
    [
        ("parallel", "limit", 0),
        ("parallel", "threads", 0),
        ("parallel", "requeue_delay", -1),
        ("reconcile", "resync", math.nan),
        ("reconcile", "timeout", math.inf),
        ("shutdown", "grace", -5),
        ("leader_election", "mode", "single"),
        ("leader_election", "lease_duration", float("inf")),
    ],
    ids=lambda value: str(value),
)
def test_invalid_value_fails_at_startup(event_injector, group, name, value):
    registry = opkit.Registry()
    opkit.reconcile("example.com", "v1", "webs", registry=registry)(lambda web: None)
    settings = opkit.Settings()
    setattr(getattr(settings, group), name, value)
    op = event_injector(registry, settings)
    with pytest.raises(opkit.OpkitError, match="invalid settings: "):
        op.drain()


@pytest.mark.parametrize(("mode", "scope"), [("single", None), ("sharded", mock.Mock(spec=["run", "owns", "until"]))])
def test_disabling_warm_requires_the_built_in_sharding(mode, scope):
    """A standby needs a cache to take over, and a custom scope can't be turned into a list request."""
    settings = opkit.Settings(name="shop")
    election = settings.leader_election
    election.mode, election.sharding = mode, scope
    settings.check()
    election.cache_all_shards = False
    with pytest.raises(ValueError, match="cache_all_shards can be false only in the mode sharded"):
        settings.check()


@pytest.mark.parametrize(
    ("group", "name", "value", "said"),
    [
        ("parallel", "limit", "4", "the setting 'limit' must be an integer, not '4'"),
        ("parallel", "limit", True, "the setting 'limit' must be an integer, not True"),
        ("parallel", "threads", 1.5, "the setting 'threads' must be an integer or None, not 1.5"),
        ("shutdown", "grace", None, "the setting 'grace' must be a number, not None"),
        ("finalizers", "auto_attach", "no", "the setting 'auto_attach' must be true or false, not 'no'"),
        (None, "retry", 5, "the setting 'retry' must be a Retry, not 5"),
        (None, "name", 5, "the setting 'name' must be a string, not 5"),
    ],
)
def test_wrong_type_is_rejected_on_assignment(group, name, value, said):
    settings = opkit.Settings()
    with pytest.raises(TypeError) as raised:
        setattr(settings if group is None else getattr(settings, group), name, value)
    assert str(raised.value) == said


def test_integer_is_accepted_for_a_float_setting():
    settings = opkit.Settings()
    settings.shutdown.grace = 5
    settings.reconcile.resync = None
    assert (settings.shutdown.grace, settings.reconcile.resync) == (5, None)


def test_settings_subclass_may_have_fields_of_any_type():

    @dataclasses.dataclass
    class Own(opkit.Settings):
        tags: list[str] = dataclasses.field(default_factory=list)
        limits: dict[str, int] | None = None

    settings = Own(tags=["a"])
    settings.limits = {"a": 1}
    assert (settings.tags, settings.limits) == (["a"], {"a": 1})


def test_frozen_settings_say_where_to_change_them():
    settings = opkit.Settings()
    settings.freeze()
    with pytest.raises(AttributeError, match="set 'limit' in a startup handler"):
        settings.parallel.limit = 3


def test_default_values():
    settings = opkit.Settings()
    assert settings.reconcile.strategy == opkit.ReconcileStrategy.BY_GENERATION
    assert settings.watch.strategy == opkit.WatchStrategy.PER_CONTROLLER
    assert settings.parallel.conflict == opkit.ConflictStrategy.WAIT
    assert settings.parallel.limit == (os.cpu_count() or 1) * 2
    assert settings.parallel.requeue_delay == 5
    assert settings.finalizers.auto_attach and settings.finalizers.auto_detach
    assert settings.retry == opkit.Retry(initial=1, factor=2, maximum=300, jitter=0.1, attempts=None)


def groups(settings):
    return [getattr(settings, field.name) for field in dataclasses.fields(settings)]


@pytest.fixture(scope="module")
def package_sources():
    return [path.read_text() for path in PACKAGE.rglob("*.py") if path.name not in ("settings.py", "retry.py")]


@pytest.mark.parametrize(
    "name",
    sorted(
        field.name
        for group in groups(opkit.Settings())
        if dataclasses.is_dataclass(group) and not isinstance(group, LeaderElectionSettings)
        for field in dataclasses.fields(group)
    ),
)
def test_each_setting_is_read_somewhere(package_sources, name):
    sources = list(package_sources)
    if name in {field.name for field in dataclasses.fields(opkit.Retry)}:
        sources.append((PACKAGE / "_core/reconcile/retry.py").read_text())
    assert any(re.search(rf"\.{name}\b", source) for source in sources)
