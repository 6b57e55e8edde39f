"""
The command line: `opkit run`, `status`, `explain`, `lease`, `check`, `generate` and the others.

    init           a new project
    run            the operator, until a signal ends it
    dev            the same while its author writes: started anew whenever a file changes
    status         what a running operator does
    explain        why it did, or did not, reconcile an object
    lease          which replica works
    backlog        what waits in a shared queue
    check          the compiled plan, or every problem
    generate       its manifests and its Dockerfile
    rbac_check     which of its rights are missing
    fence          a policy for the API server, against replicas without their Lease
    apiserver      the embedded API server alone
    adopt_from_kopf  removes what kopf has left on objects
    version        which opkit this is

and what they are made of:

    failure        errors as one line and an exit status
    connecting     which cluster is meant
    namespaces     the values of -n
    doors          what is served to the outside, and where
    dev_page       where the page of `opkit dev` is, and who opens it
    installing     how an operator is put into a cluster
    election       how replicas agree on who works
    queueing       which queue several processes share
    kopf_options   options of `kopf run`, and what to use instead
    kopf_traces    what kopf leaves on objects
    asking         how a running operator is reached
    replicas       who works, as text
    output         text without control characters
    logs           the formats of logs
    signals        the first one asks to stop, the second ends everything
    signal_thread  hears them while the main thread can't
    fork_signals   what handlers fork has signals of its own
    until_idle     when there is nothing left to do
    tracebacks     the author's part of them
    summary        what was called for which object, and how it ended

A command's module is imported when it is called, so that `opkit version` doesn't wait for the API client.
"""

from __future__ import annotations

import functools
import gc
import importlib
import sys
from collections.abc import Sequence
from typing import Any

import click

from opkit._cli.output import echo

_COMMANDS = {
    "init": "Make a new operator.",
    "run": "Run an operator from handler files.",
    "dev": "Run an operator, and start it anew whenever its files change.",
    "status": "Show what a running operator does.",
    "explain": "Tell why an object was reconciled, or not.",
    "lease": "Show which replica works.",
    "backlog": "Show what waits in a shared queue.",
    "check": "Show the compiled plan, or every problem.",
    "generate": "Generate the manifests of an operator.",
    "rbac-check": "Tell which rights an operator lacks.",
    "fence": "Print a policy against replicas without their Lease.",
    "apiserver": "Run the embedded API server alone, for kubectl.",
    "adopt-from-kopf": "Remove what a kopf operator has left on objects.",
    "version": "Show the versions of opkit, kopf and Python.",
}


def collect_rarely() -> None:
    """
    Set the garbage collector's thresholds to what suits an operator.

    Most of what it allocates lives long and forms no cycles: first its modules, and then the bodies of objects. The
    usual thresholds would look through all of them again and again: a third of the time of a large first list.
    """
    gc.set_threshold(50_000, 20, 50)


class _Commands(click.Group):
    """A group of commands, each in the module of its name, whose errors are one line."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in _COMMANDS:
            return None
        if cmd_name == "run":
            collect_rarely()
        name = cmd_name.replace("-", "_")
        command: click.Command = getattr(importlib.import_module(f"opkit._cli.{name}"), name)
        return command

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
        run = functools.partial(super().main, args, prog_name, complete_var, standalone_mode=False, **extra)
        if not standalone_mode:
            return run()
        try:
            status: object = run()
        except click.exceptions.NoArgsIsHelpError as error:
            error.show()
            sys.exit(error.exit_code)
        except click.ClickException as error:
            # Without the usage lines that click puts before it: what is wrong is in this one.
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
    """Kubernetes operators as plain Python functions."""
