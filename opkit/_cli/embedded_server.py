"""Run the API server of `opkit run --embedded` in a thread, with the operator's CRDs, manifests and webhooks."""

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path

import click

from opkit._apiserver.http import manifests
from opkit._apiserver.http.embedded import Reservation, embedded_server
from opkit._apiserver.http.server_thread import ServerThread, in_own_thread
from opkit._apiserver.store import ClusterStore
from opkit._cli.connection_options import embedded_environment
from opkit._cli.embedded import CreatedObjects, written_kubeconfig
from opkit._core.api.body import Raw
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.simulated_webhooks import registration
from opkit._runtime.operator import Operator
lazy from opkit._cli.embedded_webhooks import WebhookClient, serving
lazy from opkit._cli.until_idle import IdleWatch


@dataclasses.dataclass(frozen=True, slots=True)
class Embedded:
    """Describe the embedded API server that a command line requests. The operator connects to it over HTTP."""

    reservation: Reservation
    objects: Sequence[Raw]
    data: str | None
    kubeconfig: Path | None
    """The file of `--write-kubeconfig`."""
    namespaces: Sequence[str]
    loop_factory: Callable[[], asyncio.AbstractEventLoop] | None

    @contextlib.asynccontextmanager
    async def for_operator(
        self, operator: Operator, idle: IdleWatch | None, arguments: Sequence[str]
    ) -> AsyncIterator[None]:
        """Run the server for an operator in this process. `arguments` are those of `opkit run`."""
        created = None
        async with self._running(operator.plan) as server, contextlib.AsyncExitStack() as stack:

            async def prepare() -> None:
                nonlocal created
                await _apply_deferred(server)
                if idle is not None:
                    created = await server.call(lambda store: CreatedObjects(store, operator.plan))

            if (host := operator._internals.webhooks) is None:
                await prepare()
            else:
                await stack.enter_async_context(serving(operator, server.kubeconfig))
                host.before_watching.append(prepare)
            yield
            if idle is not None and (found := created) is not None:
                idle.created = await server.call(lambda _: str(found))
                idle.hint = await server.call(lambda _: found.hint(arguments, self.kubeconfig))

    @contextlib.asynccontextmanager
    async def for_processes(self, plan: Plan, stop: Callable[[], None]) -> AsyncIterator[None]:
        """Run the server for child processes. If their webhooks reject a manifest, call `stop`, and raise the error."""

        async def prepare() -> None:
            try:
                await _apply_deferred(server)
            except Exception:
                stop()
                raise

        async with self._running(plan) as server:
            preparing = asyncio.create_task(prepare(), name="manifests")
            try:
                yield
            finally:
                preparing.cancel()
                await asyncio.wait({preparing})
            if not preparing.cancelled():
                preparing.result()

    @contextlib.asynccontextmanager
    async def _running(self, plan: Plan) -> AsyncIterator[ServerThread]:
        webhooks = registration(plan, self.namespaces) if plan.has_webhooks else None
        server = embedded_server(
            objects=self.objects,
            data=self.data,
            definitions=plan.definitions,
            placeholders=plan.placeholder_crds,
            reservation=self.reservation,
            defer_for=webhooks,
        )
        async with in_own_thread(server, self.loop_factory) as running:
            if webhooks is not None:
                await running.call(lambda store: WebhookClient(store, running.kubeconfig).register(webhooks))
            # Again, because a handler module may have changed the environment when it was imported.
            with (
                embedded_environment(running.kubeconfig),
                written_kubeconfig(running.kubeconfig, self.kubeconfig) as file,
            ):
                click.echo(f"The embedded API server is running. To use it: export KUBECONFIG={file}", err=True)
                yield running


async def _apply_deferred(server: ServerThread) -> None:
    """Apply the manifests that need the operator's webhooks, once it serves them. Raises `ManifestError`."""

    async def apply(store: ClusterStore) -> None:
        await WebhookClient(store, server.kubeconfig).wait_until_served()
        for body in server.deferred:
            await manifests.apply_deferred(store, body)

    if server.deferred:
        await server.run(apply)
