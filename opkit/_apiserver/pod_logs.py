"""Serve the log subresource of Pods. No container runs here, so a log is empty until a test sets it."""

import datetime
import io
from collections.abc import Callable

from opkit._apiserver import errors
from opkit._core.api.body import Raw, identity
from opkit._core.api.protocol import LogOptions


class PodLogs:
    """Store container logs by Pod UID, so that a recreated Pod starts without any."""

    def __init__(self, clock: Callable[[], datetime.datetime]) -> None:
        self._clock = clock
        self._logs: dict[tuple[str, str, bool], tuple[datetime.datetime, bytes]] = {}

    def set(self, pod: Raw, text: bytes, container: str | None = None, previous: bool = False) -> None:
        """Replace a container's log with lines that were all written now. Raises 400 for a wrong container."""
        self._logs[identity(pod), _container(pod, container), previous] = self._clock(), text

    def read(self, pod: Raw, options: LogOptions) -> bytes:
        """Return a container's log. Raises 400 for an unknown or ambiguous container, or an oversized number."""
        for number in (options.tail_lines, options.since_seconds, options.limit_bytes):
            if number is not None and number >= 2**63:
                raise errors.bad_request(f'strconv.ParseInt: parsing "{number}": value out of range')
        now = self._clock()
        written, text = self._logs.get(
            (identity(pod), _container(pod, options.container), options.previous), (now, b"")
        )
        if options.since_seconds is not None and (now - written).total_seconds() > options.since_seconds:
            return b""
        lines = io.BytesIO(text).readlines()
        if options.tail_lines is not None:
            lines = lines[max(0, len(lines) - options.tail_lines) :]
        stamp = f"{written.astimezone(datetime.UTC):%Y-%m-%dT%H:%M:%S.%f}000Z ".encode() if options.timestamps else b""
        return b"".join(stamp + line for line in lines)[: options.limit_bytes]


def _container(pod: Raw, wanted: str | None) -> str:
    """Return the name of the container that a request means."""
    spec, name = pod.get("spec") or {}, pod["metadata"]["name"]
    fields = ("initContainers", "containers", "ephemeralContainers")
    names = [one["name"] for field in fields for one in spec.get(field) or ()]
    if not wanted:
        if len(spec.get("containers") or ()) == 1:
            return str(spec["containers"][0]["name"])
        raise errors.bad_request(
            f"a container name must be specified for pod {name}, choose one of: [{' '.join(names)}]"
        )
    if wanted not in names:
        raise errors.bad_request(f"container {wanted} is not valid for pod {name}")
    return wanted
