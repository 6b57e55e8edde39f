"""Collect compile problems, so that the user sees all of them at once."""

from collections.abc import Callable, Iterator

from opkit._registry.declarations.declarations import SourceLocation
from opkit.errors import Problem


class Problems:
    """Collect problems, dropping duplicates at the same location."""

    def __init__(self) -> None:
        self._found: dict[Problem, None] = {}

    def add(self, place: SourceLocation, message: str) -> None:
        # A filter or name that is used twice is checked twice, but should be reported once.
        self._found[Problem(place.file, place.line, message)] = None

    def attempt[**P, T](
        self, place: SourceLocation, check: Callable[P, T], *args: P.args, **kwargs: P.kwargs
    ) -> T | None:
        """
        Return the result of `check`. If it raises `TypeError` or `ValueError`, record a problem and return `None`.
        """
        try:
            return check(*args, **kwargs)
        except (TypeError, ValueError) as error:
            self.add(place, str(error))
            return None

    def __iter__(self) -> Iterator[Problem]:
        return iter(self._found)

    def __len__(self) -> int:
        return len(self._found)
