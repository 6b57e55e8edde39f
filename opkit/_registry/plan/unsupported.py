"""Find the handlers that cannot work with a shared or custom queue, or with shards."""

from collections.abc import Iterator, Sequence

from opkit._core.config.settings import LeaderElectionMode, QueueStrategy, ReconcileStrategy, Role, Settings
from opkit._registry.plan.parts import ControllerPlan, Handler, Parts, ResourcePlan
from opkit.errors import Problem


def find_problems(plan: Parts, settings: Settings) -> Iterator[Problem]:
    """Yield the handlers' conflicts with the settings, which startup handlers may still change."""
    resources = plan.resources
    if settings.leader_election.mode is LeaderElectionMode.SHARDED:
        yield from needing_one_leader(plan, "shards or --processes")
    if settings.queue.is_shared:
        yield from needing_one_leader(plan, "a shared queue")
        yield from _version_problems(resources)
        yield from _interval_problems(resources)
    elif settings.queue.strategy not in tuple(QueueStrategy):
        yield from _custom_queue_problems(resources)
    if settings.queue.role is Role.ALL:
        return
    for resource in resources:
        for controller in resource.controllers:
            yield from _worker_problems(controller, settings)


def needing_one_leader(plan: Parts, feature: str) -> Iterator[Problem]:
    """Yield a problem for each wildcard and task, which can't be combined with a feature that divides the work."""
    users = [(one.controllers[0].reconcile, f'"{one.resource}"') for one in plan.resources if one.resource.is_wildcard]
    for handler, what in (*users, *((task, "@opkit.task") for task in plan.tasks)):
        yield Problem(
            handler.file,
            handler.line,
            f"{what} needs one leader, so it can't be used with {feature}; use --leader-election single, or move "
            f"{handler.name}() to an operator of its own",
        )


def _custom_queue_problems(resources: Sequence[ResourcePlan]) -> Iterator[Problem]:
    """
    Report every controller after the first, because one custom queue instance can't serve several controllers.

    Reconcile requests don't name their controller, so each controller would take and drop the requests of the others.
    """
    controllers = [(one, resource.resource) for resource in resources for one in resource.controllers]
    for controller, resource in controllers:
        if resource.is_wildcard:
            yield Problem(
                controller.reconcile.file,
                controller.reconcile.line,
                f'"{resource}" has a controller for each kind, but settings.queue.strategy is a single queue instance, '
                "which controllers can't share; use opkit.QueueStrategy.IN_MEMORY",
            )
    for controller, resource in controllers[1:]:
        first, first_resource = controllers[0]
        yield Problem(
            controller.reconcile.file,
            controller.reconcile.line,
            f"a second controller for {resource} (besides {first.name!r} for {first_resource}) needs a "
            "queue of its own, but settings.queue.strategy is a single queue instance, which controllers "
            "can't share; use opkit.QueueStrategy.IN_MEMORY, or run each controller in a separate "
            "operator",
        )


def _worker_problems(controller: ControllerPlan, settings: Settings) -> Iterator[Problem]:
    handler = controller.reconcile
    if (controller.strategy or settings.reconcile.strategy) is ReconcileStrategy.BY_RESOURCE_VERSION:
        yield _problem(
            handler,
            "the strategy by-resource-version can't be used with shared-queue workers, because the "
            "watching process can't recognize their writes, so each write would trigger another "
            "reconcile; use by-generation",
        )
    if (delete := controller.delete) is not None:
        yield _problem(
            delete,
            f"{delete.name}() is a delete handler, but shared-queue workers read each object from the API "
            "server, and can't read a deleted one; use @opkit.finalizer",
        )


def _problem(handler: Handler, message: str) -> Problem:
    return Problem(handler.file, handler.line, f"settings.queue.role: {message}")


def _interval_problems(resources: Sequence[ResourcePlan]) -> Iterator[Problem]:
    for controller in (one for resource in resources for one in resource.controllers if one.min_interval):
        yield Problem(
            controller.reconcile.file,
            controller.reconcile.line,
            "settings.queue.strategy: min_interval= can't be used with a shared queue, because a process does not know "
            "when another one has reconciled an object; remove it, or use leader election or sharding instead",
        )


def _version_problems(resources: Sequence[ResourcePlan]) -> Iterator[Problem]:
    """Reject one controller name for two versions of a kind, whose keys in a shared queue would collide."""
    seen: dict[tuple[str, str | None, str], ResourcePlan] = {}
    for resource in resources:
        for controller in resource.controllers:
            key = (resource.resource.name, resource.resource.group, controller.name)
            if seen.setdefault(key, resource) is not resource:
                handler = controller.reconcile
                yield Problem(
                    handler.file,
                    handler.line,
                    f"settings.queue.strategy: {controller.name!r} is also a controller of another "
                    "version, and a shared queue can't distinguish them; name this one with controller=",
                )
