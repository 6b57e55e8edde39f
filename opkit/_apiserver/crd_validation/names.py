"""Validate the syntax of a CRD's group and names. Conflicts are detected when the CRD is established."""

from collections.abc import Iterator

from opkit._apiserver.errors import Cause, bad_value, required
from opkit._core.api.body import Raw
from opkit._core.api.names import dns1035_label_problems, domain_problems, kind_problem


def group_causes(group: str, path: str) -> Iterator[Cause]:
    if not group:
        yield required(path)
    elif problems := domain_problems(group):
        yield bad_value(path, group, ",".join(problems))
    elif "." not in group:
        yield bad_value(path, group, "should be a domain with at least one dot")


def causes(names: Raw, path: str) -> Iterator[Cause]:
    """Validate a CRD's `spec.names`."""
    for field in ("plural", "singular", "kind", "listKind"):
        name = names.get(field) or ""
        if not name:
            yield required(f"{path}.{field}")
    for field in ("plural", "singular"):
        if (name := names.get(field) or "") and (problem := ",".join(dns1035_label_problems(name))):
            yield bad_value(f"{path}.{field}", name, problem)
    for field in ("kind", "listKind"):
        if (name := names.get(field) or "") and (problem := kind_problem(name)):
            yield bad_value(f"{path}.{field}", name, problem)
    if names.get("kind") and names["kind"] == names.get("listKind"):
        yield bad_value(f"{path}.listKind", names["listKind"], "kind and listKind may not be the same")
    for field in ("shortNames", "categories"):
        for index, name in enumerate(names.get(field) or ()):
            if problem := ",".join(dns1035_label_problems(name)):
                yield bad_value(f"{path}.{field}[{index}]", name, problem)
