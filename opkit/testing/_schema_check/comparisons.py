"""Compare the results of changes, and describe stale children, replaced data, collisions and leftovers."""

import base64
import collections
import re
from collections.abc import Iterator, Sequence
from typing import Any

from opkit._core.api import quantities
from opkit._core.api.marks import KEEP_ANNOTATION
from opkit.testing._cluster.state import MISSING, Difference, Fields, Key, Path, RandomValues, State, differences
from opkit.testing._schema_check.results import Problem, Result
from opkit.testing._schema_check.schedule import NEXT_RUN

_CLAIM = "PersistentVolumeClaim"
_PERIOD_TOLERANCE = 1.4  # polling and jitter delay a run
_DIGEST = re.compile(r"\$.+\$|\{[A-Z0-9]+\}|[0-9a-f]{32}")


def stale(wanted: Result, found: Result, previous: Result, random_values: RandomValues) -> list[Difference]:
    """Return how the children after an edit (`previous` to `found`) differ from those in `wanted`."""
    state = random_values.masked(found.state)

    def is_expected(difference: Difference) -> bool:
        key, path, wanted_value, found_value = difference
        if key == found.key or (key.kind == "Job" and "*" in key.name):  # generated names can't be paired
            return True
        if not path and NEXT_RUN in key.name:
            return found.may_lack_runs
        if not path:
            return wanted_value is MISSING and _is_kept(key, state[key])
        if path[-1] == "imagePullPolicy":  # the server's default depends on the first image
            image = (*path[:-1], "image")
            return previous.state.get(key, {}).get(image) != state[key].get(image)
        if path == ("spec", "replicas"):  # an autoscaler starts from the current number
            return any(fields.get(("spec", "scaleTargetRef", "name")) == key.name for fields in state.values())
        if key.kind == _CLAIM and path[-1] == "storage" and MISSING not in (wanted_value, found_value):
            return quantities.value(found_value) > quantities.value(wanted_value)  # a volume can't shrink
        return False

    found_differences = differences(random_values.masked(wanted.state), state)
    if any(key == found.key and path[:1] != ("metadata",) for key, path, *_ in found_differences):
        return []  # a webhook has given the two objects different specs
    return [difference for difference in found_differences if not is_expected(difference)]


def stale_periods(wanted: Result, found: Result, previous: Result) -> Iterator[tuple[str, str]]:
    """Yield each kind that keeps its period after an edit (`previous` to `found`), with a description."""
    for kind, period in found.periods.items():
        wanted_period = wanted.periods.get(kind, period)
        shorter, longer = sorted((period, wanted_period))
        if period == previous.periods.get(kind) and longer > shorter * _PERIOD_TOLERANCE:
            yield kind, f"a {kind} is written every {period} s instead of every {wanted_period} s"


def replaced(before: Result, after: Result, other_run: State, *, counts_renames: bool) -> Iterator[Problem]:
    """Yield the volumes and passwords that an edit has replaced. `other_run` had the same spec as `before`."""
    yield from _replaced_volumes(before, after, counts_renames=counts_renames)
    yield from _replaced_passwords(before, after, other_run, counts_renames=counts_renames)


def _replaced_volumes(before: Result, after: Result, *, counts_renames: bool) -> Iterator[Problem]:
    added_volumes = sorted(after.volumes.keys() - before.volumes.keys())
    unmounted = _mounted(before.state) - _mounted(after.state)
    for key, uid in before.volumes.items():
        if after.volumes.get(key, uid) != uid:
            yield Problem("replaced", f"{key} is deleted and created again", key.kind)
        elif counts_renames and added_volumes and (key not in after.volumes or key.name in unmounted):
            yield Problem("replaced", f"{key} is replaced by the empty {added_volumes[0]}", key.kind)


def _replaced_passwords(before: Result, after: Result, other_run: State, *, counts_renames: bool) -> Iterator[Problem]:
    """Yield the passwords that have a new value. A password is a word in a Secret that `other_run` lacks."""
    old, new, other = map(_secret_words, (before.state, after.state, other_run))
    old_words, new_words, fixed_words = (set[str]().union(*words.values()) for words in (old, new, other))
    generated = {entry: words - fixed_words for entry, words in old.items() if words - fixed_words}
    lost = [entry for entry, words in generated.items() if words - new_words]
    for key, path in lost:
        if len(lost) < len(generated) and _DIGEST.search(_text(key, path, before.state[key][path])):
            continue  # the hash of a password that is kept
        for (new_key, new_path), words in new.items():
            is_successor = new_key == key or (counts_renames and new_key not in before.state)
            if is_successor and new_path == path and words - old_words:
                yield Problem("replaced", f"{key}: the generated {'.'.join(path)} gets a new value", key.kind)


def collisions(before: Result, first: Result, second: Result) -> Iterator[str]:
    """Yield how a second object interferes with the first one. `before` has neither."""
    yield from overwritten(before, first, second)
    if first.key.namespace != second.key.namespace or second.has_failed or second.turned_false(first):
        return
    added = second.state.keys() - first.state.keys() - {second.key}
    for key in sorted(first.state.keys() - before.state.keys() - {first.key}):
        selector = _selector(first.state[key])
        for other in sorted(added) if selector else ():
            if other.namespace == key.namespace and selector.items() <= _pod_labels(other, second.state[other]).items():
                yield f"the selector {selector} of {key} also matches the Pods of {other}"
    own, theirs = (_children(result.key, second.state) for result in (first, second))
    for kind in own - theirs:
        yield f"the second object gets no {kind} of its own"


def overwritten(before: Result, first: Result, later: Result) -> Iterator[str]:
    """Yield what the first object had written, and `later` lacks. Additions to a shared object are fine."""
    # Runs and rotating fields can only be compared at the same virtual time.
    immediate = differences(first.full_state, later.immediate_state) if later.immediate_state else []
    lasting = [
        difference
        for difference in differences(first.state, later.state)
        if difference not in immediate
        and not (NEXT_RUN in difference.key.name and (difference.path or later.may_lack_runs))
    ]
    for key, path, wanted, found in immediate + lasting:
        is_written = wanted is not MISSING and before.full_state.get(key, {}).get(path, MISSING) != wanted
        if key == first.key or not is_written or path == ("metadata", "generation"):
            continue
        if found is MISSING or not _words(key, path, wanted) <= _words(key, path, found):
            yield str(Difference(key, path, wanted, found))


def leftovers(before: Result, deleted: Result) -> list[Problem]:
    """Return a problem for the objects and fields that appeared with an object, and outlast its deletion."""
    left = [
        (key, path)
        for key, path, wanted, _ in differences(before.full_state, deleted.full_state)
        if wanted is MISSING and not _is_kept(key, deleted.full_state[key])
    ]
    names = [f"{'.'.join(path)} of {key}" if path else key for key, path in left]
    return [Problem("leftover", f"the cluster still has {summary(names)}", key.kind) for key, _ in left[:1]]


def summary(found: Sequence[object]) -> str:
    """Join the first few differences."""
    return "; ".join(map(str, found[:3])) + (f"; and {len(found) - 3} more" if len(found) > 3 else "")


def _is_kept(key: Key, fields: Fields) -> bool:
    """Return whether an object may outlast its purpose: it is retained, holds data, or records finished work."""
    return key.kind in (_CLAIM, "PersistentVolume", "Job") or ("metadata", "annotations", KEEP_ANNOTATION) in fields


def _mounted(state: State) -> set[str]:
    return {value for fields in state.values() for path, value in fields.items() if path[-1] == "claimName"}


def _children(owner: Key, state: State) -> collections.Counter[str]:
    reference = ("metadata", "ownerReferences", owner.name, "kind")
    return collections.Counter(key.kind for key, fields in state.items() if fields.get(reference) == owner.kind)


def _selector(fields: Fields) -> dict[str, Any]:
    """Return the labels by which an object selects Pods, or none if it has match expressions or selects by UID."""
    found = {path[2:]: fields[path] for path in fields if path[:2] in (("spec", "selector"), ("spec", "podSelector"))}
    is_unknown = any("matchExpressions" in path or "<UID" in str(value) for path, value in found.items())
    return {} if is_unknown else {path[-1]: value for path, value in found.items() if path}


def _pod_labels(key: Key, fields: Fields) -> dict[str, Any]:
    labels = ("metadata", "labels") if key.kind == "Pod" else ("template", "metadata", "labels")
    return {path[-1]: value for path, value in fields.items() if path[-len(labels) - 1 : -1] == labels}


def _secret_words(state: State) -> dict[tuple[Key, Path], set[str]]:
    """Return the words in each entry of each Secret. Certificates are left out, because edits must renew them."""
    return {
        (key, path): _words(key, path, value)
        for key, fields in state.items()
        if (key.kind, key.group) == ("Secret", "") and fields.get(("type",)) != "kubernetes.io/tls"
        for path, value in fields.items()
        if path[0] == "data"
    }


def _words(key: Key, path: Path, value: Any) -> set[str]:
    """Split a value, so that a password can be recognized in a URL, or a name in a list."""
    return set(re.findall(r"[A-Za-z0-9\x80-\U0010ffff]+", _text(key, path, value)))


def _text(key: Key, path: Path, value: Any) -> str:
    is_encoded = (key.kind, key.group, path[:1]) == ("Secret", "", ("data",))
    return base64.b64decode(value).decode("latin-1") if is_encoded else str(value)
