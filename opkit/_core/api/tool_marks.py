"""Define the labels and annotations by which other tools find the objects that they may delete."""

import dataclasses
import json
from collections.abc import Callable, Mapping

from opkit._core.api.body import Raw, metadata, reference
from opkit._core.api.marks import Part
from opkit._core.api.owner_references import has_same_name, qualified_kind, references_of
from opkit._core.api.watch import LAST_APPLIED

APPLY_SET_LABEL = "applyset.kubernetes.io/part-of"
ARGO_OPTIONS = "argocd.argoproj.io/sync-options"
ARGO_OPT_OUT = {
    ARGO_OPTIONS: ("Prune=false", "Delete=false"),
    "argocd.argoproj.io/compare-options": ("IgnoreExtraneous",),
}


def _is_apply_of(text: str, owner: Raw, child: Raw) -> bool:
    """Return whether kubectl's record is that of an owner, or of one of its owners, and not the child's."""
    try:
        applied = json.loads(text)
        named = {**applied, "name": applied["metadata"]["name"]}
        namespace = applied["metadata"].get("namespace") or None
    except AttributeError, KeyError, TypeError, ValueError, RecursionError:
        return False

    def describes(raw: Raw) -> bool:
        has_name = (qualified_kind(raw), metadata(raw).get("name")) == (qualified_kind(named), named["name"])
        return has_name and namespace in (None, metadata(raw).get("namespace"))

    if describes(child) or not (isinstance(named["name"], str) and isinstance(named.get("kind"), str)):
        return False
    return describes(owner) or any(has_same_name(named, ancestor) for ancestor in references_of(owner))


def _is_tracking_id_of(text: str, owner: Raw, child: Raw) -> bool:
    """Return whether Argo CD's `APPLICATION:GROUP/KIND:NAMESPACE/NAME` names an owner, in any Application."""
    group = str(owner.get("apiVersion")).rpartition("/")[0]
    _, found, name = text.partition(f":{group}/{owner.get('kind')}:")
    return bool(found) and reference(owner) in (name, name.partition("/")[2])


def _is_found_by_labels(child: Raw) -> bool:
    """Return whether a child is usually selected by its labels: a Pod by a Service, an unnamed one by its handler."""
    return qualified_kind(child) == "Pod" or bool(metadata(child).get("generateName"))


@dataclasses.dataclass(frozen=True, slots=True)
class ToolMark:
    """Describe a label or an annotation that gives an object its place in another tool."""

    part: Part
    key: str
    opt_out: Mapping[str, tuple[str, ...]] | None = None
    """By annotation: the options for a child that keeps the key. Without any, the key is left out."""
    names_owner: Callable[[str, Raw, Raw], bool] = lambda value, owner, child: False
    """A function that recognizes a value that the owner had earlier."""
    is_needed_by: Callable[[Raw], bool] = lambda child: False
    """A function that returns whether a child keeps the key as if it were its own."""

    def value_in(self, raw: Raw) -> object:
        values = metadata(raw).get(self.part)
        return values.get(self.key) if isinstance(values, dict) else None

    def is_inherited(self, value: object, owner: Raw, child: Raw) -> bool:
        """Return whether a child's value is its owner's."""
        if not isinstance(value, str) or self.is_needed_by(child):
            return False
        return value == self.value_in(owner) or self.names_owner(value, owner, child)


TOOL_MARKS = (
    ToolMark("annotations", LAST_APPLIED, names_owner=_is_apply_of),
    ToolMark("labels", APPLY_SET_LABEL, is_needed_by=_is_found_by_labels),
    # Selectors use these labels. Argo CD deletes no object that has an owner reference.
    ToolMark("labels", "app.kubernetes.io/instance", ARGO_OPT_OUT),
    ToolMark("labels", "argocd.argoproj.io/instance", ARGO_OPT_OUT),
    ToolMark("annotations", "argocd.argoproj.io/tracking-id", ARGO_OPT_OUT, _is_tracking_id_of),
)

LEFT_OUT: dict[tuple[str, str], ToolMark] = {(mark.part, mark.key): mark for mark in TOOL_MARKS if not mark.opt_out}
