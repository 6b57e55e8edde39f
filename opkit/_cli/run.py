"""Implement `opkit run`, which runs an operator from handler files until it receives a signal."""

import asyncio
import contextlib
import functools
import os
import socket
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click

from opkit._cli.collector import long_lived_objects
from opkit._cli.connection_options import chosen_cluster
from opkit._cli.logs import LogFormat, configure, show_kopf_logs, use_log_lock
from opkit._cli.output import report_errors
from opkit._cli.reload.worker import current_dev_child
from opkit._cli.run_options.cluster import ClusterOptions, cluster_options
from opkit._cli.run_options.election import election_options, kopf_options
from opkit._cli.run_options.endpoints import EndpointOptions, OperatorRoutes, endpoint_options, open_listeners
from opkit._cli.run_options.kopf_variables import KopfVariables
from opkit._cli.run_options.queue import QueueOptions, queue_options
from opkit._cli.run_options.variables import reject_unknown_variables
from opkit._cli.run_options.webhooks import WebhookOptions, check_webhooks, webhook_options
from opkit._cli.signals import Signals, default_signals_in_forks, exit_for_handover, exit_with_leftovers
from opkit._cli.supervisor.membership import current_worker
from opkit._core.api import namespace_patterns
from opkit._core.config.settings import LeaderElectionMode, ReconcileStrategy, Settings
from opkit._endpoints.status.local_socket import serving_status
from opkit._generate.deployment_options.record import flags
from opkit._generate.deployment_options.table import ALL_NAMESPACES, LEADER_ELECTION, OPTIONS, WATCH_NAMESPACE
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._logging import get_logger
from opkit._registry.loader import load
from opkit._registry.loader.isolation import import_library
from opkit._runtime.operator import Operator
from opkit._runtime.watchdog import Watchdog
from opkit.errors import ApiError, CredentialsError
lazy from opkit._cli.embedded.server import Embedded
lazy from opkit._cli.embedded.webhooks import serving
lazy from opkit._cli.supervisor.endpoints import MergedRoutes
lazy from opkit._cli.supervisor.supervisor import Supervisor, run_parent
lazy from opkit._cli.supervisor.worker import log_lock, serving_parent
lazy from opkit._cli.until_idle import IdleWatch, Summary

logger = get_logger("opkit.run")

# Seconds to wait for cancelled tasks at exit.
_CANCEL_TIMEOUT = 1.0

type _Servers = Sequence[contextlib.AbstractAsyncContextManager[object] | None]
"""The servers that run beside the operator, in the order in which they start."""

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
    @click.option("--log-prefix/--no-log-prefix", default=None, help="Put `Kind [namespace/name]` before messages.")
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
    """Check opkit's variables, apply kopf's, and keep the raw arguments, from which `--until-idle` prints a command."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[__name__] = list(args)
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        reject_unknown_variables(ctx)
        ctx.meta[KopfVariables.__name__] = KopfVariables(ctx)
        return super().invoke(ctx)


@click.command(cls=_Run)
@click.argument("paths", nargs=-1)
@click.option("-m", "--module", multiple=True, help="A module with handlers. May be repeated.")
@flags([WATCH_NAMESPACE, ALL_NAMESPACES], for_run=True)
@cluster_options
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
@endpoint_options
@webhook_options
@flags([option for option in OPTIONS if option.setting], for_run=True)
@election_options
@queue_options
@kopf_options
@_logging_options
def run(
    paths: tuple[str, ...],
    module: tuple[str, ...],
    watch_namespace: tuple[str, ...],
    all_namespaces: bool,
    cluster: ClusterOptions,
    until_idle: bool,
    timeout: float | None,
    strategy: str | None,
    parallel: int | None,
    processes: int | None,
    endpoints: EndpointOptions,
    webhook: WebhookOptions | None,
    identity: str | None,
    queue: QueueOptions,
    **deployment: Any,
) -> int:
    """
    Run an operator from the handlers in PATHS (default: handlers.py) until it receives a signal.

    The first SIGINT or SIGTERM lets running handlers finish; the second stops the process immediately.

    Example: opkit run handlers.py --watch-namespace shop --metrics :8080
    """
    _check_usage(watch_namespace, all_namespaces, until_idle, timeout, processes)
    worker = current_worker()
    # A child process uses its parent's server.
    has_server = cluster.embedded and worker is None and current_dev_child() is None
    own_server = cluster.reserve_embedded(watch_namespace, _loop_factory()) if has_server else None
    if worker is None and processes is not None and processes > 1:
        if own_server is None:
            return _run_processes(processes, endpoints, webhook, lambda stop: contextlib.nullcontext())
        plan = load(paths, module).compile()  # for its CRDs and webhooks: the handlers run in the child processes
        cluster.check_applied_crds(plan)
        return _run_processes(processes, endpoints, webhook, functools.partial(own_server.for_processes, plan))
    link = worker.open_link() if worker is not None else None
    # Errors above are usage errors (exit status 2); errors below are in the user's files.
    settings = _settings(strategy, parallel, identity, queue, deployment)
    kubeconfig = cluster.selected_kubeconfig()
    # For the clients that the modules create. The embedded server's kubeconfig is already selected.
    with chosen_cluster(cluster.kubeconfig, cluster.context):
        registry = load(paths, module)
    summary = Summary() if until_idle else None
    operator = Operator(
        registry=registry,
        settings=settings,
        namespaces=watch_namespace,
        clusterwide=all_namespaces,
        observers=[summary] if summary else [],
        kubeconfig=kubeconfig,
        context=cluster.context,
        on_stuck=exit_for_handover,
        pod_identity=worker.pod_identity if worker is not None else PodIdentity.here(port=endpoints.port("--trigger")),
    )
    _prepare_kopf(
        operator, is_standalone=cluster.embedded or deployment[LEADER_ELECTION.run_name] == LeaderElectionMode.NONE
    )
    if cluster.embedded:
        operator._internals.needs_names = False
        _report_other_credentials(operator, kubeconfig)
    if worker is None:
        cluster.check_applied_crds(operator.plan)
    check_webhooks(operator.plan, webhook, is_embedded=cluster.embedded)
    listeners = endpoints.listeners(OperatorRoutes(operator))
    idle = IdleWatch(operator, summary, timeout) if summary is not None else None
    if (dev_child := current_dev_child()) is not None:
        dev_child.wait_for_start(operator, watch_namespace)
    # Set the signals of forks before user code can fork.
    with chosen_cluster(kubeconfig, cluster.context), default_signals_in_forks():
        lingers = dev_child is None and not until_idle
        servers = [
            _embedded_server(own_server, operator, idle, str(kubeconfig)) if cluster.embedded else None,
            open_listeners(listeners),
            webhook.serving(operator, lingers=lingers) if webhook is not None else None,
            serving_status(operator) if link is None else serving_parent(link, operator),
        ]
        return _run_operator(operator, idle, servers)


def _check_usage(
    watch_namespace: tuple[str, ...],
    all_namespaces: bool,
    until_idle: bool,
    timeout: float | None,
    processes: int | None,
) -> None:
    if watch_namespace and all_namespaces:
        raise click.UsageError("either --watch-namespace or --all-namespaces can be used, not both")
    if problem := namespace_patterns.separate_exclusion(namespace_patterns.split(watch_namespace)):
        raise click.UsageError(f"--watch-namespace: {problem}")
    if timeout is not None and not until_idle:
        raise click.UsageError("--timeout only works with --until-idle")
    if processes is not None and sys.platform == "win32":
        raise click.UsageError("--processes does not work on Windows")


def _settings(
    strategy: str | None, parallel: int | None, identity: str | None, queue: QueueOptions, deployment: dict[str, Any]
) -> Settings:
    worker = current_worker()
    settings = Settings() if worker is None else worker.settings()
    if strategy is not None:
        settings.reconcile.strategy = ReconcileStrategy(strategy)
    if parallel is not None:
        settings.parallel.limit = parallel
    if identity is not None:
        settings.leader_election.identity = identity
    for option in OPTIONS:
        option.apply(settings, deployment.get(option.run_name))
    queue.apply(settings)
    return settings


def _prepare_kopf(operator: Operator, *, is_standalone: bool) -> None:
    """Report on kopf's variables, and set up logging and peering for kopf's handlers. Raises `UsageError`."""
    if (worker := current_worker()) is None or worker.number == 1:
        variables: KopfVariables = click.get_current_context().meta[KopfVariables.__name__]
        variables.report(has_kopf_handlers=bool(operator.plan.kopf_handlers))
    if operator.plan.kopf_handlers:
        show_kopf_logs()
        if is_standalone:
            operator.settings.kopf.peering.standalone = True


def _report_other_credentials(operator: Operator, kubeconfig: str | None) -> None:
    """Log what in the handlers would select another cluster than the embedded one."""
    if os.environ.get("KUBECONFIG") != kubeconfig:
        logger.warning(
            "A handler module changed KUBECONFIG, so clients that it creates may connect to another cluster; "
            "use os.environ.setdefault instead."
        )
    if operator.plan.logins or any(handler.kind == "login" for handler in operator.plan.kopf_handlers):
        logger.info("Login handlers are skipped: the operator connects only to the embedded API server.")


def _embedded_server(
    own_server: Embedded | None, operator: Operator, idle: IdleWatch | None, kubeconfig: str
) -> contextlib.AbstractAsyncContextManager[None] | None:
    """Return this process's embedded API server, or else the listener at which its parent's one calls the webhooks."""
    if own_server is not None:
        return own_server.for_operator(operator, idle, click.get_current_context().meta[__name__])
    if not operator.plan.has_webhooks:
        return None
    worker = current_worker()
    return serving(operator, Path(kubeconfig), worker.number if worker is not None else 0)


def _run_operator(operator: Operator, idle: IdleWatch | None, servers: _Servers) -> int:
    """Run an operator in this process, and return the exit status."""
    signals = Signals(operator, is_child=current_worker() is not None)
    status = 1
    with asyncio.Runner(loop_factory=_loop_factory()) as runner:
        try:
            status = runner.run(_run(operator, idle, signals, servers))
        finally:
            signals.enforce_deadline(status)
        # Cancel tasks here, because closing the runner would wait for them without a timeout.
        unstoppable = runner.run(_cancel_tasks())
        if stuck := [f"{what} is still running in a thread" for what in operator.stuck()] + unstoppable:
            click.get_current_context().close()  # removes the embedded server's kubeconfig
            # The interpreter would wait forever for the threads, and the runner for the tasks.
            exit_with_leftovers(stuck, status)
    return status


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

    async def main(lock_file: int, sockets: list[socket.socket]) -> int:
        supervisor = Supervisor(count, lock_file, endpoints.port("--trigger"), [one.fileno() for one in sockets])
        listeners = endpoints.listeners(MergedRoutes(supervisor.children)) if endpoints.requested else []
        return await run_parent(supervisor, server=server(supervisor.stop), endpoints=open_listeners(listeners))

    bound: contextlib.AbstractContextManager[list[socket.socket]]
    bound = webhook.bound() if webhook is not None else contextlib.nullcontext([])
    with bound as sockets, asyncio.Runner(loop_factory=_loop_factory()) as runner, log_lock() as (file, lock):
        use_log_lock(lock)
        return runner.run(main(file, sockets))


def _loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    try:
        import uvloop
    except ImportError:
        return None
    factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    return factory


async def _run(operator: Operator, idle: IdleWatch | None, signals: Signals, servers: _Servers) -> int:
    loop = asyncio.get_running_loop()
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(signals.handling(loop))
        # Importing kopf can take seconds, which the watchdog and the probes would report as a blocked loop.
        with long_lived_objects():
            import_library("opkit._client.remote")
            import_library("aiohttp.web")  # for `opkit status`; later, a handler's html.py would get in its way
        # Start the watchdog first, since startup handlers can block the loop too.
        stack.enter_context(Watchdog(loop, shutdown_timeout=signals.time_left, give_up=signals.give_up))
        # Serve from before startup until after shutdown, so that probes and the final scrape succeed.
        for server in servers:
            if server is not None:
                await stack.enter_async_context(server)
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
