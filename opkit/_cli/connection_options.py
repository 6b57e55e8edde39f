"""Implement the options that select a cluster or its namespaces, and set the environment for that cluster."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import click

from opkit.errors import CredentialsError
lazy from opkit._client.auth import kubeconfig as files
lazy from opkit._core.api import namespace_patterns
lazy from opkit._generate.deployment_options.table import namespace_list


@contextlib.contextmanager
def chosen_cluster(kubeconfig: str | None, context: str | None) -> Iterator[None]:
    """
    Validate the kubeconfig and the context, and set KUBECONFIG for the duration of the block.

    Programs that handlers start, such as kubectl, then use the same file. Raises `UsageError` if the file or the
    context does not exist.
    """
    if kubeconfig is None and context is None:
        yield
        return
    if context == "" or kubeconfig == "":
        raise click.UsageError(
            f"{'--context' if context == '' else '--kubeconfig'} is empty: specify a name, or omit the option"
        )
    if kubeconfig is not None and not Path(kubeconfig).expanduser().exists():
        raise click.UsageError(f"no such file: {kubeconfig} (given by --kubeconfig)")
    with contextlib.ExitStack() as stack:
        if kubeconfig is not None:
            # Use an absolute path, because a subprocess may have another working directory.
            stack.enter_context(changed_environment(KUBECONFIG=str(Path(kubeconfig).expanduser().absolute())))
        try:
            files.check(path=kubeconfig, context=context)
        except CredentialsError as error:
            raise click.UsageError(str(error)) from error
        yield


def embedded_environment(kubeconfig: Path) -> contextlib.AbstractContextManager[None]:
    """
    Point KUBECONFIG at the embedded API server for the duration of a `with` block.

    The in-cluster variables are unset, so that client libraries and subprocesses in a pod can't reach the real cluster.
    """
    return changed_environment(KUBECONFIG=str(kubeconfig), KUBERNETES_SERVICE_HOST=None, KUBERNETES_SERVICE_PORT=None)


@contextlib.contextmanager
def changed_environment(**variables: str | None) -> Iterator[None]:
    """Set environment variables for the duration of the block. A value of `None` unsets the variable."""

    def update(values: dict[str, str | None]) -> None:
        for name, value in values.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value

    before = {name: os.environ.get(name) for name in variables}
    update(variables)
    try:
        yield
    finally:
        update(before)


def namespace_names(context: click.Context, option: click.Parameter, values: tuple[str, ...]) -> tuple[str, ...]:
    """Return the namespace names of a repeatable, comma-separated option, and reject patterns such as `team-*`."""
    names = namespace_list(context, option, values)
    if patterns := set(names) - namespace_patterns.exact(names):
        raise click.BadParameter(
            f"{min(patterns)!r} is a pattern; this command needs namespace names, such as 'shop,blog'"
        )
    return names


def one_namespace(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    """Reject a comma-separated list of namespaces in a command that looks up a single object."""
    if value is not None and "," in value:
        raise click.BadParameter(f"{value!r} is a list; specify only the namespace of the object")
    return value
