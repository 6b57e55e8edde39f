"""Implement `opkit rbac-check`, which lists the RBAC permissions that the current credentials lack."""

import asyncio
import itertools
import os
from collections.abc import Iterable, Mapping
from pathlib import Path

import click

from opkit._cli.connection_options import chosen_cluster
from opkit._cli.installation_options import RBAC_OPTIONS, installation_options, known_kinds
from opkit._cli.loading import load_online
from opkit._cli.output import echo
from opkit._cli.project_options import with_project_defaults
from opkit._client.access_review import is_allowed
from opkit._client.remote import RemoteCluster
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.image.build_context import BuildContext
from opkit._generate.rbac.rules import RoleScope, Rule, plural_warnings, rules_for, scope_warnings
from opkit._registry.plan.plan import Plan

# The maximum number of concurrent access reviews.
_AT_ONCE = 8


def _with_defaults(context: click.Context, argument: click.Parameter, paths: tuple[str, ...]) -> tuple[str, ...]:
    """Set the project's defaults, and in the operator's pod its name and namespace, which Helm may have chosen."""
    with_project_defaults(context, argument, paths)
    name, _, namespace = os.environ.get("OPKIT_INSTALLATION", "").partition(".")
    if namespace and namespace == os.environ.get("POD_NAMESPACE"):
        context.default_map = {**(context.default_map or {}), "name": name, "namespace": namespace}
    return paths


@click.command("rbac-check")
@click.argument("paths", nargs=-1, is_eager=True, callback=_with_defaults)
@installation_options(load_online, RBAC_OPTIONS)
@click.option("--kubeconfig", metavar="FILE", help="The kubeconfig to use instead of KUBECONFIG.")
@click.option("--context", metavar="NAME", help="The kubeconfig context to use instead of the current one.")
def rbac_check(
    plan: Plan,
    source: BuildContext,
    installation: Installation,
    crds: tuple[Path, ...],
    kubeconfig: str | None,
    context: str | None,
) -> int:
    """
    List the RBAC permissions that the handlers in PATHS need and the current credentials lack.

    In a pod, the service account's credentials are checked. The exit status is 1 if a permission is missing. The
    options' defaults come from [tool.opkit] in pyproject.toml.

    Example: opkit rbac-check handlers.py --watch-namespace shop
    """
    kinds = known_kinds(plan, source, crds)
    rules = rules_for(plan, installation, kinds=kinds)
    for warning in (*scope_warnings(kinds, installation), *plural_warnings(kinds)):
        echo(warning, err=True)
    with chosen_cluster(kubeconfig, context):
        missing = asyncio.run(_missing_permissions(rules, kubeconfig, context))
    for line in missing:
        echo(line)
    if not missing:
        echo("No permission is missing.", err=True)
    return 1 if missing else 0


async def _missing_permissions(
    rules: Mapping[RoleScope, Iterable[Rule]], kubeconfig: str | None, context: str | None
) -> list[str]:
    """Return an output line for each permission in `rules` that the current credentials lack."""
    cluster, slots = RemoteCluster(kubeconfig=kubeconfig, context=context), asyncio.Semaphore(_AT_ONCE)

    async def review(scope: RoleScope, rule: Rule, verb: str, name: str | None) -> str | None:
        async with slots:
            if await is_allowed(cluster, verb, rule.group, rule.resource, namespace=scope, name=name):
                return None
        resource = f"{rule.resource}.{rule.group}" if rule.group else rule.resource
        where = "in all namespaces" if scope is None else f"in the namespace {scope}"
        return f"missing: {verb} {resource}{f' {name}' if name else ''} {where}"

    questions = [
        (scope, rule, verb, name)
        for scope, found in rules.items()
        for rule in found
        for verb, name in itertools.product(rule.verbs, rule.names or (None,))
    ]
    await cluster.open()
    try:
        answers = await asyncio.gather(*itertools.starmap(review, questions))
    finally:
        await cluster.close()
    return [answer for answer in answers if answer is not None]
