"""Run the API server of `opkit run --embedded` in a thread, and list the objects that the operator creates in it."""

import asyncio
import collections
import contextlib
import dataclasses
import heapq
import shlex
import shutil
import sys
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from pathlib import Path

import click

from opkit._apiserver.embedded import manifests
from opkit._apiserver.embedded.server import Reservation, embedded_server
from opkit._apiserver.embedded.server_thread import ServerThread, in_own_thread
from opkit._apiserver.storage.records import Record
from opkit._apiserver.store import ClusterStore
from opkit._cli.connection_options import embedded_environment
from opkit._cli.embedded.kubeconfig import written_kubeconfig
from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import Resource
from opkit._endpoints.status.formatting import table
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.simulated_webhooks import registration
from opkit._runtime.operator import Operator
lazy from opkit._cli.embedded.webhooks import WebhookClient, serving
lazy from opkit._cli.until_idle import IdleWatch

_MAX_ROWS = 20

# Records of the operator's activity, not results of it.
_OMITTED = frozenset({("", "events"), ("events.k8s.io", "events"), ("coordination.k8s.io", "leases")})

_KUBECONFIG = "opkit.kubeconfig"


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


class CreatedObjects:
    """List the objects created in the embedded API server since this instance was made, by kind, name and owner."""

    def __init__(self, store: ClusterStore, plan: Plan) -> None:
        self._store = store
        self._plan = plan
        self._initial = {record.uid for _, record in store.all_records()}

    def _created(self) -> Iterator[tuple[Resource, list[Record]]]:
        by_kind = collections.defaultdict(list)
        resources = {}
        for kind, record in self._store.all_records():
            if record.uid not in self._initial and kind.key not in _OMITTED:
                if kind.key not in resources:
                    resources[kind.key] = kind.preferred.resource()
                by_kind[kind.key].append(record)
        return ((resource, by_kind[key]) for key, resource in resources.items())

    def __str__(self) -> str:
        created = sorted(self._created(), key=lambda one: one[0].kind)
        if not created:
            return "The operator created no objects."
        # Take the first objects of every kind, so that a numerous kind does not hide the others.
        ranked = (
            (rank, resource.kind, record)
            for resource, records in created
            for rank, record in enumerate(heapq.nsmallest(_MAX_ROWS, records, key=lambda record: record.key))
        )
        shown = heapq.nsmallest(_MAX_ROWS, ranked, key=lambda one: one[:2])
        rows = sorted((kind, record.key, _owners(record)) for _, kind, record in shown)
        lines = ["Objects created by the operator:", table([("KIND", "OBJECT", "OWNER"), *rows])]
        if hidden := sum(len(records) for _, records in created) - len(rows):
            totals = ", ".join(f"{len(records)} {resource.kind}" for resource, records in created)
            lines.append(f"and {hidden} more (in total: {totals})")
        return "\n".join(lines)

    def hint(self, arguments: Sequence[str], kubeconfig: Path | None) -> str:
        """Return a tip on how to keep the operator running, and how to see its objects with kubectl."""
        command = [*_program(), "run", *_without_idle_options(arguments, add_kubeconfig=kubeconfig is None)]
        served = self._store.resources()
        handled = [*(one.resource for one in self._plan.resources), *(one.resource for one in self._plan.kopf_handlers)]
        named = [name for one in handled if one is not None for name in one.expand(served, {})]
        primary = [found for one in named for found in one.select(served)]
        names = dict.fromkeys(one.kind_name for one in (*primary, *(resource for resource, _ in self._created())))
        kubectl = ["kubectl", "--kubeconfig", str(kubeconfig or _KUBECONFIG), "get", ",".join(names) or "crds", "-A"]
        return (
            f"To keep the operator running:\n    {shlex.join(command)}\n"
            f"Then, in another terminal in this directory:\n    {shlex.join(kubectl)}"
        )


def _owners(record: Record) -> str:
    owners = metadata(record.body()).get("ownerReferences") or ()
    return ", ".join(f"{owner.get('kind')}/{owner.get('name')}" for owner in owners) or "-"


def _program() -> list[str]:
    """Return the command that started opkit, in a form that works in the user's shell."""
    program = Path(sys.argv[0])
    if program.name == "__main__.py":
        return [sys.executable, "-m", "opkit"]
    return [program.name if shutil.which(program.name) == sys.argv[0] else sys.argv[0]]


def _without_idle_options(arguments: Sequence[str], *, add_kubeconfig: bool) -> list[str]:
    """Return `opkit run` arguments without `--until-idle` and `--timeout`, optionally with `--write-kubeconfig`."""
    end = arguments.index("--") if "--" in arguments else len(arguments)
    kept, options = [], iter(arguments[:end])
    for option in options:
        if option == "--timeout":
            next(options, None)
        elif option != "--until-idle" and not option.startswith("--timeout="):
            kept.append(option)
    return [*kept, *(("--write-kubeconfig", _KUBECONFIG) if add_kubeconfig else ()), *arguments[end:]]
