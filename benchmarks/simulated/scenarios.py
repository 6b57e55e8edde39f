"""
Define the scenarios of the `growth` benchmark.

Each is a generator that takes the number of items. It prepares an operator and yields it; the rest is measured.
"""

import dataclasses
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import opkit
from benchmarks.simulated import handlers
from opkit.testing import FakeEventInjector, Handle, ReplicaGroup

Simulation = FakeEventInjector | ReplicaGroup
Steps = Iterator[Simulation]
Play = Callable[[int], Steps]

# Virtual seconds for a get or a list. Delaying applies would keep the injector from skipping them.
_LATENCY = 0.02

# Virtual seconds between changes that arrive one by one, as from kubectl.
_INTERVAL = 0.05

_NEW_LABEL = {"metadata": {"labels": {"seen": "yes"}}}


@dataclasses.dataclass(frozen=True)
class Scenario:
    """Hold a scenario's steps, its smaller size, and the quantities in which the job itself is not linear."""

    play: Play
    n: int
    exempt: tuple[str, ...] = ()
    reason: str = ""
    fails: bool = False
    has_fixed_size: bool = False
    """Whether `n` also holds in a short run, and with `--objects`."""


SCENARIOS: dict[str, Scenario] = {}


def _scenario(title: str, n: int, **options: Any) -> Callable[[Play], Play]:
    def register(play: Play) -> Play:
        SCENARIOS[title] = Scenario(play, n, **options)
        return play

    return register


def _settings() -> opkit.Settings:
    settings = opkit.Settings()
    settings.name = "growth"
    settings.parallel.limit = 4
    return settings


def _operator(registry: opkit.Registry, settings: opkit.Settings | None = None, **options: Any) -> FakeEventInjector:
    op = FakeEventInjector(registry, settings or _settings(), **options)
    for verb in ("get", "list"):
        op.fail(verb).delay(_LATENCY, n=sys.maxsize)
    return op


def _names(n: int) -> list[str]:
    return [f"w{number}" for number in range(n)]


def _converge(op: Simulation, n: int, **spec: Any) -> list[Handle]:
    widgets = [op.add("widgets", name, spec=spec) for name in _names(n)]
    op.settle()
    return widgets


def _one_by_one(op: Simulation, change: Callable[[Any], object], items: Iterable[Any]) -> None:
    for item in items:
        change(item)
        op.advance(_INTERVAL)
    op.settle()


def _delete_widgets(op: Simulation) -> None:
    _one_by_one(op, op.delete, [("widgets", widget.name) for widget in op.list("widgets")])
    assert not op.list("widgets")


def _add_crd(op: Simulation, name: str) -> dict[str, str]:
    """Install a CRD in an API group of its own, and return the type of its objects."""
    group, kind = f"{name}.example.com", name.capitalize()
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": group,
        "scope": "Namespaced",
        "names": {"plural": f"{name}s", "kind": kind},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    op.add("customresourcedefinitions", f"{name}s.{group}", spec=spec)
    return {"apiVersion": f"{group}/v1", "kind": kind}


@_scenario("create n owners", 60)
def _create(n: int) -> Steps:
    yield (op := _operator(handlers.with_children()))
    _converge(op, n)


@_scenario("restart and relist n owners", 60)
def _restart(n: int) -> Steps:
    op = _operator(handlers.with_children())
    _converge(op, n)
    yield op
    op.restart()
    op.settle()
    op.watch().expire()
    op.settle()


@_scenario("an idle day with n owners", 20)
def _idle(n: int) -> Steps:
    op = _operator(handlers.with_children())
    _converge(op, n)
    yield op
    op.advance(24 * 3600)


@_scenario("n objects record three Events", 30)
def _events(n: int) -> Steps:
    yield (op := _operator(handlers.reconciling(handlers.record_events)))
    _converge(op, n)


@_scenario("n objects fail for 10 minutes", 20, fails=True)
def _failures(n: int) -> Steps:
    yield (op := _operator(handlers.reconciling(handlers.fail)))
    for name in _names(n):
        op.add("widgets", name)
    op.advance(600)


@_scenario("start in n namespaces", 40)
def _namespaces(n: int) -> Steps:
    registry = handlers.reconciling(handlers.do_nothing, owns=["configmaps", "services", "deployments.apps"])
    op = _operator(registry, namespaces=["team-*"])
    for number in range(n):
        op.add("widgets", "w", f"team-{number}")
    yield op
    op.advance(60)
    assert len(op.calls()) == n


@_scenario("add n watched namespaces", 15)
def _new_namespaces(n: int) -> Steps:
    op = _operator(handlers.with_children(), namespaces=["team-*"])
    op.advance(1)
    yield op
    _one_by_one(op, lambda number: op.add("widgets", "w", f"team-{number}"), range(n))
    assert len(op.list("configmaps")) == n


@_scenario("delete a cross-namespace owner, n namespaces", 20)
def _cross_namespace_owner(n: int) -> Steps:
    op = _operator(handlers.with_children(namespace="team-0"), namespaces=["default", "team-*"])
    for number in range(n):
        op.add("namespaces", f"team-{number}")
    _converge(op, 1)
    yield op
    _delete_widgets(op)


@_scenario("create and delete n cross-namespace owners", 20)
def _cross_namespace_owners(n: int) -> Steps:
    yield (op := _operator(handlers.with_children(namespace="other")))
    op.add("namespaces", "other")
    _converge(op, n)
    _delete_widgets(op)


@_scenario("create and prune n children", 30)
def _children(n: int) -> Steps:
    yield (op := _operator(handlers.with_children()))
    (widget,) = _converge(op, 1, children=n)
    op.modify(widget, {"spec": {"children": 0}})
    op.settle()
    assert not op.list("configmaps")


@_scenario("change one of n children", 60)
def _one_child(n: int, wrap: Callable[[Any], Any] = lambda child: child) -> Steps:
    op = _operator(handlers.with_children(wrap))
    _converge(op, 1, children=n)
    yield op
    op.modify(("configmaps", "w0-0"), _NEW_LABEL)
    op.settle()


@_scenario("change one of n create-only children", 20)
def _one_create_only_child(n: int) -> Steps:
    return _one_child(n, opkit.create_only)


@_scenario("change each of n children", 10, exempt=("cpu",), reason="each of n runs builds and syncs all n children")
def _each_child(n: int) -> Steps:
    op = _operator(handlers.with_children())
    _converge(op, 1, children=n)
    yield op
    _one_by_one(op, lambda child: op.modify(("configmaps", child.name), _NEW_LABEL), op.list("configmaps"))


@_scenario("add n kinds of children, and change each child", 5, has_fixed_size=True)
def _kinds_of_children(n: int) -> Steps:
    op = _operator(handlers.reconciling(handlers.sync_child_of_any_kind, owns="*"))
    op.advance(1)
    yield op

    def add_kind(name: str) -> None:
        op.add("widgets", name, spec={"type": _add_crd(op, name), "revision": 1})

    _one_by_one(op, add_kind, _names(n))
    _one_by_one(op, lambda name: op.modify(("widgets", name), {"spec": {"revision": 2}}), _names(n))
    assert all(op.get(f"{name}s", name).spec["revision"] == 2 for name in _names(n))


@_scenario("create n external resources", 20)
def _create_external(n: int) -> Steps:
    yield (op := _operator(handlers.with_external(set())))
    _one_by_one(op, lambda name: op.add("widgets", name), _names(n))


@_scenario("adopt n external resources", 40)
def _adopt_external(n: int) -> Steps:
    yield (op := _operator(handlers.with_external(set(_names(n)), adopt=True)))
    _one_by_one(op, lambda name: op.add("widgets", name), _names(n))


@_scenario("delete n external resources", 40)
def _delete_external(n: int) -> Steps:
    service: set[str] = set()
    op = _operator(handlers.with_external(service))
    _converge(op, n)
    op.advance(100)
    yield op
    _delete_widgets(op)
    assert not service


@_scenario("read n references by name", 60)
def _references(n: int) -> Steps:
    op = _operator(handlers.with_references())
    (widget,) = _converge(op, 1, secrets=[op.add("secrets", name).name for name in _names(n)])
    yield op
    op.trigger(widget)


@_scenario("refer to n new kinds, and change each target", 5, has_fixed_size=True)
def _referenced_kinds(n: int) -> Steps:
    op = _operator(handlers.with_reference_to_any_kind())
    op.advance(1)
    yield op

    def add_kind(name: str) -> None:
        target_type = _add_crd(op, name)
        op.add({**target_type, "metadata": {"name": name}})
        op.add("widgets", name, spec={"type": target_type})

    _one_by_one(op, add_kind, _names(n))
    earlier = len(op.calls())
    _one_by_one(op, lambda name: op.modify((f"{name}s", name), _NEW_LABEL), _names(n))
    assert len(op.calls()) == earlier + n


@_scenario("n objects get one provider", 100)
def _shared_provider(n: int) -> Steps:
    yield (op := _operator(handlers.with_provider()))
    op.add("secrets", "key")
    op.add("providers", "shared")
    _converge(op, n)


@_scenario("delete a provider, then its n referrers", 50)
def _terminating_provider(n: int) -> Steps:
    op = _operator(handlers.with_provider())
    op.add("secrets", "key")
    provider = op.add("providers", "shared")
    _converge(op, n)
    yield op
    op.delete(provider)
    _delete_widgets(op)
    assert not op.exists(provider)


@_scenario("release n protected Secrets", 40)
def _protected(n: int) -> Steps:
    op = _operator(handlers.with_references(protect=True))
    for name in _names(n):
        op.add("secrets", name)
        op.add("widgets", name, spec={"secrets": [name]})
    op.settle()
    yield op
    _delete_widgets(op)
    assert not any(secret.metadata.get("finalizers") for secret in op.list("secrets"))


@_scenario("start n selectors, and change each match", 60)
def _selectors(n: int) -> Steps:
    op = _operator(handlers.with_selectors())
    secrets = [op.add("secrets", name, labels={"app": "shop", "widget": name}) for name in _names(n)]
    yield op
    _converge(op, n)
    _one_by_one(op, lambda secret: op.modify(secret, _NEW_LABEL), secrets)
    assert len(op.calls("reconcile")) == 2 * n


@_scenario("shared queue: create and delete n objects", 60)
def _shared_queue(n: int, registry: opkit.Registry | None = None) -> Steps:
    settings = _settings()
    settings.queue.strategy = opkit.shared_queue.memory()
    yield (op := _operator(registry or handlers.reconciling(handlers.do_nothing), settings))
    _converge(op, n)
    op.advance(10)
    assert len({call.uid for call in op.calls()}) == n
    _delete_widgets(op)


@_scenario("shared queue: the same with a child each", 20)
def _shared_queue_with_children(n: int) -> Steps:
    return _shared_queue(n, handlers.with_children())


@_scenario(
    "shared queue: the same, read with secondary()",
    20,
    exempt=("objects", "cpu"),
    reason="only a new list has the writes of all workers, and no selector matches one owner's children",
)
def _shared_queue_with_reads(n: int) -> Steps:
    return _shared_queue(n, handlers.reconciling(handlers.sync_and_read_child, owns=["configmaps"]))


@_scenario("sharding: n owners, a replica joins, one dies", 60)
def _sharding(n: int) -> Steps:
    settings = _settings()
    settings.leader_election.mode = opkit.LeaderElectionMode.SHARDED
    group = ReplicaGroup(handlers.with_children(), 2, settings)
    group.settle()
    yield group
    _converge(group, n)
    group.join()
    group.advance(30)
    group[0].kill()
    group.settle()
    group.check_reconciled()
