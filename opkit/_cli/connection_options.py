"""Select a cluster from the `--kubeconfig` and `--context` options."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import click

from opkit._cli.environment import changed_environment
from opkit._client.auth import kubeconfig as files
from opkit.errors import CredentialsError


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
