"""Compare generated webhooks with the previous ones, and describe the changes that applying them would hide."""

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from opkit._core.api.body import Raw
from opkit._core.api.selector import LabelSelector
from opkit._files import reader
from opkit._generate.manifests.folder import ReadDocuments
from opkit._generate.manifests.manifests import WEBHOOKS
from opkit._generate.manifests.webhook_notes import conversion_removal_note, conversion_service
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.webhook_namespaces import NAMESPACE_LABEL, OTHER, lost_values

# A previous file may have been edited into anything. It is then replaced or reported, but can't be compared.
MALFORMED = (OSError, reader.FileError, LookupError, TypeError, AttributeError, ValueError)


def read_configurations(folder: Path) -> list[Raw]:
    """Return the webhook configurations in a directory of manifests, or none if they can't be read."""
    with contextlib.suppress(*MALFORMED):
        return reader.read_documents(folder / WEBHOOKS)
    return []


def narrowed_webhooks(previous: Sequence[Raw], configurations: Sequence[Raw]) -> Iterator[str]:
    """Yield a line for each webhook that no longer applies in some of the namespaces that it has in `previous`."""
    with contextlib.suppress(*MALFORMED):
        before = _entries(previous)
        after = _entries(configurations)
        added = [(kind, entry) for (kind, name), entry in after.items() if (kind, name) not in before]
        for (kind, name), old in before.items():
            # Renaming a function renames its webhook.
            renamed = [entry for other, entry in added if other == kind and entry["rules"] == old["rules"]]
            for new in [after[kind, name]] if (kind, name) in after else renamed:
                if _has_namespaces(new) and (note := _narrowing_note(old, new)):
                    yield note


def removed_conversions(
    crds: Iterable[Path], plan: Plan, parse: ReadDocuments = reader.read_documents
) -> Iterator[str]:
    """Yield a line for each CRD file that calls conversion functions that the handlers no longer have."""
    converted = {one.name for one in plan.conversions}
    for path in crds:
        with contextlib.suppress(*MALFORMED):
            for crd in filter(None, parse(path)):
                if conversion_service(crd) is not None and (name := crd["metadata"]["name"]) not in converted:
                    yield conversion_removal_note(name)


def _entries(configurations: Iterable[Raw | None]) -> dict[tuple[str, str], Raw]:
    return {(one["kind"], entry["name"]): entry for one in configurations if one for entry in one.get("webhooks", ())}


def _has_namespaces(entry: Raw) -> bool:
    """Return whether the API server evaluates a webhook's namespace selector."""
    (rule,) = entry["rules"]
    is_namespace = (rule["apiGroups"], rule["resources"][0].partition("/")[0]) == ([""], "namespaces")
    return is_namespace or rule["scope"] != "Cluster"


def _narrowing_note(old: Raw, new: Raw) -> str | None:
    before, after = (LabelSelector.parse(one.get("namespaceSelector")) for one in (old, new))
    if not (lost := lost_values(before, after)):
        return None
    names = sorted(map(str, lost.get(NAMESPACE_LABEL, ())))
    where = ", ".join(names) if lost.keys() == {NAMESPACE_LABEL} and OTHER not in names else "the others"
    fix = (
        "list the namespaces after --watch-namespace, or pass all_namespaces=True"
        if names
        else "restore its namespace_selector"
    )
    return (
        f"{new['name']} now applies in fewer namespaces ({after}) than before ({before or 'all'}), so it is no longer "
        f"enforced in {where}; if that is not intended, {fix}"
    )
