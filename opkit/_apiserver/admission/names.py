"""Validate the syntax of names, labels, annotations, finalizers and owner references."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from opkit._apiserver.errors import Cause, bad_value, required, too_long
from opkit._core.api.names import dns_label_problems, domain_problems, key_problems, segment_problems, value_problems
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES

ANNOTATIONS_LIMIT = 256 * 1024

_NAME_FORMATS: Mapping[tuple[str, str], Callable[[str], list[str]]] = {
    ("", "events"): segment_problems,
    ("", "namespaces"): dns_label_problems,
    ("", "services"): dns_label_problems,
    ("apps", "statefulsets"): dns_label_problems,
    ("policy", "poddisruptionbudgets"): segment_problems,
    ("rbac.authorization.k8s.io", "clusterrolebindings"): segment_problems,
    ("rbac.authorization.k8s.io", "clusterroles"): segment_problems,
    ("rbac.authorization.k8s.io", "rolebindings"): segment_problems,
    ("rbac.authorization.k8s.io", "roles"): segment_problems,
    # These include IPv6 addresses, and the APIService "v1.".
    **{(one.group, one.plural): segment_problems for one in BUILTIN_RESOURCES if one.is_plain_storage},
}
"""The validators of the resources whose names are not DNS subdomains."""

_STANDARD_FINALIZERS = frozenset({"kubernetes", "orphan", "foregroundDeletion"})


def name_problems(group: str, plural: str, name: str) -> list[str]:
    """Return the error messages for an invalid object name. The naming rules depend on the resource."""
    return _NAME_FORMATS.get((group, plural), domain_problems)(name)


def label_causes(labels: Mapping[str, str]) -> Iterator[Cause]:
    for key, value in labels.items():
        yield from (bad_value("metadata.labels", key, problem) for problem in key_problems(key))
        yield from (bad_value("metadata.labels", value, problem) for problem in value_problems(value))


def annotation_causes(annotations: Mapping[str, str]) -> Iterator[Cause]:
    size = 0
    for key, value in annotations.items():
        size += len(key) + len(value)
        # Unlike label keys, annotation keys may have capitals in the prefix.
        yield from (bad_value("metadata.annotations", key, problem) for problem in key_problems(key.lower()))
    if size > ANNOTATIONS_LIMIT:
        yield too_long("metadata.annotations", ANNOTATIONS_LIMIT)


def finalizer_causes(finalizers: Sequence[str], is_builtin: bool) -> Iterator[Cause]:
    for index, name in enumerate(finalizers):
        if problems := key_problems(name):
            yield from (bad_value("metadata.finalizers", name, problem) for problem in problems)
        elif is_builtin and "/" not in name and name not in _STANDARD_FINALIZERS:
            yield bad_value(
                f"metadata.finalizers[{index}]",
                name,
                "name is neither a standard finalizer name nor is it fully qualified",
            )


def finalizer_warnings(new: Sequence[str], old: Sequence[str] = ()) -> Iterator[str]:
    """Yield the warnings for new finalizers of a custom resource that are not domain-qualified."""
    for name in sorted(set(new) - set(old) - _STANDARD_FINALIZERS):
        if "/" not in name:
            path = " including a path (/)" if "." in name else ""
            yield (
                f'metadata.finalizers: "{name}": prefer a domain-qualified finalizer name{path} to avoid accidental'
                " conflicts with other finalizer writers"
            )


def owner_causes(owners: Sequence[Mapping[str, Any]]) -> Iterator[Cause]:
    path = "metadata.ownerReferences"
    for index, owner in enumerate(owners):
        for field in ("apiVersion", "kind", "name", "uid"):
            if not owner.get(field):
                yield required(f"{path}[{index}].{field}", "must not be empty")
    if sum(1 for owner in owners if owner.get("controller")) > 1:
        yield bad_value(path, len(owners), "Only one reference can have Controller set to true")
