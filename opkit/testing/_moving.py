"""Move the objects of placeholder CRDs to the real CRD that replaces them."""

from collections.abc import Sequence

from opkit._apiserver import errors
from opkit._apiserver.admission import bodies
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Key
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw, reference
from opkit.errors import ApiError

_EARLIER = "correct the object, or install the CRD before adding objects, for example with crds="


def cannot_replace(real: Kind, reason: str) -> ApiError:
    """Return the error for a CRD whose placeholder has to stay."""
    return ApiError.of(409, "AlreadyExists", f"the CRD {real.qualified} can't replace the guessed one: {reason}")


def moved_objects(store: ClusterStore, guesses: Sequence[Kind], real: Kind) -> list[tuple[Key, Raw, str]]:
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
                raise cannot_replace(real, f"two objects would be named {name}; {_EARLIER}")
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
        raise cannot_replace(real, f"{error.message}; {_EARLIER}") from None
    if unknown:
        raise cannot_replace(real, f"its schema would drop {', '.join(unknown)} from {record.key}; {_EARLIER}")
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
