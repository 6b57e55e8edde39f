"""Install a test's CRDs: those of `@opkit.resource` classes, those that it names, and those beside the handlers."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from opkit._apiserver.embedded.manifests import ManifestError
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw, clone
from opkit._core.api.resource import CRDS, Resource, ResourceSelector
from opkit._crd.placeholders import permissive_version
from opkit._files.crd_files import distinct_crds, find_crds, is_v1, read_named_crds
from opkit._files.generated_crds import is_generated
from opkit._files.reader import FileError
from opkit._generate.crds.supplied_crds import check_supplied_crds
from opkit._logging import get_logger
from opkit._registry.plan.crd_ownership import rejection_hint
from opkit._registry.plan.plan import Plan
from opkit.errors import ApiError

logger = get_logger("opkit.testing")


class ChosenCrds(NamedTuple):
    by_name: dict[str, tuple[Path | None, Raw]]
    """The CRDs to install, each with its file unless it comes from a class."""
    named: list[tuple[Path, Raw]]
    """The CRDs in the files that the test has named, including those that can't be installed."""


def choose(plan: Plan, paths: Iterable[Path], folders: Iterable[Path]) -> ChosenCrds:
    """
    Return the CRDs of the operator's `@opkit.resource` classes, those in `paths`, and those found in `folders`.

    Of several with one name, the first is used.
    """
    # Classes come first, because a CRD file of the same name was generated from one, and may be out of date.
    chosen: dict[str, tuple[Path | None, Raw]] = {one["metadata"]["name"]: (None, one) for one in plan.definitions}
    try:
        given = read_named_crds(paths, logger.warning)
        found = list(find_crds(folders, logger.warning))
    except FileError as error:
        raise ManifestError(str(error)) from None
    named = list(distinct_crds(given, logger.warning))
    nearby = list(_usable(found))
    for warning in check_supplied_crds(plan, [*given, *nearby]):
        logger.warning("%s.", warning)
    # A generated file may remain from before its class had crd=False.
    foreign = [crd["metadata"]["name"] for crd in plan.placeholder_crds]
    nearby.sort(key=lambda found: found[1]["metadata"]["name"] in foreign and is_generated(*found))
    for file, body in (*_usable(named), *nearby):
        chosen.setdefault(str(body["metadata"]["name"]), (file, body))
    return ChosenCrds(chosen, named)


def define(
    store: ClusterStore, crds: ChosenCrds, used: Sequence[ResourceSelector], is_placeholder: Callable[[str], bool]
) -> None:
    """Create the CRDs, or replace those of the same name. `used` are the resources that handlers name."""
    endpoint = store.endpoint_for(CRDS)
    for name, (source, body) in crds.by_name.items():
        manifest, existing = _without_version(clone(body)), store.find(endpoint, name)
        try:
            if existing is None or is_placeholder(name):
                store.create(endpoint, manifest)
            else:
                manifest["metadata"]["resourceVersion"] = str(existing.version)
                store.replace(endpoint, name, None, manifest)
        except ApiError as error:
            message = f"the CRD {name} was rejected: {error}"
            raise ManifestError(f"{source}: {message}" if source else message + rejection_hint(body)) from error
    missing = [one for one in used if not one.select(store.resources())]
    for file, body in crds.named:
        if not is_v1(body) and any(one.matches_kind(_resource_of(body)) for one in missing):
            raise ManifestError(
                f"{file}: the CRD {body['metadata']['name']} has apiVersion {body.get('apiVersion')}, which "
                "Kubernetes no longer serves; convert it to apiextensions.k8s.io/v1"
            )


def _usable(found: Iterable[tuple[Path, Raw]]) -> Iterator[tuple[Path, Raw]]:
    for file, body in found:
        if is_v1(body) and isinstance(body.get("metadata"), dict) and body["metadata"].get("name"):
            yield file, body
        else:
            logger.warning("Ignoring a CRD in %s: it needs apiVersion apiextensions.k8s.io/v1 and a name", file)


def _without_version(body: Raw) -> Raw:
    """Return a CRD without the resourceVersion that `kubectl get` prints, with which it could not be created."""
    return {**body, "metadata": {key: value for key, value in body["metadata"].items() if key != "resourceVersion"}}


def _resource_of(body: Raw) -> Resource:
    """Return the names of the resource that an unvalidated CRD defines."""
    names = body["spec"]["names"] if isinstance(body["spec"]["names"], dict) else {}
    kind = str(names.get("kind"))
    return Resource(
        str(body["spec"]["group"]),
        "",
        str(names.get("plural")),
        kind=kind,
        singular=str(names.get("singular") or kind.lower()),
        shortcuts=frozenset(map(str, names.get("shortNames") or ())),
    )


def permissive_crd(plural: str, kind: str, group: str, version: str = "v1") -> Raw:
    """Return the manifest of a namespaced CRD that accepts any fields and has a status subresource."""
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"plural": plural, "singular": kind.lower(), "kind": kind, "listKind": f"{kind}List"},
            "versions": [permissive_version(version)],
        },
    }
