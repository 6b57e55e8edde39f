"""Compare the states of two simulated clusters, apart from the values that differ between any two runs of a test."""

import collections
import difflib
import itertools
import re
import reprlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from opkit._apiserver.storage.records import Record
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw
from opkit._core.api.marks import find_mark, is_anchor
from opkit._core.api.resource import CRDS

Path = tuple[str, ...]

MISSING = sentinel("MISSING", repr="unset")

_TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)?")
UID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_UID_OR_IP = re.compile(rf"{UID.pattern}|\d{{1,3}}(?:\.\d{{1,3}}){{3}}")

# What the API server allocates or counts, and the progress that kopf records.
_ALLOCATED = frozenset({"clusterIP", "clusterIPs", "nodePort", "healthCheckNodePort"})
_BOOKKEEPING = re.compile(
    r"metadata\.(name|namespace|uid|resourceVersion|creationTimestamp)$|status\.kopf\."
    r"|metadata\.annotations\.(kopf\.|deprecated\.daemonset\.|.*/(last-handled-configuration|touch-dummy|kopf-managed)$)"
)
EVENT_KINDS = frozenset({("", "events"), ("events.k8s.io", "events")})
ACTIVITY_KINDS = EVENT_KINDS | {("coordination.k8s.io", "leases")}
"""The kinds that record an operator's activity, and are no results of it."""
GENERATION = ("metadata", "generation")
GENERATE_NAME = ("metadata", "generateName")

_shown = reprlib.Repr()
_shown.maxstring = _shown.maxother = 80


class Key(NamedTuple):
    kind: str
    namespace: str
    name: str
    group: str = ""

    def __str__(self) -> str:
        place = "" if self.namespace in ("", "default") else f"{self.namespace}/"
        return f"{self.kind} {place}{self.name}"


Fields = dict[Path, Any]
State = dict[Key, Fields]


class Difference(NamedTuple):
    """Describe a field that differs, or with an empty path, an object that exists in only one state."""

    key: Key
    path: Path
    wanted: Any
    found: Any

    def __str__(self) -> str:
        if not self.path:
            return f"{self.key} {'is missing' if self.found is MISSING else 'should not exist'}"
        field = f"{self.key}: {'.'.join(self.path)}"
        if self.key.kind == "Secret" and self.path[:1] == ("data",) and MISSING not in (self.wanted, self.found):
            return f"{field} has another value"
        return f"{field} is {_shown.repr(self.found)} instead of {_shown.repr(self.wanted)}"


def snapshot(
    store: ClusterStore, ignore: Collection[str], *, is_strict: bool = False, seen_paths: set[str] | None = None
) -> State:
    """
    Return the fields of a cluster's objects, without times, UIDs and the dotted paths in `ignore`.

    A strict snapshot also has the order of lists, node ports, and the object that a UID or cluster IP belongs to. It
    reads each kind in one API version, and so may call conversion webhooks. If anything is ignored, the dotted paths
    of all fields are added to `seen_paths`.
    """
    bodies: dict[Key, Raw] = {}
    aliases: dict[str, str] = {}
    for kind, record in store.all_records():
        if kind.key in ACTIVITY_KINDS:
            continue
        key = Key(kind.kind, record.namespace, record.name, kind.group)
        aliases[record.uid] = f"<UID of {key}>" if is_strict else f"<UID of a {kind.kind}>"
        read = kind.preferred.decode if is_strict and kind.served_versions else Record.body
        bodies[key] = {} if kind.key == CRDS.kind_key else read(record)
        bodies[key].get("metadata", {}).pop("managedFields", None)
        if is_strict and kind.key == ("", "services"):
            aliases |= dict.fromkeys(bodies[key]["spec"].get("clusterIPs", ()), f"<IP of {key}>")
    state = {
        key: dict(_leaves(_cleaned(body, aliases, is_strict), ()))
        for key, body in bodies.items()
        if not is_anchor(body)
    }
    if ignore and seen_paths is not None:
        seen_paths.update(".".join(path) for fields in state.values() for path in fields)
    prefixes = tuple(f"{path}." for path in ignore)
    return {
        key: {
            path: value
            for path, value in fields.items()
            if not (_BOOKKEEPING.match(dotted := ".".join(path)) or f"{dotted}.".startswith(prefixes))
            and not _is_ignored_mark(path)
        }
        for key, fields in state.items()
    }


def _is_ignored_mark(path: Path) -> bool:
    mark = find_mark(path[1], path[2]) if len(path) == 3 and path[0] == "metadata" else None
    return mark is not None and not mark.is_compared


def _cleaned(value: Any, aliases: Mapping[str, str], is_strict: bool) -> Any:
    if isinstance(value, dict):
        return {key: _cleaned(value[key], aliases, is_strict) for key in value if is_strict or key not in _ALLOCATED}
    if isinstance(value, list):
        items = [_cleaned(item, aliases, is_strict) for item in value]
        # Conditions, finalizers and the like are in the order in which they were added, which a failed request changes.
        return {str(index): item for index, item in enumerate(items)} if is_strict else sorted(items, key=repr)
    if isinstance(value, str) and ("-" in value or "." in value):
        return _TIME.sub("<time>", _UID_OR_IP.sub(lambda match: aliases.get(match[0], match[0]), value))
    return value


def _leaves(value: Any, path: Path) -> Iterator[tuple[Path, Any]]:
    """Yield the values in a body by path. The items of a list are addressed by their names or types, if possible."""
    if isinstance(value, list) and all(isinstance(item, dict) for item in value):
        for key in ("name", "type"):
            named = {item[key]: item for item in value if isinstance(item.get(key), str)}
            if len(named) == len(value):
                value = named
                break
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _leaves(item, (*path, key))
    elif value is not None:
        yield path, value


def value_at(state: State, key: Key, path: Path) -> Any:
    """Return a field's value, `True` for the empty path of an existing object, or `MISSING`."""
    if key not in state:
        return MISSING
    return state[key].get(path, MISSING) if path else True


def differences(wanted: State, found: State) -> list[Difference]:
    """Return the differences between two states, with missing and extra objects first."""
    result = [
        Difference(key, (), value_at(wanted, key, ()), value_at(found, key, ()))
        for key in sorted(wanted.keys() ^ found.keys())
    ]
    for key in sorted(wanted.keys() & found.keys()):
        one, other = wanted[key], found[key]
        if one != other:
            # More writes give a higher generation.
            counters = () if one.get(GENERATION) == other.get(GENERATION) else ("generation", "observedGeneration")
            result += [
                Difference(key, path, one.get(path, MISSING), other.get(path, MISSING))
                for path in sorted(one.keys() | other.keys())
                if one.get(path, MISSING) != other.get(path, MISSING) and path[-1] not in counters
            ]
    return result


class RandomValues:
    """Learn which names and fields differ between runs without faults, and mask them."""

    def __init__(self) -> None:
        self._stable: set[Key] = set()
        self._generated: set[Key] = set()
        self._replaced_kinds: set[str] = set()
        self._paths: dict[Key, set[Path]] = collections.defaultdict(set)

    def learn(self, one: Sequence[State], other: Sequence[State]) -> None:
        """Compare the successive states of two runs."""
        first, second = ({key for state in run for key in state} for run in (one, other))
        self._generated |= first ^ second
        self._stable = (self._stable | (first & second)) - self._generated
        for states in zip(one, other, strict=False):
            left, right = map(self._grouped, states)
            for key in left.keys() & right.keys():
                if left[key] != right[key]:
                    self._paths[key].update(varying_paths(left[key], right[key]))

    def unmask_changes(self, before: State, after: State) -> None:
        """Stop masking the names and fields that differ between two states of the same cluster."""
        self._replaced_kinds |= {key.kind for key in self._generated & (before.keys() - after.keys())}
        groups = self._grouped(after)
        for key, objects in self._grouped(before).items():
            self._paths[key].difference_update(varying_paths(objects, groups.get(key, objects)))

    def differences(self, wanted: State, found: State) -> list[Difference]:
        return differences(self.masked(wanted), self.masked(found))

    def masked(self, state: State) -> State:
        """Return a state with a constant for each random value, and numbers for generated names."""
        result: State = {}
        for key, objects in self._grouped(state).items():
            if paths := self._paths.get(key):
                objects = [_masked(fields, paths) for fields in objects]
            result[key] = objects[0]
            if len(objects) > 1:
                ordered = sorted(objects, key=lambda fields: repr(sorted(fields.items())))
                result[key] = ordered[0]
                for number, fields in enumerate(ordered[1:], 2):
                    result[key._replace(name=f"{key.name} (number {number})")] = fields
        return result

    def _grouped(self, state: State) -> dict[Key, list[Fields]]:
        kinds = {key.kind for key in self._generated}
        groups: dict[Key, list[Fields]] = {}
        for key, fields in state.items():
            is_generated = GENERATE_NAME in fields or (key.kind in kinds and key not in self._stable)
            if is_generated and key.kind not in self._replaced_kinds:
                is_known = "Namespace" not in kinds or Key("Namespace", "", key.namespace) in self._stable
                name = f"{fields.get(GENERATE_NAME, '')}*"
                key = key._replace(namespace=key.namespace if is_known else "", name=name)
            groups.setdefault(key, []).append(fields)
        return groups


def varying_paths(one: Sequence[Fields], other: Sequence[Fields]) -> Iterator[Path]:
    """Yield the paths whose values differ between two groups of objects. For a random key, yield its map."""
    left, right = ({path for fields in group for path in fields} for group in (one, other))
    for path in left & right:
        values = [sorted(repr(fields.get(path)) for fields in group) for group in (one, other)]
        if values[0] != values[1]:
            yield path
    shared = {path[:end] for path in left for end in range(len(path))}
    shared &= {path[:end] for path in right for end in range(len(path))}
    for path in left ^ right:
        yield next((path[:end] for end in range(len(path), 0, -1) if path[:end] in shared), path)


def _masked(fields: Fields, paths: Collection[Path]) -> Fields:
    result: Fields = {}
    for path, value in fields.items():
        prefix = next((path[:end] for end in range(1, len(path) + 1) if path[:end] in paths), None)
        if prefix is None:
            result[path] = value
        else:
            result[prefix] = f"<{len(value)} random items>" if prefix == path and type(value) is list else "<random>"
    return result


def describe_unused(ignore: Iterable[str], known_paths: Iterable[str]) -> list[str]:
    """Return a sentence for each dotted path in `ignore` that is neither a known path nor a parent of one."""
    valid = {parent for path in known_paths for parent in itertools.accumulate(path.split("."), "{}.{}".format)}
    sentences = []
    for path in sorted(set(ignore) - valid):
        nearest = difflib.get_close_matches(path, valid, n=1, cutoff=0)
        hint = f" The nearest path is {nearest[0]!r}." if nearest else ""
        sentences.append(f"The path {path!r} in ignore matches no field; correct or remove it.{hint}")
    return sentences


def report_unused(check: str, sentences: Sequence[str]) -> None:
    if sentences:
        raise ValueError(f"{check}: {' '.join(sentences)}")
