"""
`opkit run`: an operator from handler files, until a signal ends it.

The options of `opkit run` that say how several replicas agree on who works.

Takes them over the settings in a file of handlers; what is not given here stays as it is there.

Kopf's options: those of `kopf run` that `opkit run` has no use for, with what to use instead.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
import os
import socket
import sys
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING, Any

import click

from opkit._cli.connection_options import chosen_cluster, embedded_environment
from opkit._cli.endpoints import Doors, One, door_options, opened
from opkit._cli.failure import told_plainly
from opkit._cli.logs import LogFormat, configure, take_turns
from opkit._cli.namespaces import namespace_list
from opkit._cli.queue_options import QueueOptions, queue_options
from opkit._cli.reload.worker import this_version
from opkit._cli.signals import Signals, children_hear_their_own_signals, leave_behind, leave_to_others
from opkit._cli.supervisor.membership import this_one
from opkit._core.config.settings import LeaderElectionMode, ReconcileStrategy, Settings
from opkit._endpoints.status.local_socket import offered
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._registry.loader import load
from opkit._registry.loader.isolation import import_library
from opkit._registry.plan.plan import Plan
from opkit._runtime.operator import Operator
from opkit._runtime.watchdog import Watchdog
from opkit.errors import ApiError, CredentialsError

if TYPE_CHECKING:
    from opkit._apiserver.http.embedded import Reservation
    from opkit._cli.until_idle import IdleWatch

_MODES = [LeaderElectionMode.NONE.value, LeaderElectionMode.SINGLE.value, LeaderElectionMode.SCOPED.value]


@dataclasses.dataclass(frozen=True, slots=True)
class ElectionOptions:
    """What was asked for."""

    mode: str | None
    lease: str | None
    lease_namespace: str | None
    identity: str | None

    def apply(self, settings: Settings) -> None:
        """Put it into the settings."""
        election = settings.leader_election
        if self.mode is not None:
            election.mode = LeaderElectionMode(self.mode)
        if self.lease is not None:
            election.lease_name = self.lease
        if self.lease_namespace is not None:
            election.lease_namespace = self.lease_namespace
        if self.identity is not None:
            election.identity = self.identity


def election_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """The options, given to the command as `election`."""

    @click.option("--leader-election", "mode", type=click.Choice(_MODES), help="How replicas agree on who works.")
    @click.option("--standalone", is_flag=True, help="The same as --leader-election none, as in kopf.")
    @click.option("--lease", metavar="NAME", help="The Lease that replicas compete for.")
    @click.option("--lease-namespace", metavar="NS", help="Its namespace.  [default: that of the pod]")
    @click.option("--identity", metavar="NAME", help="The name of this replica in the Lease.  [default: the pod's]")
    @functools.wraps(function)
    def wrapper(
        mode: str | None,
        standalone: bool,
        lease: str | None,
        lease_namespace: str | None,
        identity: str | None,
        **options: Any,
    ) -> Any:
        if standalone and mode not in (None, "none"):
            raise click.UsageError(f"--standalone and --leader-election {mode} can't be combined")
        if options.get("processes") is not None:
            if standalone or mode not in (None, "scoped"):
                raise click.UsageError("--processes shares the objects: it only works with --leader-election scoped")
            mode = LeaderElectionMode.SCOPED.value
        if lease is not None and mode is None and not standalone:
            mode = LeaderElectionMode.SINGLE.value
        mode = LeaderElectionMode.NONE.value if standalone else mode
        if options.get("until_idle") and mode not in (None, "none"):
            other = "--leader-election" if options.get("processes") is None else "--processes"
            raise click.UsageError(f"--until-idle is for one replica: it can't be combined with {other}")
        return function(election=ElectionOptions(mode, lease, lease_namespace, identity), **options)

    return wrapper


def kopf_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Refuse them with a hint. None is in the help."""
    options = (
        click.option("--dev", is_flag=True, hidden=True, expose_value=False, callback=_refusing("use `opkit dev`")),
        click.option("-P", "--peering", hidden=True, expose_value=False, callback=_refusing(_ELECTION)),
        click.option("-p", "--priority", hidden=True, expose_value=False, callback=_refusing(_ELECTION)),
    )
    for option in options:
        function = option(function)
    return function


_ELECTION = "for several replicas, use --leader-election single --lease NAME"


def _refusing(instead: str) -> Callable[[click.Context, click.Parameter, Any], None]:
    def refuse(context: click.Context, parameter: click.Parameter, value: Any) -> None:
        if value and not context.resilient_parsing:
            raise click.UsageError(f"{parameter.opts[-1]} is an option of kopf: {instead}")

    return refuse


logger = logging.getLogger("opkit.run")

# Seconds for tasks that are cancelled at the very end.
_LAST_WORDS = 1.0

_STRATEGIES = [strategy.value for strategy in ReconcileStrategy]

_FORMATS = [log_format.value for log_format in LogFormat]


def _logging_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """The options of logging, with kopf's names and meanings."""

    @click.option("-v", "--verbose", is_flag=True, help="Log at debug level.")
    @click.option("-d", "--debug", is_flag=True, help="Also log messages from libraries, and show tracebacks.")
    @click.option("-q", "--quiet", is_flag=True, help="Log only warnings and errors.")
    @click.option("--log-format", type=click.Choice(_FORMATS), default="full", show_default=True)
    @click.option("--log-prefix/--no-log-prefix", default=None, help="Put [namespace/name] before messages.")
    @click.option("--log-refkey", help="Key of the object's reference in JSON logs.  [default: object]")
    @functools.wraps(function)
    def wrapper(
        verbose: bool,
        debug: bool,
        quiet: bool,
        log_format: str,
        log_prefix: bool | None,
        log_refkey: str | None,
        **options: Any,
    ) -> Any:
        member = this_one()
        parent = 0 if (options["processes"] or 1) > 1 else None
        configure(
            verbose=verbose,
            debug=debug,
            quiet=quiet,
            log_format=LogFormat(log_format),
            prefix=log_prefix,
            reference_key=log_refkey,
            process=member.number if member is not None else parent,
        )
        if member is not None:
            take_turns(member.turn)
        with told_plainly(debug=debug):
            return function(**options)

    return wrapper


@click.command()
@click.argument("paths", nargs=-1)
@click.option("-m", "--module", "modules", multiple=True, help="A module with handlers. May be repeated.")
@click.option(
    "-n",
    "--namespace",
    "namespaces",
    multiple=True,
    callback=namespace_list,
    help="Namespaces or patterns, separated by commas. May be repeated.",
)
@click.option("-A", "--all-namespaces", "clusterwide", is_flag=True, help="Serve all namespaces.")
@click.option("--kubeconfig", metavar="FILE", help="The kubeconfig to use instead of KUBECONFIG.")
@click.option("--context", metavar="NAME", help="The kubeconfig context to use instead of the current one.")
@click.option("--embedded", is_flag=True, help="Start an API server in this process, and connect only to it.")
@click.option("--apply", "applied", multiple=True, help="A file or folder with manifests for the embedded server.")
@click.option("--data", type=click.Path(dir_okay=False), help="A file that keeps the embedded server's state.")
@click.option("--until-idle", is_flag=True, help="Exit with a summary once everything is reconciled.")
@click.option(
    "--timeout", type=click.FloatRange(min=0, min_open=True), metavar="S", help="Time limit for --until-idle."
)
@click.option("--strategy", type=click.Choice(_STRATEGIES), help="Which updates trigger a run.")
@click.option("--parallel", type=click.IntRange(min=1), help="Maximum number of parallel runs per resource.")
@click.option(
    "--processes",
    type=click.IntRange(min=1),
    metavar="N",
    help="Share the objects among N processes, at most one for each core. Needs --lease.",
)
@door_options
@election_options
@queue_options
@kopf_options
@_logging_options
def run(
    paths: tuple[str, ...],
    modules: tuple[str, ...],
    namespaces: tuple[str, ...],
    clusterwide: bool,
    kubeconfig: str | None,
    context: str | None,
    embedded: bool,
    applied: tuple[str, ...],
    data: str | None,
    until_idle: bool,
    timeout: float | None,
    strategy: str | None,
    parallel: int | None,
    processes: int | None,
    doors: Doors,
    election: ElectionOptions,
    queue: QueueOptions,
) -> int:
    """
    Run an operator from the handlers in PATHS, or in handlers.py, until it receives a signal.

    The first SIGINT or SIGTERM lets running handlers finish, the second stops everything immediately.
    """
    if namespaces and clusterwide:
        raise click.UsageError("either --namespace or --all-namespaces can be used, not both")
    if applied and not embedded:
        raise click.UsageError("--apply is for the embedded server: add --embedded, or use `kubectl apply -f`")
    if data and not embedded:
        raise click.UsageError("--data is for the embedded server: add --embedded")
    if timeout is not None and not until_idle:
        raise click.UsageError("--timeout only works with --until-idle")
    if embedded and (kubeconfig or context):
        raise click.UsageError("--kubeconfig and --context can't be combined with --embedded")
    if processes is not None and sys.platform == "win32":
        raise click.UsageError("--processes does not work on Windows")
    member, version = this_one(), this_version()
    # A child process uses its parent's server.
    reservation = _reserve_embedded() if embedded and member is None and version is None else None
    objects = _load_manifests(applied) if reservation else []
    if embedded:
        # An explicit kubeconfig takes precedence over login handlers and a pod's service account.
        kubeconfig = os.environ["KUBECONFIG"]
    if member is None and processes is not None and processes > 1:
        if reservation is None:
            return _share(processes, doors, contextlib.nullcontext())
        plan = load(paths, modules).compile()  # for its CRDs: the handlers run in the child processes
        return _share(processes, doors, _embedded(reservation, objects, data, plan))
    link = member.open_link() if member is not None else None
    # From here on mistakes are in files; until here in the command itself, which exits with 2.
    settings = Settings() if member is None else member.settings()
    if strategy is not None:
        settings.reconcile.strategy = ReconcileStrategy(strategy)
    if parallel is not None:
        settings.parallel.limit = parallel
    election.apply(settings)
    queue.apply(settings)
    summary = None
    if until_idle:
        from opkit._cli.summary import Summary

        summary = Summary()
    operator = Operator(
        registry=load(paths, modules),
        settings=settings,
        namespaces=namespaces,
        clusterwide=clusterwide,
        observers=[summary] if summary else [],
        kubeconfig=kubeconfig,
        context=context,
        give_up=leave_to_others,
        whereabouts=member.pod_identity if member is not None else PodIdentity.here(port=doors.port("--trigger")),
    )
    if embedded and os.environ.get("KUBECONFIG") != kubeconfig:
        logger.warning(
            "A handler module changed KUBECONFIG, so clients that it creates may connect to another cluster; "
            "use os.environ.setdefault instead."
        )
    if embedded and operator.plan.logins:
        logger.info("Login handlers are skipped: the operator connects only to the embedded API server.")
    listeners = doors.listeners(One(operator))
    idle = None
    if summary is not None:
        from opkit._cli.until_idle import IdleWatch

        idle = IdleWatch(operator, summary, timeout)
    if version is not None:
        version.await_turn(operator)
    with contextlib.ExitStack() as stack:
        stack.enter_context(chosen_cluster(kubeconfig, context))
        # Before any code of the author's can fork.
        stack.enter_context(children_hear_their_own_signals())
        runner = stack.enter_context(asyncio.Runner(loop_factory=_loop_factory()))
        server = _embedded(reservation, objects, data, operator.plan) if reservation else None
        shown = offered(operator) if link is None else _answering(link, operator)
        signals = Signals(operator, is_told=member is not None)
        status = 1
        try:
            status = runner.run(_run(operator, idle, signals, server=server, doors=opened(listeners), shown=shown))
        finally:
            signals.bound_the_end(status)
        # Before the runner closes: it would wait for them without a limit.
        unstoppable = runner.run(_cancel_tasks())
        if stuck := [f"{what} is still running in a thread" for what in operator.stuck()] + unstoppable:
            click.get_current_context().close()  # removes the embedded server's kubeconfig
            # They would be waited for for ever: threads by the interpreter, tasks by the runner.
            leave_behind(stuck, status)
    return status


def _answering(link: socket.socket, operator: Operator) -> contextlib.AbstractAsyncContextManager[None]:
    from opkit._cli.supervisor.responses import answering

    return answering(link, operator)


def _share(count: int, doors: Doors, server: contextlib.AbstractAsyncContextManager[None]) -> int:
    """Run so many processes of this very command line, as one operator."""
    from opkit._cli.supervisor import parent
    from opkit._cli.supervisor.supervisor import Supervisor
    from opkit._cli.supervisor.worker import turns

    async def main(turns: int) -> int:
        supervisor = Supervisor(count, turns, doors.port("--trigger"))
        listeners = doors.listeners(parent.shown(supervisor)) if doors.asked else []
        return await parent.run(supervisor, server=server, doors=opened(listeners))

    with asyncio.Runner(loop_factory=_loop_factory()) as runner, turns() as (file, turn):
        take_turns(turn)
        return runner.run(main(file))


def _loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """uvloop's loop where it is installed."""
    try:
        import uvloop
    except ImportError:
        return None
    factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    return factory


async def _run(
    operator: Operator,
    idle: IdleWatch | None,
    signals: Signals,
    *,
    server: contextlib.AbstractAsyncContextManager[None] | None,
    doors: contextlib.AbstractAsyncContextManager[object],
    shown: contextlib.AbstractAsyncContextManager[object],
) -> int:
    loop = asyncio.get_running_loop()
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(signals.heard(loop))
        # Importing kopf can take seconds, which the watchdog and the probes would report as a blocked loop.
        import_library("opkit._client.remote")
        # Around everything, the startup handlers too: they can block the loop as well as any.
        stack.enter_context(Watchdog(loop, shutdown_timeout=signals.patience, give_up=signals.give_up))
        if server is not None:
            await stack.enter_async_context(server)
        # Open before the operator starts and until it has stopped: probes are answered, and last counts shown.
        await stack.enter_async_context(doors)
        await stack.enter_async_context(shown)
        waiting = asyncio.create_task(idle.run(), name="until idle") if idle else None
        try:
            await operator.run()
        except ApiError as error:
            raise CredentialsError(
                f"the API server refuses the credentials ({error}); check the kubeconfig in "
                f"{os.environ.get('KUBECONFIG') or '~/.kube/config'}"
            ) from error
        finally:
            if waiting is not None:
                waiting.cancel()
    return idle.report() if idle is not None else 0


async def _cancel_tasks() -> list[str]:
    """Cancel what handlers have started and forgotten; the names of tasks that don't let themselves be cancelled."""
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    pending = (await asyncio.wait(tasks, timeout=_LAST_WORDS))[1] if tasks else set()
    return [f"the task {task.get_name()} refuses to be cancelled" for task in pending]


def _reserve_embedded() -> Reservation:
    """
    Point the environment at the future embedded server until the command ends.

    This must precede loading the handlers and kopf: the `kubernetes` client reads KUBECONFIG when it is imported.
    """
    from opkit._apiserver.http.embedded import reserve

    command = click.get_current_context()
    reservation = command.with_resource(reserve())
    command.with_resource(embedded_environment(reservation.kubeconfig))
    return reservation


def _load_manifests(paths: tuple[str, ...]) -> list[dict[str, Any]]:
    """Read the files of --apply, so that an invalid one is reported before the slow imports of handlers and kopf."""
    from opkit._apiserver.http import manifests

    with told_plainly():
        return manifests.load(paths)


@contextlib.asynccontextmanager
async def _embedded(
    reservation: Reservation, objects: list[dict[str, Any]], data: str | None, plan: Plan
) -> AsyncIterator[None]:
    """An API server in this process, which the operator connects to over HTTP as to any other."""
    # Loaded here: an operator on a real cluster needs no server.
    from opkit._apiserver.http.embedded import embedded_server

    async with embedded_server(
        objects=objects, data=data, definitions=plan.definitions, reservation=reservation
    ) as embedded:
        # Again, because a handler module may have changed the environment when it was imported.
        with embedded_environment(embedded.kubeconfig):
            click.echo(
                f"The embedded API server is running. To use it: export KUBECONFIG={embedded.kubeconfig}", err=True
            )
            yield
