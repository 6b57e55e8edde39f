"""Generate two edits of a list whose items have an identity that opkit can't see."""

import dataclasses
import random
from typing import NamedTuple

USERS = 3
STATES = ("pending", "active", "done")


class Entry(NamedTuple):
    id: int
    state: str = "pending"
    beat: int = 0


class Shape(NamedTuple):
    """Convert between a list of entries and the list that the API server stores."""

    dump: object
    load: object


def each(dump, load):
    return Shape(lambda entries: [dump(entry) for entry in entries], lambda items: tuple(load(item) for item in items))


def inside_an_item(shape):
    return Shape(
        lambda entries: [{"name": "other"}, {"name": "outer", "items": shape.dump(entries)}],
        lambda items: shape.load(items[1]["items"]),
    )


KEYED = each(
    lambda entry: {"name": f"n{entry.id}", "state": entry.state, "beat": entry.beat},
    lambda item: Entry(int(item["name"][1:]), item["state"], item["beat"]),
)
STRINGS = each(
    lambda entry: "/".join(map(str, entry)),
    lambda item: Entry(int(item.split("/")[0]), item.split("/")[1], int(item.split("/")[2])),
)
SHAPES = {
    "keyed": KEYED,
    "composite": each(
        lambda entry: {"user": entry.id % USERS, "role": entry.id // USERS, "state": entry.state, "beat": entry.beat},
        lambda item: Entry(item["role"] * USERS + item["user"], item["state"], item["beat"]),
    ),
    "strings": STRINGS,
    "lists": each(list, lambda item: Entry(*item)),
    "inner items": inside_an_item(KEYED),
    "inner strings": inside_an_item(STRINGS),
}

START, END = -1, -2


class Step(NamedTuple):
    """Insert, remove, change or move one entry. `neighbors` are the IDs between which its author has put it."""

    verb: str
    id: int
    state: str = ""
    neighbors: tuple = ()

    def applied_to(self, entries):
        """Return the list after the step. An entry goes next to a neighbor that is left, or else first."""
        found = next((entry for entry in entries if entry.id == self.id), None)
        others = tuple(entry for entry in entries if entry.id != self.id)
        if self.verb == "remove":
            return others
        if self.verb == "change":
            return tuple(entry._replace(state=self.state) if entry is found else entry for entry in entries)
        if (self.verb == "move") != (found is not None):
            return entries
        ids = [START, *(entry.id for entry in others), END]
        before, after = self.neighbors
        place = next((ids.index(one) - shift for one, shift in ((after, 1), (before, 0)) if one in ids), 0)
        return (*others[:place], found or Entry(self.id), *others[place:])


def applied(edit, entries):
    for step in edit:
        entries = step.applied_to(entries)
    return entries


def without_beats(entries):
    return tuple(entry._replace(beat=0) for entry in entries)


def random_edit(rng, entries, new_ids):
    edit = []
    for _ in range(rng.choice([1, 1, 2])):
        verb = rng.choice(["insert", "remove", "change", "change all", "move"]) if entries else "insert"
        id_ = new_ids.pop() if verb == "insert" else rng.choice(entries).id
        ids = [START, *(entry.id for entry in entries if entry.id != id_), END]
        place, state = rng.randrange(len(ids) - 1), rng.choice(STATES[1:])
        steps = [Step(verb, id_, state, (ids[place], ids[place + 1]))]
        if verb == "change all":
            steps = [Step("change", entry.id, state) for entry in entries]
        edit += steps
        entries = applied(steps, entries)
    return edit


@dataclasses.dataclass
class Race:
    initial: tuple
    ours: list
    theirs: list

    @classmethod
    def of(cls, rng: random.Random):
        ids = rng.sample(range(USERS * USERS), USERS * USERS)
        initial = tuple(Entry(ids.pop(), rng.choice(STATES[:2])) for _ in range(rng.randint(1, 5)))
        return cls(initial, random_edit(rng, initial, ids), random_edit(rng, initial, ids))
