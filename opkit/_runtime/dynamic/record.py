"""Read and change the annotation in which an owner records the kinds of its children (rule 13.36). No I/O."""

import functools
from collections.abc import Collection

from opkit._core.api.body import Raw
from opkit._core.api.marks import KINDS_PREFIX, annotation_of
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.config.operator_name import dns_label
from opkit._runtime.writer.annotation_patch import annotating
from opkit.errors import InvalidValue

MAX_KINDS = 100
"""The limit on the kinds of one object's children, and on those in the result of one references function."""

MAX_RECORDED = 2 * MAX_KINDS
"""The limit on the recorded kinds, which include the dropped ones until their children are gone."""

# A plural and an API group.
_MAX_NAME_LENGTH = 63 + 1 + 253

# Anyone who can edit an owner can make its annotation much longer than a record of its kinds.
_MAX_CACHED_LENGTH = 4096


def record_key(operator: str) -> str:
    return KINDS_PREFIX + dns_label(operator)


def recorded_kinds(owner: Raw, key: str) -> tuple[ResourceSelector, ...]:
    """Return the well-formed kinds in an owner's annotation. Raises `ValueError` if it has too many."""
    text = annotation_of(owner, key) or ""
    return (_parse_common if len(text) <= _MAX_CACHED_LENGTH else _parse_all)(text, key)


def _parse_all(text: str, key: str) -> tuple[ResourceSelector, ...]:
    names = text.split(maxsplit=MAX_RECORDED)
    if len(names) > MAX_RECORDED:
        raise InvalidValue(f"the annotation {key} names more than {MAX_RECORDED} kinds; remove those without a child")
    return tuple(kind for name in names if len(name) <= _MAX_NAME_LENGTH and (kind := _parse(name)) is not None)


# Most owners have the same record.
_parse_common = functools.lru_cache(maxsize=256)(_parse_all)


def recording(
    owner: Raw, key: str, added: Collection[ResourceSelector], removed: Collection[ResourceSelector] = ()
) -> list[Raw] | None:
    """Return the JSON patch for a change of the record, or `None` if it needs none. Raises `ValueError`."""
    before = set(recorded_kinds(owner, key))
    after = before.union(added).difference(removed)
    if len(after) > MAX_RECORDED:
        raise InvalidValue(
            f"the annotation {key} would name more than {MAX_RECORDED} kinds; first list fewer, so that the old "
            "children are pruned, or remove the kinds without a child from it"
        )
    return None if after == before else annotating(owner, key, " ".join(sorted(map(str, after))) or None)


def kind_of(resource: Resource) -> ResourceSelector:
    """Return a resource as it is recorded: without a version, which an upgrade of its CRD may remove."""
    return ResourceSelector(resource.plural, resource.group)


@functools.lru_cache(maxsize=1024)
def _parse(name: str) -> ResourceSelector | None:
    plural, _, group = name.partition(".")
    try:
        ResourceSelector.parse(group, "v1", plural)  # only to check the syntax
    except TypeError:
        return None
    return ResourceSelector(plural, group)
