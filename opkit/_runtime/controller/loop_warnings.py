"""Log, count and list the loops through children. A warning never has a value, because the child may be a Secret."""

import collections
from collections.abc import Callable, Sequence

from opkit._core.api.body import Raw, identity, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.bounded_dict import BoundedDict
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.report import Subject
from opkit._core.safe_text import escape_line
from opkit._logging import get_logger
from opkit._runtime.observers.child_loops import NAME, REPEAT, Cause, ChildLoops, Loop
from opkit._runtime.observers.child_writes import ChildWrite, show
from opkit._runtime.observers.observer import Observer

logger = get_logger("opkit.objects")

# One mistake can put every object in a loop. These limit the log within `REPEAT`, and `opkit status`.
_MAX_LOGGED = 10
_MAX_LISTED = 100

_MAX_NAMED = 5
_MAX_LENGTH = 160


class LoopWarnings:
    """Report the loops through one controller's children."""

    def __init__(
        self,
        name: str,
        resource: TrackedResource,
        loops: ChildLoops,
        stats: ControllerCounters,
        observer: Observer,
        now: Callable[[], float],
    ) -> None:
        self._name = name
        self._resource = resource
        self._loops = loops
        self._stats = stats
        self._observer = observer
        self._now = now
        self._logged: collections.deque[float] = collections.deque(maxlen=_MAX_LOGGED)
        self._listed: BoundedDict[tuple[str, str, str], tuple[float, dict[str, str]]] = BoundedDict(_MAX_LISTED)
        """By owner UID, and the child's kind and name: the end of a loop, and its row for `opkit status`."""

    def check(self, owner: Raw, write: ChildWrite) -> None:
        """Count a write that continues a loop, and warn if that is due."""
        uid = identity(owner)
        try:
            loop = self._loops.note_write(uid, write)
        except Exception:  # such as a body that is nested too deeply; the write has succeeded all the same
            logger.debug("Failed to check a %s for a reconcile loop.", write.resource.kind)
            return
        if loop is None:
            return
        self._stats.child_loop_writes[loop.cause.value] += 1
        message = _describe(self._name, write, loop)
        row = {"controller": self._name, "object": reference(owner), "cause": loop.cause.value, "message": message}
        name = "" if NAME in loop.paths else reference(write.response)
        self._listed[uid, write.resource.kind_name, name] = (loop.ends, row)
        if not loop.is_warning_due:
            return
        self._observer.on_warning(uid, message)
        if len(self._logged) < _MAX_LOGGED or self._now() - self._logged[0] >= REPEAT:
            self._logged.append(self._now())
            logger.warning(message, extra=Subject(owner, self._resource.current, self._name).log_fields())

    def current(self) -> list[dict[str, str]]:
        """Return the loops that go on."""
        return [row for ends, row in self._listed.values() if ends > self._now()]

    def forget(self, uid: str) -> None:
        """Forget the loops of an owner."""
        for key in [key for key in self._listed if key[0] == uid]:
            del self._listed[key]


def _describe(controller: str, write: ChildWrite, loop: Loop) -> str:
    """Return the warning that names a loop's child, fields, other field managers and remedy."""
    child = f"{write.resource.kind} {escape_line(reference(write.response))}"
    start = f"{controller} is in a loop through {child}:"
    fields = _listed([show(path) for path in loop.paths])
    if loop.cause is Cause.DELETION:
        return (
            f"{start} it keeps being deleted, and created again. If it should run once, remove its "
            "ttlSecondsAfterFinished, or record in the status that it has run and stop listing it. Otherwise, stop "
            "the client or the handler that deletes it."
        )
    if loop.cause is Cause.MANIFEST:
        return (
            f"{start} its manifest differs in every run, although only children have changed. Fields that keep "
            f"changing: {fields or 'unknown'}. Generate a random value or a timestamp only once: use "
            "opkit.create_only(), or read the stored value. This is harmless if the manifest follows other children "
            "on purpose."
        )
    other = f"the field manager {_listed(loop.managers)}" if loop.managers else "another owner, a client or a patch"
    return (
        f"{start} {other} keeps changing what the handler applies. Fields that keep changing: "
        f"{fields or 'unknown, because the object is not cached'}. Leave those fields out of the manifest, or stop "
        "the other writer."
    )


def _listed(names: Sequence[str]) -> str:
    shown = ", ".join(_shortened(escape_line(name)) for name in names[:_MAX_NAMED])
    return f"{shown} and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else shown


def _shortened(name: str) -> str:
    return name if len(name) <= _MAX_LENGTH else f"{name[:_MAX_LENGTH]}..."
