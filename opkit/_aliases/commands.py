"""Keep the legacy options and environment variables of the commands working, without showing them in the help."""

from __future__ import annotations

import functools
import re
from collections.abc import Sequence

import click

from opkit._aliases.names import COMMANDS, JSON_FLAG, OPTIONS, VARIABLES


@functools.cache
def with_legacy_options(command: click.Command) -> click.Command:
    """Make a command accept its legacy options and variables, and return it."""
    renamed = OPTIONS.get(str(command.name), {})
    command.context_settings["token_normalize_func"] = lambda word: renamed.get(word, word)
    for old, new in COMMANDS.items():
        if command.name == new:  # click derives the variables of options from the command's name
            command.context_settings["auto_envvar_prefix"] = f"OPKIT_{old.upper()}"
    if command.name in JSON_FLAG:
        command.params.append(click.Option(["--json", "output"], flag_value="json", hidden=True))
    options = {f"OPKIT_RUN_{one.name}".upper(): one for one in command.params}
    for old, new in VARIABLES.items() if command.name in ("run", "dev") else ():
        options[new].envvar = [new, old]
    return command


def note_ambiguous_namespace(command: str, args: Sequence[str]) -> None:
    """Say what `--namespace` means in a command where, unlike in `opkit run`, it does not limit the operator."""
    flags = {word.partition("=")[0] if word.startswith("--") else word[:2] for word in args}
    is_ambiguous = OPTIONS.get(command, {}).get("namespace") == "operator-namespace" and "--namespace" in flags
    if is_ambiguous and flags.isdisjoint({"-n", "--watch-namespace", "-A", "--all-namespaces"}):
        # As a comment, because a script may mix this stream with the printed manifests.
        click.echo(
            "# --namespace means --operator-namespace: the operator still watches all namespaces, which needs a "
            "ClusterRole; to limit it, add --watch-namespace",
            err=True,
        )


def names_legacy_release(text: str) -> bool:
    """Return whether a Dockerfile, dependency file or lock file installs the release that has only the legacy names."""
    return re.search(r'opkit_k8s-0\.1\.0-|name = "opkit-k8s"\s+version = "0\.1\.0"', text) is not None


def in_legacy_form(argument: str) -> str:
    """Return an argument of `opkit run`, such as `--ui=:8091`, as every release accepts it."""
    legacy = {new: old for old, new in OPTIONS["run"].items()}
    option, _, value = argument.removeprefix("--").partition("=")
    if not (argument.startswith("--") and value):
        return argument
    return f"--{legacy.get(option, option)}={legacy.get(value, value) if option == 'leader-election' else value}"
