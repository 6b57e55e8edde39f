"""Track and explain the finalizers that resemble this operator's, but that it must not remove."""

import collections
import itertools
from collections.abc import Collection, Iterable, Iterator

from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, reference
from opkit._core.api.children import CHILDREN_FINALIZER
from opkit._core.api.marks import OWNER_LABEL
from opkit._core.api.resource import Resource
from opkit._logging import get_logger
from opkit._runtime.writer.field_managers import managers_of_finalizer

logger = get_logger("opkit.finalizers")

# Another controller may put an object's name into its finalizers, so the number of names has no bound.
_MAX_LOGGED = 1_000
_MAX_SHOWN = 20


class UndeclaredFinalizers:
    """Track the objects of one kind that have an undeclared finalizer, and log each name once (rule 8.14)."""

    def __init__(self, *ignored: str, own: str = "") -> None:
        """Create the tracker, which never reports the names in `ignored`, and reports `own` whatever its domain."""
        self._own = own
        self.declared: set[str] = set()
        self._ignored = ignored
        self._logged: set[str] = set()
        self.tracked: dict[str, list[str]] = {}
        """By UID: the undeclared finalizers that an object had when it was last noted, if any."""
        self._objects: dict[tuple[str, bool], dict[str, None]] = collections.defaultdict(dict)
        """The UIDs of the objects, by finalizer name and by whether they are terminating."""

    def of(self, raw: Raw, resource: Resource) -> list[str]:
        """Return the undeclared finalizers of an object that have the domain of its kind or of a declared one."""
        names = [name for name in finalizers(raw) if name not in self.declared and name not in self._ignored]
        if not names:
            return names
        domains = {name.partition("/")[0] for name in self.declared}
        if "." in resource.group and not resource.group.endswith(".k8s.io"):
            domains.add(resource.group)
        return [name for name in dict.fromkeys(names) if name.partition("/")[0] in domains or name == self._own]

    def note(self, raw: Raw, resource: Resource) -> None:
        uid = identity(raw)
        self.forget(uid)
        for name in self.of(raw, resource):
            self.tracked.setdefault(uid, []).append(name)
            self._objects[name, is_deleting(raw)][uid] = None
            if name not in self._logged and len(self._logged) < _MAX_LOGGED:
                self._logged.add(name)
                logger.warning("%s", describe(name, raw, resource))

    def forget(self, uid: str) -> None:
        for key in itertools.product(self.tracked.pop(uid, ()), (False, True)):
            self._objects[key].pop(uid, None)
            if not self._objects[key]:
                del self._objects[key]

    def counts(self) -> Iterator[tuple[str, int, int, str]]:
        """Yield each name with its numbers of objects and of terminating ones, and the UID of an example."""
        # An API version that was discovered later may have declared a name meanwhile.
        keys = sorted((key for key in self._objects if key[0] not in self.declared), key=lambda key: not key[1])
        for name in itertools.islice(dict.fromkeys(name for name, _ in keys), _MAX_SHOWN):
            live, terminating = (self._objects.get((name, state), {}) for state in (False, True))
            yield name, len(live) + len(terminating), len(terminating), next(iter(terminating or live))


def describe(name: str, raw: Raw, resource: Resource) -> str:
    """Return the effect of an undeclared finalizer on an object, and the remedy."""
    remedy = f'If it was renamed, declare it with @opkit.finalizer(..., name="{name}")'
    if name.startswith(CHILDREN_FINALIZER):
        remedy = (
            "It deletes children in other namespaces, and needs cross_namespace=True and the earlier settings.name. "
            f"Those children have the label {OWNER_LABEL}={identity(raw)}"
        )
    return (
        f"The deletion of {resource.kind} {reference(raw)} {'waits' if is_deleting(raw) else 'will wait'} for the "
        f"finalizer {name}, which this operator does not declare. {remedy}. If it is obsolete, and not another "
        f"controller's, remove it with: {edit_command(raw, resource)}"
    )


def attached_by(managers: Collection[str], names: Iterable[str], raw: Raw, resource: Resource) -> list[str]:
    """
    Return the finalizers in `names` that one of the field managers in `managers` attached to an object.

    Warn about the other ones if they block the object's deletion.
    """
    attached = []
    for name in names:
        if not managers_of_finalizer(raw, name).isdisjoint(managers):
            attached.append(name)
        elif is_deleting(raw):
            logger.warning(
                "The deletion of %s %s waits for the finalizer %s, which this operator leaves alone: it does not "
                "select the object, and has no record of attaching the finalizer. "
                "If no other deployment of the operator handles the "
                "object, make it match a selector, or skip the cleanup and remove the finalizer with: %s",
                resource.kind,
                reference(raw),
                name,
                edit_command(raw, resource),
            )
    return attached


def edit_command(raw: Raw, resource: Resource) -> str:
    meta = metadata(raw)
    namespace = f" -n {meta['namespace']}" if meta.get("namespace") else ""
    return f"kubectl edit {resource.kind_name} {meta['name']}{namespace}"
