"""
Define the options that `opkit generate` and `opkit rbac-check` share: the operator's name, namespaces and Lease.

Options that `opkit run` also has use the same names.
"""

import dataclasses
import functools
import textwrap
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click

from opkit._cli.output import Failure, UsageFailure, report_errors, with_relative_paths
from opkit._cli.project_options import is_from_project, with_project_defaults
from opkit._core.api import namespace_patterns
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit._files import reader
from opkit._files.crd_files import distinct_crds, find_crds, read_named_crds
from opkit._generate.crds.crd_validation import checked_plan
from opkit._generate.crds.supplied_crds import check_supplied_crds
from opkit._generate.deployment_options import table
from opkit._generate.deployment_options.installation import Certificates, Installation
from opkit._generate.deployment_options.record import Decorator, Option, flags
from opkit._generate.image.build_context import BuildContext
from opkit._generate.kinds import Kinds, kinds_in_files
from opkit._registry.loader.source_files import default_handlers_file
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resource_names import singular_of
from opkit._registry.plan.unsupported import needing_one_leader
from opkit._registry.registry import Registry
from opkit.errors import OpkitError, RegistrationError
lazy from opkit._generate.image.opkit_source import OpkitSource

Load = Callable[[Sequence[str], Sequence[str]], Registry]

RBAC_OPTIONS = [option for option in table.OPTIONS if option.affects_rbac]

crds_option = click.option(
    "--crds",
    metavar="PATH",
    multiple=True,
    type=click.Path(path_type=Path),
    help="A file or directory with CRDs that the handlers use, to look up their names and scopes. May be repeated.",
)


def installation_options(load: Load, records: Sequence[Option]) -> Decorator:
    """
    Return a decorator that adds these deployment options, and loads the operator's handlers.

    The command receives the results as `plan`, `source` and `installation`, and the paths of `--crds` as `crds`.
    """
    return functools.partial(_with_installation, load, records)


def _with_installation(load: Load, records: Sequence[Option], function: Callable[..., Any]) -> Callable[..., Any]:
    @click.option("-m", "--module", "modules", multiple=True, help="A module with handlers. May be repeated.")
    @click.option(
        "--build-context",
        metavar="DIR",
        help="The project's directory, from which the image is built.  [default: that of the handlers]",
    )
    @crds_option
    @flags(records)
    @click.option("-d", "--debug", is_flag=True, help="Show tracebacks.")
    @functools.wraps(function)
    def wrapper(paths: tuple[str, ...], modules: tuple[str, ...], debug: bool, **options: Any) -> Any:
        given = {record: options.pop(record.name) for record in records}
        served = _watched_namespaces(given[table.WATCH_NAMESPACE], clusterwide=given[table.ALL_NAMESPACES])
        with report_errors(debug=debug):
            handler_paths = paths or (() if modules else (str(default_handlers_file()),))
            registry = load(handler_paths, modules)
            plan = checked_plan(registry)
            source = BuildContext.of(handler_paths, modules, options.pop("build_context"))
            if ignoring := table.IGNORE_KOPF_HANDLERS.arguments(given[table.IGNORE_KOPF_HANDLERS]):
                settings = Settings()
                settings.ignore_kopf_handlers = True
                plan = registry.compile(settings)
                source = dataclasses.replace(source, handlers=(*source.handlers, *ignoring))
            installation = _installation(plan, source.handlers, given | {table.WATCH_NAMESPACE: served})
            return function(plan=plan, source=source, installation=installation, **options)

    return wrapper


@click.command()
@click.argument("paths", nargs=-1, is_eager=True, callback=with_project_defaults)
@flags(RBAC_OPTIONS)
@click.option("--observed")
def _rbac_parser(**_options: Any) -> None:
    """Parse the options that change the RBAC rules."""


def project_installation(plan: Plan, folders: Sequence[Path]) -> tuple[Installation, str | None]:
    """
    Return the installation and the `--observed` file from which `opkit generate` derives RBAC rules without options.

    `folders` contain the handlers. Raises `OpkitError` if their project's `[tool.opkit]` is invalid.
    """
    try:
        with _rbac_parser.make_context("generate", ["--", *map(str, folders)]) as context:
            given = {record: context.params[record.name] for record in RBAC_OPTIONS}
            served = _watched_namespaces(given[table.WATCH_NAMESPACE], clusterwide=given[table.ALL_NAMESPACES])
            name = given[table.NAME] or _default_name(plan) or "operator"
            installation = _installation(plan, (), given | {table.WATCH_NAMESPACE: served, table.NAME: name})
            return installation, context.params["observed"]
    except click.ClickException as error:
        raise OpkitError(f"can't derive the RBAC rules from [tool.opkit]: {error.format_message()}") from None


def _installation(plan: Plan, handlers: tuple[str, ...], given: dict[Option, Any]) -> Installation:
    """Return the installation for the given options, with the defaults that depend on others. Raises `UsageError`."""
    name = given[table.NAME] or _default_name(plan)
    if name is None:
        raise click.UsageError("no handler names a resource after which the operator could be named; pass --name")
    mode = _election_mode(given[table.LEADER_ELECTION], given[table.LEASE])
    if mode == LeaderElectionMode.SHARDED and (problems := list(needing_one_leader(plan, "shards"))):
        raise RegistrationError(problems)
    has_only_webhooks = plan.has_only_webhooks
    if has_only_webhooks and mode not in (None, LeaderElectionMode.NONE):
        click.echo("leader election is omitted, because all replicas serve the webhooks", err=True)
        mode = None
    is_election_default = mode is None and not has_only_webhooks
    values: dict[Option, Any] = given | {
        table.NAME: name,
        table.OPERATOR_NAMESPACE: given[table.OPERATOR_NAMESPACE] or f"{name}-system",
        table.IMAGE: given.get(table.IMAGE) or f"{name}:latest",
        table.LEADER_ELECTION: LeaderElectionMode.SINGLE.value if is_election_default else mode,
        table.METRICS_TOKEN: given[table.METRICS_TOKEN] or None,
        table.WEBHOOK_CERTS: Certificates(given[table.WEBHOOK_CERTS]) if plan.has_webhooks else None,
    }
    for option, value in values.items():
        option.validate(value)
    if plan.has_webhooks and not name[0].isalpha():
        raise click.UsageError(f"--name {name!r} must start with a letter, because it names a Service")
    for option in (table.METRICS_FROM, table.WEBHOOK_FROM):
        if given.get(option) and given[table.NETWORK_POLICY] is None:
            raise click.UsageError(f"--{option.key} only works with --network-policy")
    certificates = given.get(table.METRICS_TLS)
    token_source = values[table.METRICS_TOKEN]
    if certificates and token_source and Path(token_source).is_relative_to(certificates):
        raise click.UsageError("--metrics-token and --metrics-tls each mount a Secret; give them separate directories")
    replicas = values.pop(table.REPLICAS, None)
    installation = Installation(
        name=name,
        namespace=values[table.OPERATOR_NAMESPACE],
        image=values[table.IMAGE],
        handlers=handlers,
        is_named=bool(given[table.NAME]),
        is_namespace_named=bool(given[table.OPERATOR_NAMESPACE]),
        has_only_webhooks=has_only_webhooks,
        is_election_default=is_election_default,
    )
    return _with_replicas(installation.with_options(values), replicas)


def _watched_namespaces(served: tuple[str, ...], *, clusterwide: bool) -> tuple[str, ...]:
    """Return the namespaces to watch, where the command line overrides either option of the project."""
    if served and clusterwide:
        if is_from_project("served") == is_from_project("clusterwide"):
            raise click.UsageError("either --watch-namespace or --all-namespaces can be used, not both")
        if is_from_project("served"):
            return ()
    if problem := namespace_patterns.separate_exclusion(served):
        raise click.UsageError(f"--watch-namespace: {problem}")
    return served


def _election_mode(mode: str | None, lease: str | None) -> str | None:
    """Return the leader election mode. Naming a Lease selects `single`, unless a mode with equal priority is named."""
    is_overridden = mode == LeaderElectionMode.NONE and is_from_project("mode") and not is_from_project("lease")
    return LeaderElectionMode.SINGLE.value if lease is not None and (mode is None or is_overridden) else mode


def _with_replicas(installation: Installation, replicas: int | None) -> Installation:
    if installation.allows_several_pods or replicas in (None, 1):
        return dataclasses.replace(installation, replica_count=replicas)
    if is_from_project("replicas") and not installation.is_elected and not is_from_project("mode"):
        return installation  # the command line has switched off leader election
    cause = "need an explicit leader election mode" if installation.is_elected else "would each reconcile every object"
    raise click.UsageError(f"{replicas} replicas {cause}; add --leader-election single")


def opkit_source_option(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add `--opkit-source`, which the command receives as `opkit_source`."""

    def parse(context: click.Context, parameter: click.Parameter, text: str | None) -> OpkitSource | None:
        try:
            return None if text is None else OpkitSource.parse(text)
        except ValueError as error:
            raise click.BadParameter(str(error)) from error

    return click.option(
        "--opkit-source",
        metavar="URL|WHEEL",
        callback=parse,
        help="The URL or wheel from which the image installs opkit.  [default: a wheel of this opkit, written "
        "into the project]",
    )(function)


def _print_warning(text: str) -> None:
    # As a comment, because a script may mix this stream with the manifests.
    click.echo(textwrap.indent(f"Warning: {text}", "# "), err=True)


def known_kinds(
    plan: Plan, source: BuildContext, crds: Sequence[Path], report: Callable[[str], None] = _print_warning
) -> Kinds:
    """
    Return a lookup of the resources that are built in, declared as classes, in `crds`, or beside the handlers.

    `report` gets the warnings about classes with another kind than their CRDs. Raises `RegistrationError`.
    """
    files = [*(handler.file for handler in plan.handlers()), *(handler.file for handler in plan.kopf_handlers)]
    own = (Path(file).absolute().parent for file in files)
    folders = [*sorted({folder for folder in own if folder.is_relative_to(source.folder)}), source.folder]
    warn = functools.cache(functools.partial(click.echo, err=True))  # a named file may also be beside the handlers
    try:
        named = read_named_crds(crds, warn)
    except reader.FileError as error:
        raise UsageFailure(f"--crds {error}") from error
    chosen = list(distinct_crds(named, warn))
    try:
        nearby = list(find_crds(folders, warn))
    except reader.FileError as error:
        raise Failure(str(error)) from error
    for warning in check_supplied_crds(plan, [*named, *nearby]):
        report(str(with_relative_paths(warning)))
    return Kinds(plan.definitions, kinds_in_files([*chosen, *nearby], warn), plan.placeholder_crds)


def _default_name(plan: Plan) -> str | None:
    """Return the default operator name: the singular of the first handled resource, plus `-operator`."""
    # Indexes and event handlers are usually for secondary resources.
    hosted = sorted(plan.kopf_handlers, key=lambda one: one.kind in ("index", "event"))
    named = [*(one.resource for one in plan.resources), *(one.resource for one in hosted if one.resource)]
    names = [*(one.name for one in named if not one.is_wildcard), *(one.plural for one in plan.conversions)]
    names += [one.resource.name for one in plan.webhooks]
    names += [str(one.group).partition(".")[0] for one in named if one.is_wildcard]
    return f"{singular_of(names[0].lower())}-operator" if names else None
