"""
Index the references that `@opkit.references` functions declare, by name or by label selector.

A reverse index makes the cost of a secondary object's event independent of the number of primary objects.
"""

from collections.abc import Callable, Iterable, Iterator

from opkit._core.api.body import Raw, identity, reference
from opkit._logging import get_logger
from opkit._runtime.cache.store import Store
from opkit._runtime.sources.label_index import LabelIndex
from opkit._runtime.sources.relations import add_member, remove_member
from opkit._runtime.sources.secondary import Key, Name
from opkit._runtime.sources.targets import SelectorTarget, Target
from opkit.errors import InvalidObject, InvalidValue, NotSynced, PermanentError, describe_for_users

logger = get_logger("opkit.secondary")


class ReferenceIndex:
    """Index the cached primary objects by their targets: the names and selectors that they refer to."""

    def __init__(
        self, function: str, targets_in: Callable[[Raw], Iterable[Target]], primaries: Store, labels: LabelIndex
    ) -> None:
        """
        Create the index. `targets_in` calls the user's function, which is named `function`, for a primary object.
        The selectors are registered in `labels`, the index of the referenced objects.
        """
        self.function = function
        self._targets_in = targets_in
        self._primaries = primaries
        self.labels = labels
        self._targets: dict[str, tuple[Target, ...]] = {}
        self._uids: dict[Target, dict[str, None]] = {}
        self._last: tuple[Raw, tuple[Target, ...], Exception | None] | None = None
        """The last body passed to the function, its targets and any error. One reconcile needs them several times."""
        self._is_last_readable = False

    def update(self, uid: str) -> None:
        """Index the newest cached body of a primary object, or remove the object if it is no longer cached."""
        raw = self._primaries.get(uid)
        before = self._targets.get(uid, ())
        after = self.targets(raw) if raw is not None else ()
        if before == after:
            return
        remove_member(self._uids, before, uid)
        add_member(self._uids, after, uid)
        # Add first, so that an unchanged selector keeps its matches.
        for target in selectors_among(after):
            self.labels.add_query(target.objects)
        for target in selectors_among(before):
            self.labels.remove_query(target.objects)
        if after:
            self._targets[uid] = after
        else:
            del self._targets[uid]

    def targets(self, primary: Raw) -> tuple[Target, ...]:
        """Return what a primary object refers to, or its last indexed targets if the function fails."""
        return self._evaluate(primary)[0]

    def indexed(self, uid: str) -> tuple[Target, ...]:
        return self._targets.get(uid, ())

    def names(self, primary: Raw) -> tuple[Name, ...]:
        return names_among(self.targets(primary))

    def check(self, primary: Raw, *, is_other: bool = False) -> None:
        """
        Raise `PermanentError` if the function fails for a primary object, so that its references are unknown.

        With `is_other`, the object is not the handled one, and the error names it.
        """
        if (error := self._evaluate(primary)[1]) is not None:
            where = f" on {primary.get('kind')} {reference(primary)}" if is_other else ""
            raise PermanentError(
                f"the references function {self.function} failed{where}: {describe_for_users(error)}"
            ) from error

    def is_known(self, primary: Raw) -> bool:
        """Return whether the function succeeds for a primary object, or has returned targets for it earlier."""
        return self.is_readable(primary) or bool(self.targets(primary))

    def is_readable(self, primary: Raw) -> bool:
        """Return whether the function succeeds for a primary object."""
        self._evaluate(primary)
        return self._is_last_readable

    def _evaluate(self, primary: Raw) -> tuple[tuple[Target, ...], Exception | None]:
        if self._last is None or self._last[0] is not primary:
            targets = self._targets.get(identity(primary), ())
            problem = None
            self._is_last_readable = False
            try:
                targets = tuple(dict.fromkeys(self._targets_in(primary)))
                self._is_last_readable = True
            except InvalidObject:
                pass  # the object's reconcile reports this
            except Exception as error:
                # opkit's rejection of a selector quotes it, which must not publish a Secret's data.
                quotes_secret = isinstance(error, InvalidValue) and primary.get("kind") == "Secret"
                problem = ValueError(str(error)) if quotes_secret else error
                logger.exception("The references function %s failed on %s.", self.function, reference(primary))
            self._last = (primary, targets, problem)
        return self._last[1:]

    def referrers(self, target: Target) -> tuple[str, ...]:
        return tuple(self._uids.get(target, ()))

    def bodies(self, target: Target) -> Iterator[Raw]:
        return (raw for uid in self._uids.get(target, ()) if (raw := self._primaries.get(uid)) is not None)


class ChainedIndex:
    """Relate primary objects to the targets that their referenced objects have in turn."""

    def __init__(
        self, index: ReferenceIndex, read: Callable[[Raw], list[Raw]], related: Callable[[Raw], Iterable[Key]]
    ) -> None:
        """
        Create the index. `index` has the objects in the middle. `read` returns those of a primary object, and `related`
        the primary objects of one.
        """
        self._index = index
        self._read = read
        self._related = related
        self.labels = index.labels

    def targets(self, primary: Raw) -> tuple[Target, ...]:
        """Return the targets at the end of a primary object's chain, as far as they are known."""
        try:
            return tuple(dict.fromkeys(target for raw in self._read(primary) for target in self._index.targets(raw)))
        except NotSynced, PermanentError:
            return ()  # `check` raises it

    def check(self, primary: Raw) -> None:
        """Raise `NotSynced` or `PermanentError` if a step of a primary object's chain is unknown."""
        for raw in self._read(primary):
            self._index.check(raw, is_other=True)

    def referrers(self, target: Target) -> tuple[Key, ...]:
        """Return the UIDs of the primary objects whose chain ends at a target."""
        return tuple(key for raw in self._index.bodies(target) for key in self._related(raw))


def names_among(targets: Iterable[Target]) -> tuple[Name, ...]:
    return tuple(target for target in targets if isinstance(target, tuple))


def selectors_among(targets: Iterable[Target]) -> list[SelectorTarget]:
    return [target for target in targets if isinstance(target, SelectorTarget)]
