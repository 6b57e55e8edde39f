"""Write the embedded API server's kubeconfig to a file that the user has named."""

import contextlib
import os
import socket
import urllib.parse
from collections.abc import Iterator
from pathlib import Path

import yaml

from opkit._apiserver.http.server import kubeconfig_for
from opkit._cli.output import Failure


@contextlib.contextmanager
def written_kubeconfig(source: Path, target: Path | None) -> Iterator[Path]:
    """Copy the server's kubeconfig to `target`, if given, for the duration of the block. Yield the path to use."""
    if target is None:
        yield source
        return
    content = source.read_bytes()
    copy_kubeconfig(source, target, "--write-kubeconfig")
    try:
        yield target
    finally:
        with contextlib.suppress(OSError):
            if target.read_bytes() == content:  # otherwise another process has replaced it
                target.resolve().unlink()  # a symbolic link is the user's


def copy_kubeconfig(source: Path, target: Path, option: str, *, may_be_empty: bool = False) -> None:
    """Copy the server's kubeconfig to a new file, or over that of a stopped embedded API server. Raises `Failure`."""
    try:
        port = _embedded_port(target)
        if port is not None and port != _embedded_port(source) and _is_listening(port):
            raise Failure(
                f"{target} belongs to an embedded API server that is still running on port {port}; "
                f"stop that process, or pass another file to {option}"
            )
        is_replaceable = port is not None or (may_be_empty and target.is_file() and not target.stat().st_size)
        flags = os.O_WRONLY | os.O_CREAT | (os.O_TRUNC if is_replaceable else os.O_EXCL)
        with open(os.open(os.path.realpath(target), flags, 0o600), "wb") as file:
            os.fchmod(file.fileno(), 0o600)  # an existing file keeps its mode
            file.write(source.read_bytes())
    except FileExistsError:
        raise Failure(
            f"{target} already exists, and has content that opkit did not write; pass a new file to {option}"
        ) from None
    except OSError as error:
        raise Failure(f"cannot write the kubeconfig to {target}: {error.strerror}") from error


def _embedded_port(file: Path) -> int | None:
    """Return the port in a kubeconfig that has only an embedded API server's entries, or `None` for any other file."""
    try:
        config = yaml.safe_load(file.read_bytes()) if file.is_file() else {}
        url = urllib.parse.urlsplit(config["clusters"][0]["cluster"]["server"])
        expected = kubeconfig_for(f"http://127.0.0.1:{url.port}", url.path.removeprefix("/"))
        # kubectl may have switched the namespace, which also adds empty `preferences`.
        config["contexts"][0]["context"]["namespace"] = "default"
        return url.port if {key: value for key, value in config.items() if value} == expected else None
    except OSError, yaml.YAMLError, LookupError, TypeError, AttributeError, ValueError:
        return None


def _is_listening(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), timeout=1).close()
    except OSError:
        return False
    return True
