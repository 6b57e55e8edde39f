"""Keep other tools from deleting a child because it has its owner's labels and annotations. No I/O."""

from collections.abc import Collection, Mapping

from opkit._core.api.body import Raw, finalizers
from opkit._core.api.marks import annotation_of
from opkit._core.api.owner_references import references_of
from opkit._core.api.tool_marks import LEFT_OUT, TOOL_MARKS
from opkit._kubemodel.field_sets import FieldPath, path_of
from opkit._runtime.writer.field_managers import entries_of, managers_of_label

# The default field managers of `kubectl apply`, which labels the real members of an ApplySet.
_KUBECTL = frozenset({"kubectl", "kubectl-client-side-apply"})


def needed_opt_out(child: Raw, owner: Raw) -> Mapping[str, tuple[str, ...]]:
    """Return the options that a child needs if it has no owner reference, by annotation."""
    for mark in TOOL_MARKS:
        if mark.opt_out and mark.is_inherited(mark.value_in(child), owner, child):
            return mark.opt_out
    return {}


def with_opt_out(manifest: Raw, owner: Raw, stored: Raw | None) -> Raw:
    """Return a manifest with the options that it needs. Unless it has others, those of the stored child stay."""
    given = manifest["metadata"].get("annotations") or {}
    if references_of(manifest) or not isinstance(given, dict) or not (needed := needed_opt_out(manifest, owner)):
        return manifest
    annotations = dict(given)
    for key, options in needed.items():
        has_others = not set(options).issuperset(_options_in(given.get(key)))
        stored_text = None if has_others else annotation_of(stored or {}, key)
        annotations[key] = _with_options(stored_text or given.get(key), options)
    return {**manifest, "metadata": {**manifest["metadata"], "annotations": annotations}}


def extended_options(live: Raw, manifest: Raw, owner: Raw) -> list[FieldPath]:
    """Return the stored annotations that `with_opt_out` has changed, on which an apply without force would conflict."""
    keys = () if references_of(manifest) else needed_opt_out(manifest, owner)
    changed = (key for key in keys if annotation_of(live, key) not in (None, annotation_of(manifest, key)))
    return [path_of("metadata", "annotations", key) for key in changed if annotation_of(manifest, key)]


def with_repairs(changes: Raw, child: Raw, owner: Raw, stuck_finalizers: Collection[str] = ()) -> Raw:
    """Return a merge patch of a child's metadata that also makes harmless what the child has from its owner."""
    values: dict[tuple[str, str], str | None] = {}
    for place, mark in LEFT_OUT.items():
        if mark.is_inherited(mark.value_in(child), owner, child) and not _KUBECTL & managers_of_label(child, mark.key):
            values[place] = None
    if not changes.get("ownerReferences", references_of(child)):
        is_detached_now = "ownerReferences" in changes
        needed = needed_opt_out(child, owner) or (_possible_opt_out(child, owner) if is_detached_now else {})
        for key, options in needed.items():
            if (text := _with_options(annotation_of(child, key), options)) != annotation_of(child, key):
                values["annotations", key] = text
    repaired = dict(changes)
    for (part, key), value in values.items():
        repaired[part] = {**repaired.get(part, {}), key: value}
    if stuck_finalizers:
        repaired["finalizers"] = [name for name in finalizers(child) if name not in stuck_finalizers] or None
    return repaired


def _possible_opt_out(child: Raw, owner: Raw) -> Mapping[str, tuple[str, ...]]:
    """Return the options for a child that is never applied, and so may have a value that its owner had earlier."""
    if any(entry.get("operation") == "Apply" for entry in entries_of(child)):
        return {}
    shared = (mark for mark in TOOL_MARKS if mark.value_in(child) and mark.value_in(owner))
    return next((mark.opt_out for mark in shared if mark.opt_out), {})


def _options_in(text: object) -> list[str]:
    return [option.strip() for option in str(text or "").split(",") if option.strip()]


def _with_options(text: str | None, options: tuple[str, ...]) -> str:
    """Return a comma-separated list with these options. New ones go first, in case another has the same name."""
    missing = [option for option in options if option not in _options_in(text)]
    return ",".join([*missing, str(text)] if text else missing)
