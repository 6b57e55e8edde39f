"""
Implement the `opkit` command line.

Each command is in the module of the same name. That module is imported only when the command runs, so that `opkit
version` does not have to load the API client.
"""

import functools
import importlib
import sys
from collections.abc import Sequence
from typing import Any
lazy import difflib

import click

from opkit._cli.collector import collect_rarely as collect_rarely
from opkit._cli.collector import long_lived_objects
from opkit._cli.output import WHOLE_PROCESS, echo
lazy from opkit import _kopf_version as kopf_version
lazy from opkit.errors import StartupError

_COMMANDS = {
    "init": "Create a new operator project.",
    "run": "Run an operator from handler files.",
    "dev": "Run an operator, and restart it when its files change.",
    "status": "Show the status of a running operator.",
    "explain": "Show why an object was or was not reconciled.",
    "lease": "Show the leader replica, or the shards of each replica.",
    "queue": "List the reconcile requests in a shared work queue.",
    "check": "Validate the handlers and list their controllers.",
    "generate": "Generate CRDs, RBAC, a Deployment and a Dockerfile.",
    "rbac-check": "List the RBAC permissions that an operator lacks.",
    "fence": "Print an admission policy that rejects non-leader writes.",
    "apiserver": "Run the embedded API server without an operator.",
    "adopt-from-kopf": "Remove kopf's finalizer and annotations from objects.",
    "version": "Show the versions of opkit, kopf and Python.",
}

# The commands that import kopf, or start a process that does. `check` reports a wrong kopf among its results.
_NEED_KOPF = ("init", "run", "dev", "lease", "generate", "rbac-check", "adopt-from-kopf")


class _Commands(click.Group):
    """Load subcommands lazily, and print their errors as one line."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in _COMMANDS:
            return None
        name = cmd_name.replace("-", "_")
        with long_lived_objects():
            command: click.Command = getattr(importlib.import_module(f"opkit._cli.{name}"), name)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        # click suggests only commands that are already loaded.
        if args[0] not in _COMMANDS and not args[0].startswith("-") and not ctx.resilient_parsing:
            similar = difflib.get_close_matches(args[0], _COMMANDS, n=1)
            hint = f"Did you mean {similar[0]!r}?" if similar else "Run `opkit --help` to list the commands."
            ctx.fail(f"No such command {args[0]!r}. {hint}")
        if args[0] in _NEED_KOPF and not ctx.resilient_parsing:
            try:
                kopf_version.require_supported()
            except StartupError as error:
                raise click.ClickException(str(error)) from None
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl(list(_COMMANDS.items()))

    def main(
        self,
        args: Sequence[str] | None = None,
        prog_name: str | None = None,
        complete_var: str | None = None,
        standalone_mode: bool = True,
        **extra: Any,
    ) -> Any:
        if args is None and standalone_mode:
            extra.setdefault("obj", WHOLE_PROCESS)
            collect_rarely()
        run = functools.partial(super().main, args, prog_name, complete_var, standalone_mode=False, **extra)
        if not standalone_mode:
            return run()
        try:
            status: object = run()
        except click.exceptions.NoArgsIsHelpError as error:
            error.show()
            sys.exit(error.exit_code)
        except click.ClickException as error:
            # Omit the usage lines that click would print before the error.
            echo(f"Error: {error.format_message()}", err=True)
            sys.exit(error.exit_code)
        except click.Abort:
            echo("Aborted.", err=True)
            sys.exit(1)
        sys.exit(status if isinstance(status, int) else 0)


def _show_version(context: click.Context, _parameter: click.Parameter, asked: bool) -> None:
    if asked and not context.resilient_parsing:
        context.invoke(importlib.import_module("opkit._cli.version").version)
        context.exit()


@click.command(
    cls=_Commands,
    no_args_is_help=True,
    context_settings={"help_option_names": ["-h", "--help"], "auto_envvar_prefix": "OPKIT"},
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_version,
    help="Show the versions of opkit, kopf and Python.",
)
def main() -> None:
    """Build, run and inspect Kubernetes operators written as Python functions."""
