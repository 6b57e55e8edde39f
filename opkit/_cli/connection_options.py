"""Connecting: which cluster a command means, as named on its command line."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import click

from opkit._client.auth import kubeconfig as files
from opkit.errors import CredentialsError


@contextlib.contextmanager
def chosen_cluster(kubeconfig: str | None, context: str | None) -> Iterator[None]:
    """
    Check the file and the context that were named, and name the file in the environment for the time of the block.

    So what handlers start, such as kubectl, finds the same file. Raises `UsageError` for a missing file or context.
    """
    if kubeconfig is None and context is None:
        yield
        return
    if context == "" or kubeconfig == "":
        raise click.UsageError(
            f"{'--context' if context == '' else '--kubeconfig'} is empty: give a name, or leave it out"
        )
    if kubeconfig is not None and not Path(kubeconfig).expanduser().exists():
        raise click.UsageError(f"no such file: {kubeconfig} (given by --kubeconfig)")
    with contextlib.ExitStack() as stack:
        if kubeconfig is not None:
            # Absolute: what a handler starts may have another current folder.
            stack.enter_context(_environment(KUBECONFIG=str(Path(kubeconfig).expanduser().absolute())))
        try:
            files.check(path=kubeconfig, context=context)
        except CredentialsError as error:
            raise click.UsageError(str(error)) from error
        yield


def embedded_environment(kubeconfig: Path) -> contextlib.AbstractContextManager[None]:
    """Point client libraries and child processes at the embedded server, and hide a pod's cluster from them."""
    return _environment(KUBECONFIG=str(kubeconfig), KUBERNETES_SERVICE_HOST=None, KUBERNETES_SERVICE_PORT=None)


@contextlib.contextmanager
def _environment(**variables: str | None) -> Iterator[None]:
    """Set environment variables for the duration of the block. `None` unsets one."""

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
