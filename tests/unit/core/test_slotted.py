"""Slotted classes: what they do is what the standard dataclasses do."""

import copy
import dataclasses
import pickle

import pytest

from opkit._core.slotted import slotted

OPTIONS = [
    {},
    {"frozen": True},
    {"eq": False},
    {"frozen": True, "order": True},
    {"repr": False},
    {"frozen": True, "kw_only": True},
]


def made_by(decorator):
    """The same class by one decorator or the other."""

    @decorator
    class Point:
        """A point."""

        x: int
        y: int = 2
        note: str = dataclasses.field(default="", compare=False, repr=False)

    return Point


@pytest.fixture(params=OPTIONS, ids=str)
def both(request):
    """Ours, and the standard one."""
    return made_by(slotted(**request.param)), made_by(dataclasses.dataclass(slots=True, **request.param))


def outcome(function):
    """What it gives or raises, without the addresses of objects."""
    try:
        found = function()
    except TypeError as error:
        return str(error)
    return found.partition(" at 0x")[0] if isinstance(found, str) else found


@pytest.mark.parametrize(
    "act",
    [
        lambda point: repr(point(x=1, note="a")),
        lambda point: point(x=1, note="a") == point(x=1, note="b"),
        lambda point: point(x=1) == point(x=2),
        lambda point: point(x=1) == (1, 2),
        lambda point: len({point(x=1, note="a"), point(x=1, note="b")}),  # both live: else they may share an address
        lambda point: sorted([point(x=2), point(x=1)]) == [point(x=1), point(x=2)],
        lambda point: point(x=1) >= point(x=1),
        lambda point: dataclasses.asdict(dataclasses.replace(point(x=1), y=3)),
        lambda point: copy.copy(point(x=1, note="a")).note,
        lambda point: point(1).x,
        lambda point: (point.__slots__, point.__match_args__, point.__doc__),
    ],
)
def test_they_do_the_same(both, act):
    """Whoever reads the one knows the other."""
    ours, standard = both
    assert outcome(lambda: act(ours)) == outcome(lambda: act(standard))


def test_methods_of_their_own_stay():
    """As with the standard one."""

    @slotted(frozen=True)
    class Secret:
        """Shows nothing."""

        text: str

        def __repr__(self):
            return "Secret"

    assert repr(Secret("a")) == "Secret" and Secret("a") == Secret("a")


@slotted(frozen=True)
class Sent:
    """One that another process can find."""

    text: str


def test_they_can_be_sent():
    """To another process, say."""
    assert pickle.loads(pickle.dumps(Sent("a"))) == Sent("a")
