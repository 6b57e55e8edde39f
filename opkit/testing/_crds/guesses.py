"""
Create placeholder CRDs for the resources that handlers use but no CRD file or `@opkit.resource` class defines.

The names in such a CRD are guesses: a plural such as `servicemonitors` does not show the spelling of the kind, and a
decorator may omit the group and the version. The CRD is therefore corrected when a handler or a test first uses more
exact names, and replaced when the real CRD is created.
"""

import random
from collections.abc import Callable, Sequence

from opkit._apiserver import errors
from opkit._apiserver.admission import bodies
from opkit._apiserver.embedded.manifests import ManifestError
from opkit._apiserver.kinds.builtin_kinds import plain_storage_kinds
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Key
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw, clone, reference
from opkit._core.api.resource import CRDS, Resource, ResourceSelector, version_rank
from opkit._core.timing.clock import time_of_day
from opkit._crd.placeholders import as_placeholder
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resource_names import parameter_names, plural_of, singular_of
from opkit.errors import ApiError
from opkit.testing._crds.install import permissive_crd

_GROUP = "example.com"


_EARLIER = "correct the object, or install the CRD before adding objects, for example with crds="


def named_resources(plan: Plan) -> list[ResourceSelector]:
    named = [one for one in plan.named_resources() if not one.is_wildcard]
    return [*named, *_of_kopf(plan), *(one.resource for one in plan.webhooks)]


def _of_kopf(plan: Plan) -> list[ResourceSelector]:
    # The most exact names come first, so that the others need no guessed group.
    named = [one.resource for one in plan.kopf_handlers if one.resource is not None]
    return sorted(named, key=lambda one: (one.group is None, one.version is None))


class PlaceholderCrds:
    """Create placeholder CRDs for the resources that a test did not define, and correct or replace them later."""

    def __init__(self, store: ClusterStore, plan: Plan) -> None:
        self._store = store
        self._plan = plan
        self._made: dict[Key, ResourceSelector] = {}
        """For each placeholder CRD, the resource name in the decorator that caused it to be created."""
        self.successors: dict[Key, Key] = {}
        """The real CRD that has taken the place of each replaced placeholder."""
        self._is_guessing = False
        store.on_new_crd = self._replace

    def follow(self, plan: Plan) -> None:
        """Use the names in another release's handlers from now on."""
        self._plan = plan

    def copy_for(self, store: ClusterStore) -> PlaceholderCrds:
        """Return the placeholders of a copy of the cluster."""
        copied = PlaceholderCrds(store, self._plan)
        copied._made = dict(self._made)
        return copied

    def define_missing(self) -> None:
        """Create a permissive CRD for each resource that the handlers name but the simulated cluster lacks."""
        for crd in self._plan.placeholder_crds:
            spec = crd["spec"]
            selector = ResourceSelector(spec["names"]["plural"], spec["group"])
            if self._store.kind_at((spec["group"], selector.name)) is None:
                self._create(clone(crd), selector)
        for one in self._plan.conversions:
            # A real CRD need not serve every version that can be converted.
            if self._store.kind_at((one.group, one.plural)) is None or self.is_placeholder(one.name):
                for version in sorted(one.versions, key=version_rank, reverse=True):  # the first is stored
                    if not self._is_served(selector := ResourceSelector(one.plural, one.group, version)):
                        self._define(selector, one.group, version)
        for selector in named_resources(self._plan):
            if not self._is_served(selector):
                self._define(selector, selector.group or _GROUP, selector.version or "v1")

    def is_placeholder(self, name: str) -> bool:
        plural, _, group = name.partition(".")
        return (group, plural) in self._made

    def current(self, resource: Resource) -> Resource:
        """Return a resource, or its successor if its CRD was a placeholder that has been replaced."""
        key = self.successors.get(resource.kind_key)
        if key is None or (kind := self._store.kind_at(key)) is None or not kind.served_versions:
            return resource
        return (kind.endpoint(resource.version) or kind.preferred).resource()

    def _replace[T](self, write: Callable[[ClusterStore], T]) -> T:
        """Create a CRD in place of the placeholders for its resource. If that fails, nothing is changed."""
        store = self._store
        if self._is_guessing or not self._made or (real := _defined_by(write)) is None:
            return write(store)
        if real.key not in self._made and (known := store.kind_at(real.key)) and not known.is_plain_storage:
            return write(store)
        guesses = [kind for key in self._made if (kind := store.kind_at(key)) and self._stands_for(kind, real)]
        if not guesses:
            self._made.pop(real.key, None)  # the test has deleted it
            return write(store)
        for selector in (one for guess in guesses for one in self._users(guess)):
            if not selector.select(real.resources):
                raise _cannot_replace(real, f"it does not serve {selector}, which a handler uses; {_served(real)}")
        for other in store.kinds():
            if other not in guesses and not other.is_plain_storage and _conflicts(other, real):
                raise _cannot_replace(real, f"one of its names is in use by {other.qualified}; rename one of them")
        objects = _moved_objects(store, guesses, real)
        # Without webhooks, which could reject the CRD after the placeholders are gone.
        with store.webhooks.dispatcher.running(None):
            for guess in guesses:
                del self._made[guess.key]
                self.successors[guess.key] = real.key
                store.discard(store.endpoint_for(CRDS), guess.qualified, None)
            result = write(store)
            store.overwrite(objects)
        return result

    def _stands_for(self, guess: Kind, real: Kind) -> bool:
        """Return whether a placeholder's names conflict with those of a real CRD, or all its users mean that CRD."""
        if _conflicts(guess, real):
            return True
        users = self._users(guess) or [self._made[guess.key]]
        return all(any(map(one.matches_kind, real.resources)) for one in users)

    def _users(self, guess: Kind) -> list[ResourceSelector]:
        """Return the names under which handlers use a placeholder."""
        served = self._store.resources()
        named = named_resources(self._plan)
        return [one for one in named if any(found.kind_key == guess.key for found in one.select(served))]

    def learn(self, wanted: ResourceSelector) -> None:
        """Correct the guessed kind, group or version of a placeholder CRD, so that `wanted` is served."""
        if not self._made or self._is_served(wanted):
            return
        for key, selector in list(self._made.items()):
            kind = self._store.kind_at(key)
            if kind is not None and wanted.name.lower() in parameter_names(selector):
                self._correct(kind, selector, wanted)
                if self._is_served(wanted):
                    return

    def _correct(self, kind: Kind, selector: ResourceSelector, wanted: ResourceSelector) -> None:
        # Owner references name the kind of a primary resource, so its objects keep their group and spelling.
        served = [one for one in self._store.resources() if one.kind_key == kind.key]
        is_primary = any(
            one.select(served) for one in (*(one.resource for one in self._plan.resources), *_of_kopf(self._plan))
        )
        group, version = wanted.group or kind.group, wanted.version or kind.served_versions[0]
        if wanted.group == "" or (group != kind.group and "." not in group):
            return  # a built-in group
        is_builtin = _plain_storage(group, wanted.name) is not None
        if group != kind.group:
            if selector.group is not None or (is_primary and not is_builtin) or self._store.records(kind.preferred):
                return
            del self._made[kind.key]
            self._store.delete(self._store.endpoint_for(CRDS), kind.qualified, None)
        if group != kind.group or (selector.version is None and version not in kind.served_versions):
            self._define(selector, group, version)
        if wanted.name[0].isupper() and not selector.name[0].isupper() and not is_builtin:
            self._store.add_kind_alias((group, kind.plural), wanted.name, rename=not is_primary)

    def _is_served(self, selector: ResourceSelector) -> bool:
        """Return whether a name needs no placeholder. Plain storage does, to learn another group or version later."""
        found = (self._store.kind_at(one.kind_key) for one in selector.select(self._store.resources()))
        return any(kind is not None and not kind.is_plain_storage for kind in found)

    def _define(self, selector: ResourceSelector, group: str, version: str) -> None:
        """Create a placeholder CRD for a resource that the test did not define, or add a version to such a CRD."""
        builtin = _plain_storage(group, selector.name)
        plural, kind = (builtin.plural, builtin.kind) if builtin else _names(selector.name)
        body = as_placeholder(permissive_crd(plural, kind, group, version))
        if builtin:
            body["spec"]["scope"] = "Namespaced" if builtin.namespaced else "Cluster"
            body["spec"]["names"]["shortNames"] = list(builtin.short_names)
        crds = self._store.endpoint_for(CRDS)
        name = body["metadata"]["name"]
        for other in self._store.kinds():
            is_named = other.key == (group, plural) or any(map(selector.matches_kind, other.resources))
            if is_named and other.key not in self._made and other.has_crd:
                raise ManifestError(
                    f"the CRD {other.qualified} does not serve {selector}, which a handler uses; {_served(other)}"
                )
        record = self._store.find(crds, name)
        if record is not None and (group, plural) in self._made:
            versions = [*record.body()["spec"]["versions"], {**body["spec"]["versions"][0], "storage": False}]
            self._store.patch(crds, name, None, {"spec": {"versions": versions}})
            return
        self._create(body, selector)

    def _create(self, crd: Raw, selector: ResourceSelector) -> None:
        self._is_guessing = True
        try:
            self._store.create(self._store.endpoint_for(CRDS), crd)
        finally:
            self._is_guessing = False
        self._made[crd["spec"]["group"], crd["spec"]["names"]["plural"]] = selector


def _defined_by(write: Callable[[ClusterStore], object]) -> Kind | None:
    """Return the kind that a request defines in an empty cluster, or `None` if it is rejected there."""
    scratch = ClusterStore(time_of_day, random.Random(0), is_empty=True)
    try:
        write(scratch)
    except ApiError:
        return None
    return next((kind for kind in scratch.kinds() if kind.has_crd), None)


def _plain_storage(group: str, name: str) -> Kind | None:
    """Return the built-in kind with this API group and name, if the simulated server only stores it."""
    return next((kind for kind in plain_storage_kinds() if kind.group == group and name.lower() in kind.names), None)


def _conflicts(one: Kind, other: Kind) -> bool:
    """Return whether two kinds of one group share a name, so that only one of them can be served."""

    def names(kind: Kind) -> set[str]:
        return {kind.plural, kind.singular, kind.kind, kind.list_kind, *kind.short_names} - {""}

    return one.group == other.group and bool(names(one) & names(other))


def _served(kind: Kind) -> str:
    versions = ", ".join(kind.served_versions) or "no version"
    return f"it serves {kind.plural} ({kind.kind}) in {versions}, so correct the CRD or the decorator"


def _names(name: str) -> tuple[str, str]:
    """Return a resource's plural and kind, guessed from its plural, singular or kind."""
    if name[0].isupper():
        return plural_of(name.lower()), name
    singular = singular_of(name)
    return plural_of(singular) if name == singular else name, singular[0].upper() + singular[1:]


def _cannot_replace(real: Kind, reason: str) -> ApiError:
    return ApiError.of(409, "AlreadyExists", f"the CRD {real.qualified} can't replace the guessed one: {reason}")


def _moved_objects(store: ClusterStore, guesses: Sequence[Kind], real: Kind) -> list[tuple[Key, Raw, str]]:
    """
    Return the placeholders' objects as the real CRD stores them, and the dependents whose owner references change.

    The result is for `ClusterStore.overwrite`. Raises `ApiError` if an object is invalid, or would lose a field.
    """
    keys = {guess.key for guess in guesses}
    records = list(store.all_records())
    uids = {record.uid for kind, record in records if kind.key in keys}
    names: set[str] = set()
    objects = []
    for kind, record in records if uids else ():
        if kind.key in keys:
            endpoint = _endpoint(real, kind, record)
            body = _fitted(endpoint, record)
            if (name := reference(body)) in names:
                raise _cannot_replace(real, f"two objects would be named {name}; {_EARLIER}")
            names.add(name)
            _point_at(real, uids, body)
            objects.append((real.key, body, endpoint.version.name))
        elif _point_at(real, uids, body := record.body()):
            objects.append((kind.key, body, record.stored_as))
    return objects


def _endpoint(real: Kind, guess: Kind, record: Record) -> Endpoint:
    """Return the version of the real CRD in which an object is stored. Only a webhook could convert it."""
    kept = [one for one in real.versions if one.name == record.stored_as and guess.preferred.has_converter]
    return Endpoint(real, kept[0] if kept else next(one for one in real.versions if one.is_storage))


def _fitted(endpoint: Endpoint, record: Record) -> Raw:
    """Return an object with the scope and the defaults of the real CRD."""
    real, body = endpoint.kind, record.body()
    meta = body["metadata"]
    if real.namespaced:
        meta.setdefault("namespace", "default")
    else:
        meta.pop("namespace", None)
    for entry in meta.get("managedFields") or ():
        entry["apiVersion"] = _api_version(real, entry["apiVersion"])
    unknown: list[str] = []
    try:
        with errors.converting_decode_errors(endpoint):
            body = bodies.complete(endpoint, body, None, unknown)
        bodies.raise_if_invalid(endpoint, meta, bodies.causes(endpoint, body, None))
    except ApiError as error:
        raise _cannot_replace(real, f"{error.message}; {_EARLIER}") from None
    if unknown:
        raise _cannot_replace(real, f"its schema would drop {', '.join(unknown)} from {record.key}; {_EARLIER}")
    return body


def _point_at(real: Kind, uids: set[str], body: Raw) -> bool:
    """Give an object's references to these owners the real CRD's names. Return whether that changed any."""
    before = body["metadata"].get("ownerReferences") or []
    after = [
        {**one, "apiVersion": _api_version(real, one["apiVersion"]), "kind": real.kind} if one["uid"] in uids else one
        for one in before
    ]
    if after != before:
        body["metadata"]["ownerReferences"] = after
    return after != before


def _api_version(real: Kind, guessed: str) -> str:
    version = guessed.rpartition("/")[2]
    return f"{real.group}/{version if version in real.served_versions else real.storage_version}"
