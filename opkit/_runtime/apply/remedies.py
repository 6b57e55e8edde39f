"""Recognize the applies that no retry can help, and say what does. No I/O."""

import re
from collections.abc import Iterator
from typing import Any

from opkit._client.transport.retries import is_denied_by_admission
from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import Resource
from opkit._runtime.apply.no_op_applies import kind_model
from opkit._runtime.writer.parse_errors import causes_of
from opkit.errors import ApiError

CREATE_ONCE = "pass opkit.create_only(manifest) to cluster.sync(), and delete the object to change it"

_POD = ("v1", "Pod")
_JOB = ("batch/v1", "Job")

# With "from" in place of "to", the object itself is still stored in that version.
_UNKNOWN_VERSION = re.compile(r"convert CR to an invalid group/version: ([\w.-]+/[\w-]+)")


def remedy_for(error: ApiError, manifest: Raw, live: Raw | None) -> str | None:
    """Return the cause and the remedy of an error that every retry would get too, if they are known."""
    version = _UNKNOWN_VERSION.search(error.message) if error.status == 500 else None
    if version and version[1] != manifest["apiVersion"]:
        return (
            f"The metadata.managedFields of {manifest['kind']} {reference(manifest)} still name {version[1]}, which "
            f"its CRD no longer has, so every apply fails. Change the apiVersion of those entries to "
            f"{manifest['apiVersion']} with kubectl patch, and don't clear them; kubectl get -o yaml "
            "--show-managed-fields shows them. For a script, see Migrating stored objects in opkit's manual"
        )
    if live is not None and _is_about_fixed_spec(error, manifest):
        return (
            f"Most of a {manifest['kind']}'s spec is immutable, and admission may have changed it at creation; "
            f"{CREATE_ONCE}"
        )
    return None


def _is_about_fixed_spec(error: ApiError, manifest: Raw) -> bool:
    """Return whether an update was rejected for a part of a Pod or Job from which no field can be removed."""
    if error.status != 422 or is_denied_by_admission(error):
        return False
    kind = (manifest.get("apiVersion"), manifest.get("kind"))
    causes = [cause for cause in causes_of(error) if str(cause.get("field")).startswith("spec")]
    if kind == _POD:
        return any(cause.get("reason") != "FieldValueRequired" for cause in causes)
    return kind == _JOB and any("field is immutable" in str(cause.get("message")) for cause in causes)


def changed_by_admission(resource: Resource, sent: Raw, response: Raw) -> list[str]:
    """Return the fields of a Pod's or Job's spec that were stored with another value than the applied one."""
    if (resource.api_version, resource.kind) not in (_POD, _JOB):
        return []
    if not (paths := set(_differences(sent.get("spec"), response.get("spec"), ".spec"))):
        return []
    normalized = kind_model(resource).with_defaults(sent)  # the server itself turns `0.5` into `500m`
    return sorted(paths.intersection(_differences(normalized.get("spec"), response.get("spec"), ".spec")))


def _differences(sent: Any, stored: Any, path: str) -> Iterator[str]:
    """Yield the paths of the scalars that both values have, but that differ. List items need a unique name."""
    if isinstance(sent, dict) and isinstance(stored, dict):
        for name, value in sent.items():
            yield from _differences(value, stored.get(name), f"{path}.{name}")
    elif isinstance(sent, list) and isinstance(stored, list):
        stored_items = _by_name(stored)
        for name, item in _by_name(sent).items():
            yield from _differences(item, stored_items.get(name), f'{path}[name="{name}"]')
    elif sent not in (None, "") and stored not in (None, sent):
        yield path


def _by_name(items: list[Any]) -> dict[str, Raw | None]:
    named: dict[str, Raw | None] = {}
    for item in items:
        if isinstance(item, dict) and (name := item.get("name")):
            named[name] = None if name in named else item
    return named
