"""Implement the options of `opkit run` that select its cluster: a kubeconfig, or the embedded API server."""

import asyncio
import functools
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
import msgspec

from opkit._cli.collector import long_lived_objects
from opkit._cli.connection_options import embedded_environment
from opkit._cli.output import report_errors
from opkit._logging import get_logger
from opkit._registry.plan.plan import Plan
lazy from opkit._apiserver.embedded import manifests
lazy from opkit._apiserver.embedded.manifests import files_in
lazy from opkit._apiserver.embedded.server import reserve
lazy from opkit._cli.embedded.server import Embedded
lazy from opkit._files.crd_files import crds_in
lazy from opkit._generate.crds.supplied_crds import check_supplied_crds


class ClusterOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Store which cluster the operator connects to, and the files of an embedded one."""

    kubeconfig: str | None
    context: str | None
    embedded: bool
    apply: tuple[str, ...]
    data: str | None
    write_kubeconfig: Path | None

    def check(self) -> None:
        """Raise `UsageError` for options that can't be combined."""
        if self.embedded:
            if self.kubeconfig or self.context:
                raise click.UsageError("--kubeconfig and --context can't be combined with --embedded")
        elif self.apply:
            raise click.UsageError("--apply only works with --embedded; for a real cluster, use `kubectl apply -f`")
        elif self.data:
            raise click.UsageError("--data only works with --embedded")
        elif self.write_kubeconfig:
            raise click.UsageError("--write-kubeconfig only works with --embedded")

    def selected_kubeconfig(self) -> str | None:
        """Return the operator's kubeconfig. Call it after the embedded server is reserved."""
        # An explicit kubeconfig takes precedence over login handlers and a pod's service account.
        return os.environ["KUBECONFIG"] if self.embedded else self.kubeconfig

    def check_applied_crds(self, plan: Plan) -> None:
        """Compare the CRDs of --apply with the operator's classes. Raises `RegistrationError`."""
        if self.apply and plan.classes:
            files = (file for path in self.apply for file in files_in(Path(path)))
            for warning in check_supplied_crds(plan, crds_in(files)):
                get_logger("opkit.operator").warning("%s.", warning)

    def reserve_embedded(
        self, namespaces: tuple[str, ...], loop_factory: Callable[[], asyncio.AbstractEventLoop] | None
    ) -> Embedded:
        """
        Reserve a port and kubeconfig for the embedded API server, and set KUBECONFIG until the command ends.

        Call this before loading the handlers and kopf, because the `kubernetes` client reads KUBECONFIG when it is
        imported. The files of --apply are read too, so that an invalid one is reported before those slow imports.
        """
        command = click.get_current_context()
        with long_lived_objects():  # this imports the server
            reservation = command.with_resource(reserve())
        command.with_resource(embedded_environment(reservation.kubeconfig))
        with report_errors():
            objects = manifests.load(self.apply)
        return Embedded(reservation, objects, self.data, self.write_kubeconfig, namespaces, loop_factory)


def cluster_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options that select the cluster, which the command receives as `cluster`."""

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
    @functools.wraps(function)
    def wrapper(**options: Any) -> Any:
        cluster = ClusterOptions(
            **{field.name: options.pop(field.name) for field in msgspec.structs.fields(ClusterOptions)}
        )
        cluster.check()
        return function(cluster=cluster, **options)

    return wrapper
