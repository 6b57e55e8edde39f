"""Provide the `cluster` argument of a poll or a task, whose calls are no part of a reconcile."""

from opkit._core.api.body import Raw, metadata
from opkit._leaderelection.leader_state import Period
from opkit._registry.plan.parts import Handler
from opkit._runtime.children.call import HandlerCall
from opkit._runtime.handlers.blocking_cluster import BlockingCluster
from opkit._runtime.handlers.cluster import Cluster
from opkit._runtime.handlers.run import Calls
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.writer.field_managers import field_manager


def begin_background_call(
    runtime: Runtime, handler: Handler, period: Period, calls: Calls, raw: Raw | None = None
) -> Cluster | BlockingCluster:
    """Limit the current asyncio task's writes to a period, and return the handler's `cluster`."""
    runtime.leader_state.begin_call(period)
    call = HandlerCall(
        writer=runtime.writer.for_run(period=period),
        manager=field_manager(runtime.settings.name, handler.name),
        state=runtime.children,
        raw=raw,
        namespace=metadata(raw).get("namespace") if raw is not None else None,
    )
    cluster = Cluster(call, calls)
    return cluster if handler.is_async else BlockingCluster(cluster, runtime.loop)
