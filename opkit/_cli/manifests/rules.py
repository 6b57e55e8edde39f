"""
Rules: the smallest set of rights under which an operator does its work.

Takes a plan and an installation; gives the rules for each namespace, and for the whole cluster. They have to allow what
the flow asks of a server: `tests/e2e/kube/test_generated.py` has operators work under them.
"""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Collection, Iterable, Iterator, Mapping

from opkit._cli.manifests.installation import Installation
from opkit._cli.manifests.kinds import Kind, Kinds
from opkit._cli.manifests.usage import Usage
from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import LeaderElectionMode
from opkit._leaderelection.election_loop import LEASES
from opkit._leaderelection.permissions import NEEDED, NEEDED_TO_SHARE, WANTED
from opkit._registry.plan.parts import Handler, ResourcePlan
from opkit._registry.plan.plan import Plan
from opkit.errors import Problem, RegistrationError

_FOLLOW = ("get", "list", "watch")

# What handlers may do with objects that they own. An apply needs `create` too, for what is not there yet.
_OWNED = ("create", "delete", "patch")

_EVENTS = ("create", "patch")

Place = str | None
"""A namespace; `None` is the whole cluster."""


@dataclasses.dataclass(frozen=True, slots=True, order=True)
class Rule:
    """Verbs on one resource, maybe of some objects only."""

    group: str
    resource: str
    names: tuple[str, ...]
    verbs: tuple[str, ...]


class Rules:
    """The rules of all places, while they are collected: one for each resource."""

    def __init__(self, installation: Installation) -> None:
        self._installation = installation
        self._verbs: dict[Place, dict[tuple[str, str, tuple[str, ...]], set[str]]] = {}

    def add(
        self, group: str, resource: str, verbs: Iterable[str], *, names: tuple[str, ...] = (), at: Iterable[Place]
    ) -> None:
        for place in at:
            self._verbs.setdefault(place, {}).setdefault((group, resource, names), set()).update(verbs)

    def on(self, kind: Kind, verbs: Iterable[str], subresource: str = "") -> None:
        """Verbs on a kind, wherever its objects are served."""
        resource = f"{kind.plural}/{subresource}" if subresource else kind.plural
        self.add(kind.group, resource, verbs, at=self.places_of(kind))

    def places_of(self, kind: Kind) -> tuple[Place, ...]:
        return self._installation.places if kind.namespaced else (None,)

    def places_of_events(self, kind: Kind) -> tuple[Place, ...]:
        """Where Events about the objects of a kind are: those about objects without a namespace are in `default`."""
        places = self._installation.places
        return places if kind.namespaced or None in places else ("default",)

    def found(self) -> dict[Place, list[Rule]]:
        """All of them, in a fixed order: first the cluster's, then those of each namespace."""
        return {
            place: sorted(Rule(*key, tuple(sorted(verbs))) for key, verbs in self._verbs[place].items())
            for place in sorted(self._verbs, key=lambda place: (place is not None, place))
        }


def rules_for(
    plan: Plan, installation: Installation, usage: Usage | None = None, kinds: Kinds | None = None
) -> dict[Place, list[Rule]]:
    """
    The rules by place. With `usage`, what tests have used stands in for guesses.

    Raises `RegistrationError` with a problem for each resource that is named in a way that no rule can be.
    """
    rules = Rules(installation)
    kinds = kinds or Kinds(plan.definitions)
    resources = _Plan(rules, kinds, usage)
    for resource in plan.resources:
        resources.add(resource)
    if resources.problems:
        raise RegistrationError(resources.problems)
    _add_installation(rules, installation)
    for one in plan.permissions:
        plural = one.resource.partition("/")[0]
        places = rules.places_of(kinds.named(one.group, plural)) if one.namespace is None else (one.namespace,)
        rules.add(one.group, one.resource, one.verbs, names=one.names, at=places)
    return rules.found()


def assumptions(kinds: Kinds, installation: Installation) -> Iterator[str]:
    """Yield a warning for each kind whose unknown scope decided between a Role and a ClusterRole."""
    for kind in kinds.assumed if None not in installation.places else ():
        yield (
            f"{kind} is assumed to be namespaced; if it is cluster-scoped, save its CRD beside the handlers: "
            f"kubectl get crd {kind} -o yaml > {kind}.yaml"
        )


def not_allowed(usage: Usage, rules: Mapping[Place, Iterable[Rule]]) -> Iterator[str]:
    """What tests have used and no rule allows, each with the line that declares it."""
    rest = {key: set(verbs) for key, verbs in usage.used.items()}
    for rule in itertools.chain.from_iterable(rules.values()):
        rest.get((rule.group, rule.resource), set()).difference_update(rule.verbs)
    for (group, resource), verbs in sorted(rest.items()):
        if verbs:
            words = ", ".join(f'"{verb}"' for verb in sorted(verbs))
            where = f', group="{group}"' if group else ""
            yield (
                f"tests {' and '.join(sorted(verbs))} {resource}, which no rule allows: "
                f'add opkit.rbac("{resource}", verbs=[{words}]{where})'
            )


class _Plan:
    """The resources of a plan, one after the other, and what is wrong with their names."""

    def __init__(self, rules: Rules, kinds: Kinds, usage: Usage | None) -> None:
        self._rules = rules
        self._kinds = kinds
        self._usage = usage
        self.problems: list[Problem] = []

    def add(self, resource: ResourcePlan) -> None:
        """The rules for one resource and those that are secondary to it."""
        for kind in self._named([resource.resource], resource.controllers[0].reconcile):
            self._add_primary(kind, has_finalizers=bool(resource.finalizers))
        for controller in resource.controllers:
            for kind in self._named(controller.owns, controller.reconcile):
                self._rules.on(kind, {*_FOLLOW, *self._used(kind, _OWNED)})
        for secondary in resource.secondaries:
            for kind in self._named([secondary.resource], secondary.mapper):
                self._rules.on(kind, _FOLLOW)

    def _add_primary(self, kind: Kind, *, has_finalizers: bool) -> None:
        self._rules.on(kind, {*_FOLLOW, *(("patch",) if has_finalizers else self._used(kind, ("patch",)))})
        if kind.has_status and (written := self._used(kind, ("patch",), "status")):
            self._rules.on(kind, {"get", *written}, "status")
        # An owner that blocks its deletion until its children are gone: some clusters, such as OpenShift, ask for it.
        self._rules.on(kind, ("update",), "finalizers")
        self._rules.add("", "events", _EVENTS, at=self._rules.places_of_events(kind))

    def _used(self, kind: Kind, guess: Collection[str], subresource: str = "") -> Collection[str]:
        """The verbs that tests have used, or else a guess."""
        return guess if self._usage is None else self._usage.verbs(kind, subresource)

    def _named(self, selectors: Iterable[ResourceSelector], handler: Handler) -> Iterator[Kind]:
        for selector in selectors:
            try:
                yield self._kinds.find(selector)
            except ValueError as error:
                self.problems.append(Problem(handler.file, handler.line, str(error)))


def _add_installation(rules: Rules, installation: Installation) -> None:
    """What the operator needs for itself, whatever it reconciles."""
    if None in installation.places:
        # `get` tells a definition that is gone from one that is not served for a moment.
        rules.add("apiextensions.k8s.io", "customresourcedefinitions", _FOLLOW, at=(None,))
    if installation.has_patterns:
        rules.add("", "namespaces", ("list", "watch"), at=(None,))
    if installation.is_elected:
        is_shared = installation.election is LeaderElectionMode.SCOPED
        verbs = NEEDED_TO_SHARE if is_shared else (*NEEDED, *WANTED)
        rules.add(LEASES.group, LEASES.plural, verbs, at=(installation.lease_home,))
