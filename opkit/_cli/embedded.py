"""Write the embedded API server's kubeconfig, and list the objects that the operator created in it."""

import collections
import contextlib
import heapq
import os
import shlex
import shutil
import socket
import sys
import urllib.parse
from collections.abc import Iterator, Sequence
from pathlib import Path

import yaml

from opkit._apiserver.http.server import kubeconfig_for
from opkit._apiserver.storage.records import Record
from opkit._apiserver.store import ClusterStore
from opkit._cli.failure import Failure
from opkit._core.api.body import metadata
from opkit._core.api.resource import Resource
from opkit._endpoints.status.formatting import table
from opkit._registry.plan.plan import Plan

_MAX_ROWS = 20

# Records of the operator's activity, not results of it.
_OMITTED = frozenset({("", "events"), ("events.k8s.io", "events"), ("coordination.k8s.io", "leases")})

_KUBECONFIG = "opkit.kubeconfig"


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


class CreatedObjects:
    """List the objects created in the embedded API server since this instance was made, by kind, name and owner."""

    def __init__(self, store: ClusterStore, plan: Plan) -> None:
        self._store = store
        self._plan = plan
        self._initial = {record.uid for _, record in store.all_records()}

    def _created(self) -> Iterator[tuple[Resource, list[Record]]]:
        by_kind = collections.defaultdict(list)
        resources = {}
        for kind, record in self._store.all_records():
            if record.uid not in self._initial and kind.key not in _OMITTED:
                if kind.key not in resources:
                    resources[kind.key] = kind.preferred.resource()
                by_kind[kind.key].append(record)
        return ((resource, by_kind[key]) for key, resource in resources.items())

    def __str__(self) -> str:
        created = sorted(self._created(), key=lambda one: one[0].kind)
        if not created:
            return "The operator created no objects."
        # Take the first objects of every kind, so that a numerous kind does not hide the others.
        ranked = (
            (rank, resource.kind, record)
            for resource, records in created
            for rank, record in enumerate(heapq.nsmallest(_MAX_ROWS, records, key=lambda record: record.key))
        )
        shown = heapq.nsmallest(_MAX_ROWS, ranked, key=lambda one: one[:2])
        rows = sorted((kind, record.key, _owners(record)) for _, kind, record in shown)
        lines = ["Objects created by the operator:", table([("KIND", "OBJECT", "OWNER"), *rows])]
        if hidden := sum(len(records) for _, records in created) - len(rows):
            totals = ", ".join(f"{len(records)} {resource.kind}" for resource, records in created)
            lines.append(f"and {hidden} more (in total: {totals})")
        return "\n".join(lines)

    def hint(self, arguments: Sequence[str], kubeconfig: Path | None) -> str:
        """
        Return a tip with two shell commands: `opkit run` without `--until-idle`, and `kubectl get` for its objects.
        """
        command = [*_program(), "run", *_without_idle_options(arguments, add_kubeconfig=kubeconfig is None)]
        served = self._store.resources()
        handled = [*(one.resource for one in self._plan.resources), *(one.resource for one in self._plan.kopf_handlers)]
        primary = [found for one in handled if one is not None for found in one.select(served)]
        names = dict.fromkeys(one.kind_name for one in (*primary, *(resource for resource, _ in self._created())))
        kubectl = ["kubectl", "--kubeconfig", str(kubeconfig or _KUBECONFIG), "get", ",".join(names) or "crds", "-A"]
        return (
            f"To keep the operator running:\n    {shlex.join(command)}\n"
            f"Then, in another terminal in this directory:\n    {shlex.join(kubectl)}"
        )


def _owners(record: Record) -> str:
    owners = metadata(record.body()).get("ownerReferences") or ()
    return ", ".join(f"{owner.get('kind')}/{owner.get('name')}" for owner in owners) or "-"


def _program() -> list[str]:
    """Return the command that started opkit, in a form that works in the user's shell."""
    program = Path(sys.argv[0])
    if program.name == "__main__.py":
        return [sys.executable, "-m", "opkit"]
    return [program.name if shutil.which(program.name) == sys.argv[0] else sys.argv[0]]


def _without_idle_options(arguments: Sequence[str], *, add_kubeconfig: bool) -> list[str]:
    """Return `opkit run` arguments without `--until-idle` and `--timeout`, optionally with `--write-kubeconfig`."""
    end = arguments.index("--") if "--" in arguments else len(arguments)
    kept, options = [], iter(arguments[:end])
    for option in options:
        if option == "--timeout":
            next(options, None)
        elif option != "--until-idle" and not option.startswith("--timeout="):
            kept.append(option)
    return [*kept, *(("--write-kubeconfig", _KUBECONFIG) if add_kubeconfig else ()), *arguments[end:]]
