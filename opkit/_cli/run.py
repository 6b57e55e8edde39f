"""Implement `opkit run`, which runs an operator from handler files until it receives a signal."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
import os
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from opkit._cli.connection_options import chosen_cluster, embedded_environment
from opkit._cli.endpoints import EndpointOptions, OperatorRoutes, endpoint_options, open_listeners
from opkit._cli.failure import report_errors
from opkit._cli.kopf_variables import ELECTION, KopfVariables
from opkit._cli.logs import LogFormat, configure, show_kopf_logs, use_log_lock
from opkit._cli.namespaces import namespace_list
from opkit._cli.queue_options import QueueOptions, queue_options
from opkit._cli.reload.worker import current_dev_child
from opkit._cli.signals import Signals, default_signals_in_forks, exit_for_handover, exit_with_leftovers
from opkit._cli.supervisor.membership import current_worker
from opkit._cli.webhook_options import WebhookOptions, check_webhooks, webhook_options
from opkit._core.config.settings import LeaderElectionMode, ReconcileStrategy, Settings
from opkit._endpoints.status.local_socket import serving_status
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._registry.loader import load
from opkit._registry.loader.isolation import import_library
from opkit._runtime.operator import Operator
from opkit._runtime.watchdog import Watchdog
from opkit.errors import ApiError, CredentialsError

if TYPE_CHECKING:
    from opkit._cli.embedded_server import Embedded
    from opkit._cli.until_idle import IdleWatch

_MODES = [mode.word for mode in LeaderElectionMode if mode is not LeaderElectionMode.CUSTOM]


@dataclasses.dataclass(frozen=True, slots=True)
class ElectionOptions:
    """Store the leader election options given on the command line."""

    mode: str | None
    lease: str | None
    lease_namespace: str | None
    identity: str | None

    def apply(self, settings: Settings) -> None:
        """Copy the leader election options that were given into the operator's settings."""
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
    """Add the leader election options, which the command receives as `election`."""

    @click.option(
        "--leader-election",
        type=click.Choice(_MODES),
        help="The leader election mode: none, single (one leader) or sharded (the objects are divided among replicas).",
    )
    @click.option("--standalone", is_flag=True, help="The same as --leader-election none, as in kopf.")
    @click.option("--lease", metavar="NAME", help="The name of the leader election Lease.")
    @click.option("--lease-namespace", metavar="NS", help="The Lease's namespace.  [default: that of the pod]")
    @click.option("--identity", metavar="NAME", help="This replica's identity in the Lease.  [default: the pod's name]")
    @functools.wraps(function)
    def wrapper(
        leader_election: str | None,
        standalone: bool,
        lease: str | None,
        lease_namespace: str | None,
        identity: str | None,
        **options: Any,
    ) -> Any:
        mode = leader_election
        if standalone and mode not in (None, "none"):
            raise click.UsageError(f"--standalone and --leader-election {mode} can't be combined")
        if options.get("processes") is not None:
            if standalone or mode not in (None, "sharded"):
                raise click.UsageError(
                    "--processes shards the objects, so it only works with --leader-election sharded"
                )
            mode = LeaderElectionMode.SHARDED.word
        if lease is not None and mode is None and not standalone:
            mode = LeaderElectionMode.SINGLE.value
        mode = LeaderElectionMode.NONE.value if standalone else mode
        if options.get("until_idle") and mode not in (None, "none"):
            other = "--leader-election" if options.get("processes") is None else "--processes"
            raise click.UsageError(
                f"--until-idle only works with a single replica, so it can't be combined with {other}"
            )
        return function(election=ElectionOptions(mode, lease, lease_namespace, identity), **options)

    return wrapper


def kopf_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add hidden options that reject kopf's `run` flags and name their replacements."""
    options = (
        click.option("--dev", is_flag=True, hidden=True, expose_value=False, callback=_rejecting("use `opkit dev`")),
        click.option("-P", "--peering", hidden=True, expose_value=False, callback=_rejecting(ELECTION)),
        click.option("-p", "--priority", hidden=True, expose_value=False, callback=_rejecting(ELECTION)),
    )
    for option in options:
        function = option(function)
    return function


def _rejecting(instead: str) -> Callable[[click.Context, click.Parameter, Any], None]:
    def reject(context: click.Context, parameter: click.Parameter, value: Any) -> None:
        if value and not context.resilient_parsing:
            raise click.UsageError(f"{parameter.opts[-1]} is a kopf option that opkit does not support: {instead}")

    return reject


logger = logging.getLogger("opkit.run")

# Seconds to wait for cancelled tasks at exit.
_CANCEL_TIMEOUT = 1.0

_STRATEGIES = [strategy.value for strategy in ReconcileStrategy]

_FORMATS = [log_format.value for log_format in LogFormat]


def _logging_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the logging options, which have the same names and meanings as in kopf."""

    @click.option("-v", "--verbose", is_flag=True, help="Log at debug level.")
    @click.option(
        "-d",
        "--debug",
        is_flag=True,
        help="Log at debug level, including messages from libraries, and show full tracebacks.",
    )
    @click.option("-q", "--quiet", is_flag=True, help="Log only warnings and errors.")
    @click.option(
        "--log-format", type=click.Choice(_FORMATS), default="full", show_default=True, help="The log format."
    )
    @click.option("--log-prefix/--no-log-prefix", default=None, help="Put [namespace/name] before messages.")
    @click.option(
        "--log-refkey", help="The key under which JSON logs identify the reconciled object.  [default: object]"
    )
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
        worker = current_worker()
        parent = 0 if (options["processes"] or 1) > 1 else None
        configure(
            verbose=verbose,
            debug=debug,
            quiet=quiet,
            log_format=LogFormat(log_format),
            prefix=log_prefix,
            reference_key=log_refkey,
            process=worker.number if worker is not None else parent,
        )
        if worker is not None:
            use_log_lock(worker.lock)
        with report_errors(debug=debug):
            return function(**options)

    return wrapper


class _Run(click.Command):
    """Apply kopf's variables, and keep the raw arguments, from which `--until-idle` prints a command."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[__name__] = list(args)
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        ctx.meta[KopfVariables.__name__] = KopfVariables(ctx)
        return super().invoke(ctx)


@click.command(cls=_Run)
@click.argument("paths", nargs=-1)
@click.option("-m", "--module", multiple=True, help="A module with handlers. May be repeated.")
@click.option(
    "-n",
    "--watch-namespace",
    multiple=True,
    callback=namespace_list,
    help="Namespaces or patterns to watch, separated by commas. May be repeated. The default is all namespaces.",
)
@click.option("-A", "--all-namespaces", is_flag=True, help="Watch all namespaces.")
@click.option("--kubeconfig", metavar="FILE", help="The kubeconfig to use instead of KUBECONFIG.")
@click.option("--context", metavar="NAME", help="The kubeconfig context to use instead of the current one.")
@click.option("--embedded", is_flag=True, help="Start an API server in this process, and connect only to it.")
@click.option(
    "--apply",
    multiple=True,
    help="A file or directory of manifests to apply to the embedded server. May be repeated.",
)
@click.option("--data", type=click.Path(dir_okay=False), help="Persist the embedded server's objects in this file.")
@click.option(
    "--write-kubeconfig",
    type=click.Path(dir_okay=False, path_type=Path),
    callback=lambda _context, _option, path: path and path.absolute(),  # handlers may change the directory
    help="Write the embedded server's kubeconfig to this file, for kubectl. It is removed on exit.",
)
@click.option("--until-idle", is_flag=True, help="Exit with a summary once all objects are reconciled.")
@click.option(
    "--timeout",
    type=click.FloatRange(min=0, min_open=True),
    metavar="S",
    help="Time limit for --until-idle, in seconds.",
)
@click.option(
    "--strategy",
    type=click.Choice(_STRATEGIES),
    help="Which updates of an object trigger a reconcile: changes of its generation, or all updates.",
)
@click.option(
    "--parallel",
    type=click.IntRange(min=1),
    help="Maximum number of concurrent reconciles per resource. The default is twice the number of CPUs.",
)
@click.option(
    "--processes",
    type=click.IntRange(min=1),
    metavar="N",
    help="Shard the objects among N processes; use at most one per CPU core. Requires --lease.",
)
@click.option("--ignore-kopf-handlers", is_flag=True, help="Run only opkit's handlers, and skip those of kopf.")
@endpoint_options
@webhook_options
@election_options
@queue_options
@kopf_options
@_logging_options
def run(
    paths: tuple[str, ...],
    module: tuple[str, ...],
    watch_namespace: tuple[str, ...],
    all_namespaces: bool,
    kubeconfig: str | None,
    context: str | None,
    embedded: bool,
    apply: tuple[str, ...],
    data: str | None,
    write_kubeconfig: Path | None,
    until_idle: bool,
    timeout: float | None,
    strategy: str | None,
    parallel: int | None,
    processes: int | None,
    ignore_kopf_handlers: bool,
    endpoints: EndpointOptions,
    webhook: WebhookOptions | None,
    election: ElectionOptions,
    queue: QueueOptions,
) -> int:
    """
    Run an operator from the handlers in PATHS (default: handlers.py) until it receives a signal.

    The first SIGINT or SIGTERM lets running handlers finish; the second stops the process immediately.

    Example: opkit run handlers.py --watch-namespace shop --metrics :8080
    """
    if watch_namespace and all_namespaces:
        raise click.UsageError("either --watch-namespace or --all-namespaces can be used, not both")
    if apply and not embedded:
        raise click.UsageError("--apply only works with --embedded; for a real cluster, use `kubectl apply -f`")
    if data and not embedded:
        raise click.UsageError("--data only works with --embedded")
    if write_kubeconfig and not embedded:
        raise click.UsageError("--write-kubeconfig only works with --embedded")
    if timeout is not None and not until_idle:
        raise click.UsageError("--timeout only works with --until-idle")
    if embedded and (kubeconfig or context):
        raise click.UsageError("--kubeconfig and --context can't be combined with --embedded")
    if processes is not None and sys.platform == "win32":
        raise click.UsageError("--processes does not work on Windows")
    worker, dev_child = current_worker(), current_dev_child()
    # A child process uses its parent's server.
    has_server = embedded and worker is None and dev_child is None
    own_server = _reserve_embedded(apply, data, write_kubeconfig, watch_namespace) if has_server else None
    if embedded:
        # An explicit kubeconfig takes precedence over login handlers and a pod's service account.
        kubeconfig = os.environ["KUBECONFIG"]
    if worker is None and processes is not None and processes > 1:
        if own_server is None:
            return _run_processes(processes, endpoints, webhook, lambda stop: contextlib.nullcontext())
        plan = load(paths, module).compile()  # for its CRDs and webhooks: the handlers run in the child processes
        return _run_processes(processes, endpoints, webhook, functools.partial(own_server.for_processes, plan))
    link = worker.open_link() if worker is not None else None
    # Errors above are usage errors (exit status 2); errors below are in the user's files.
    settings = Settings() if worker is None else worker.settings()
    if strategy is not None:
        settings.reconcile.strategy = ReconcileStrategy(strategy)
    if parallel is not None:
        settings.parallel.limit = parallel
    settings.ignore_kopf_handlers = ignore_kopf_handlers
    election.apply(settings)
    queue.apply(settings)
    summary = None
    if until_idle:
        from opkit._cli.summary import Summary

        summary = Summary()
    # For the clients that the modules create. The embedded server's kubeconfig is already selected.
    with chosen_cluster(None if embedded else kubeconfig, context):
        registry = load(paths, module)
    operator = Operator(
        registry=registry,
        settings=settings,
        namespaces=watch_namespace,
        clusterwide=all_namespaces,
        observers=[summary] if summary else [],
        kubeconfig=kubeconfig,
        context=context,
        on_stuck=exit_for_handover,
        pod_identity=worker.pod_identity if worker is not None else PodIdentity.here(port=endpoints.port("--trigger")),
    )
    if worker is None or worker.number == 1:
        variables: KopfVariables = click.get_current_context().meta[KopfVariables.__name__]
        variables.report(has_kopf_handlers=bool(operator.plan.kopf_handlers))
    if embedded and os.environ.get("KUBECONFIG") != kubeconfig:
        logger.warning(
            "A handler module changed KUBECONFIG, so clients that it creates may connect to another cluster; "
            "use os.environ.setdefault instead."
        )
    if operator.plan.kopf_handlers:
        show_kopf_logs()
        if embedded or election.mode == LeaderElectionMode.NONE.value:
            settings.kopf.peering.standalone = True
    if embedded and (operator.plan.logins or any(one.kind == "login" for one in operator.plan.kopf_handlers)):
        logger.info("Login handlers are skipped: the operator connects only to the embedded API server.")
    check_webhooks(operator.plan, webhook, is_embedded=embedded)
    listeners = endpoints.listeners(OperatorRoutes(operator))
    idle = None
    if summary is not None:
        from opkit._cli.until_idle import IdleWatch

        idle = IdleWatch(operator, summary, timeout)
    if dev_child is not None:
        dev_child.wait_for_start(operator, watch_namespace)
    with contextlib.ExitStack() as stack:
        stack.enter_context(chosen_cluster(kubeconfig, context))
        # Install this before user code can fork.
        stack.enter_context(default_signals_in_forks())
        runner = stack.enter_context(asyncio.Runner(loop_factory=_loop_factory()))
        server = None
        if own_server is not None:
            server = own_server.for_operator(operator, idle, click.get_current_context().meta[__name__])
        elif embedded and operator.plan.has_webhooks:
            from opkit._cli.embedded_webhooks import serving

            server = serving(operator, Path(str(kubeconfig)), worker.number if worker is not None else 0)
        status_server = serving_status(operator) if link is None else _serving_parent(link, operator)
        signals = Signals(operator, is_child=worker is not None)
        lingers = dev_child is None and not until_idle
        status = 1
        try:
            status = runner.run(
                _run(
                    operator,
                    idle,
                    signals,
                    server=server,
                    endpoints=open_listeners(listeners),
                    webhooks=webhook.serving(operator, lingers=lingers) if webhook is not None else None,
                    status_server=status_server,
                )
            )
        finally:
            signals.enforce_deadline(status)
        # Cancel tasks here, because closing the runner would wait for them without a timeout.
        unstoppable = runner.run(_cancel_tasks())
        if stuck := [f"{what} is still running in a thread" for what in operator.stuck()] + unstoppable:
            click.get_current_context().close()  # removes the embedded server's kubeconfig
            # The interpreter would wait forever for the threads, and the runner for the tasks.
            exit_with_leftovers(stuck, status)
    return status


def _serving_parent(link: socket.socket, operator: Operator) -> contextlib.AbstractAsyncContextManager[None]:
    from opkit._cli.supervisor.responses import serving_parent

    return serving_parent(link, operator)


def _run_processes(
    count: int,
    endpoints: EndpointOptions,
    webhook: WebhookOptions | None,
    server: Callable[[Callable[[], None]], contextlib.AbstractAsyncContextManager[None]],
) -> int:
    """
    Run `count` child processes with this command line, serve their merged endpoints, and return the exit status.

    `server` takes a function that stops the processes, and returns the embedded API server to run.
    """
    from opkit._cli.supervisor import parent
    from opkit._cli.supervisor.supervisor import Supervisor
    from opkit._cli.supervisor.worker import log_lock

    async def main(lock_file: int, sockets: list[socket.socket]) -> int:
        supervisor = Supervisor(count, lock_file, endpoints.port("--trigger"), [one.fileno() for one in sockets])
        listeners = endpoints.listeners(parent.merged_routes(supervisor)) if endpoints.requested else []
        return await parent.run(supervisor, server=server(supervisor.stop), endpoints=open_listeners(listeners))

    bound: contextlib.AbstractContextManager[list[socket.socket]]
    bound = webhook.bound() if webhook is not None else contextlib.nullcontext([])
    with bound as sockets, asyncio.Runner(loop_factory=_loop_factory()) as runner, log_lock() as (file, lock):
        use_log_lock(lock)
        return runner.run(main(file, sockets))


def _loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """Return uvloop's loop factory if uvloop is installed."""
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
    endpoints: contextlib.AbstractAsyncContextManager[object],
    webhooks: contextlib.AbstractAsyncContextManager[object] | None,
    status_server: contextlib.AbstractAsyncContextManager[object],
) -> int:
    loop = asyncio.get_running_loop()
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(signals.handling(loop))
        # Importing kopf can take seconds, which the watchdog and the probes would report as a blocked loop.
        import_library("opkit._client.remote")
        # Start the watchdog first, since startup handlers can block the loop too.
        stack.enter_context(Watchdog(loop, shutdown_timeout=signals.time_left, give_up=signals.give_up))
        if server is not None:
            await stack.enter_async_context(server)
        # Serve from before startup until after shutdown, so that probes and the final scrape succeed.
        await stack.enter_async_context(endpoints)
        if webhooks is not None:
            await stack.enter_async_context(webhooks)
        await stack.enter_async_context(status_server)
        waiting = asyncio.create_task(idle.run(), name="until idle") if idle else None
        try:
            await operator.run()
        except ApiError as error:
            raise CredentialsError(
                f"the API server rejected the credentials ({error}); check the kubeconfig in "
                f"{os.environ.get('KUBECONFIG') or '~/.kube/config'}"
            ) from error
        finally:
            if waiting is not None:
                waiting.cancel()
    return idle.report() if idle is not None else 0


async def _cancel_tasks() -> list[str]:
    """Cancel the tasks that handlers left running, and describe those that ignore cancellation."""
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    pending = (await asyncio.wait(tasks, timeout=_CANCEL_TIMEOUT))[1] if tasks else set()
    return [f"the task {task.get_name()} ignores cancellation" for task in pending]


def _reserve_embedded(
    applied: tuple[str, ...], data: str | None, kubeconfig: Path | None, namespaces: tuple[str, ...]
) -> Embedded:
    """
    Reserve a port and kubeconfig for the embedded API server, and set KUBECONFIG until the command ends.

    Call this before loading the handlers and kopf, because the `kubernetes` client reads KUBECONFIG when it is
    imported. The files of --apply are read too, so that an invalid one is reported before those slow imports.
    """
    # Imported lazily, because an operator on a real cluster does not need them.
    from opkit._apiserver.http import manifests
    from opkit._apiserver.http.embedded import reserve

    command = click.get_current_context()
    reservation = command.with_resource(reserve())
    command.with_resource(embedded_environment(reservation.kubeconfig))
    with report_errors():
        objects = manifests.load(applied)
    from opkit._cli.embedded_server import Embedded

    return Embedded(reservation, objects, data, kubeconfig, namespaces, _loop_factory())
