"""Implement `opkit adopt-from-kopf`, which removes kopf's finalizer, annotations and status from objects."""

import asyncio
import dataclasses
import json
from collections.abc import AsyncIterator, Collection, Iterator, Sequence

import click

from opkit._cli.connection_options import chosen_cluster, namespace_names
from opkit._cli.output import NotFoundFailure, echo, echo_lines, report_errors
from opkit._client.remote import RemoteCluster
from opkit._core.api.body import Raw, finalizers, is_deleting, metadata, reference
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._runtime.writer.field_managers import managers_of_finalizer
from opkit._runtime.writer.kopf_cleanups import KOPF_FINALIZER, KOPF_MANAGER, is_cleaned_up
from opkit.errors import ApiError, NotFound

PREFIXES = ("kopf.zalando.org", "kopf.dev")

# kopf adds an annotation with this name to mark its prefix as kopf's own.
_MARKER = "kopf-managed"

_NAMES = (_MARKER, "last-handled-configuration", "touch-dummy")

# The keys of a custom resource's last-handled configuration, whose annotation can be renamed.
_ESSENCE = frozenset({"metadata", "spec", "status"})

Patch = list[Raw]


@dataclasses.dataclass(frozen=True, slots=True)
class KopfNames:
    """Store the finalizer names and annotation prefixes that a kopf operator uses."""

    finalizers: Collection[str] = (KOPF_FINALIZER,)
    prefixes: Collection[str] = PREFIXES

    def owns(self, annotation: str, text: str) -> bool:
        """Return whether an annotation belongs to kopf."""
        if _has_prefix(annotation, PREFIXES):
            return True
        # A custom prefix is often the operator's own domain, which other annotations use too.
        is_named = annotation.partition("/")[2].startswith(_NAMES)
        return _has_prefix(annotation, self.prefixes) and (is_named or _is_kopf_record(text))


def _has_prefix(annotation: str, prefixes: Collection[str]) -> bool:
    prefix, slash, _ = annotation.partition("/")
    return bool(slash) and any(prefix == one or prefix.endswith(f".{one}") for one in prefixes)


def _is_kopf_record(text: str) -> bool:
    """Return whether an annotation's value is a handler's progress, or a last-handled configuration."""
    try:
        record = json.loads(text)
    except ValueError, RecursionError:
        return False
    return isinstance(record, dict) and ({"started", "retries"} <= record.keys() or record.keys() <= _ESSENCE)


@dataclasses.dataclass(frozen=True, slots=True)
class KopfMetadata:
    finalizers: dict[int, str]
    """kopf's finalizers on the object, by their index in `metadata.finalizers`."""
    annotations: dict[str, str]
    status: object
    """The value of `status.kopf`, where older kopf versions stored their progress."""

    @classmethod
    def of(cls, raw: Raw, names: KopfNames) -> KopfMetadata:
        return cls(
            {place: one for place, one in enumerate(finalizers(raw)) if one in names.finalizers},
            {key: text for key, text in _annotations(raw).items() if names.owns(key, text)},
            (raw.get("status") or {}).get("kopf"),
        )

    def __bool__(self) -> bool:
        return bool(self.finalizers or self.annotations or self.status is not None)

    def __str__(self) -> str:
        parts = [f"the finalizer {name}" for name in self.finalizers.values()]
        if self.annotations:
            parts.append(f"the annotation{'s' if len(self.annotations) > 1 else ''} {', '.join(self.annotations)}")
        if self.status is not None:
            parts.append("status.kopf")
        return "; ".join(parts)

    def patches(self, *, has_status: bool) -> Iterator[tuple[str | None, Patch]]:
        """
        Yield (subresource, JSON patch) pairs that remove kopf's metadata from the object, unless it has changed.

        The finalizer is in the last patch, because removing it may complete the object's deletion.
        """
        status = _remove_operations("/status/kopf", self.status) if self.status is not None else []
        # Remove from the end, so that the other indexes stay valid.
        last = [
            step
            for place in sorted(self.finalizers, reverse=True)
            for step in _remove_operations(f"/metadata/finalizers/{place}", self.finalizers[place])
        ]
        for key, text in self.annotations.items():
            last += _remove_operations(f"/metadata/annotations/{key.replace('~', '~0').replace('/', '~1')}", text)
        if has_status and status:
            yield "status", status
            status = []
        if status or last:
            yield None, status + last


def unknown_prefixes(raw: Raw, names: KopfNames) -> set[str]:
    """
    Return the annotation prefixes that have a `kopf-managed` annotation but are not in `names`.

    They are not removed automatically, because unrelated annotations may have the same prefix.
    """
    parts = [key.partition("/") for key, text in _annotations(raw).items() if not names.owns(key, text)]
    return {prefix for prefix, _, name in parts if name == _MARKER}


def unknown_finalizers(raw: Raw, names: KopfNames) -> set[str]:
    """Return the finalizers that kopf's field manager added to an object, but that are not in `names`."""
    others = set(finalizers(raw)).difference(names.finalizers)
    return {name for name in others if KOPF_MANAGER in managers_of_finalizer(raw, name)}


def _has_opkit_finalizer(raw: Raw) -> bool:
    # opkit's managers are `<operator>/<controller>`. One that is derived from a user agent has no slash.
    return any("/" in manager for name in finalizers(raw) for manager in managers_of_finalizer(raw, name))


def _annotations(raw: Raw) -> dict[str, str]:
    return metadata(raw).get("annotations") or {}


def _remove_operations(path: str, value: object) -> Patch:
    return [{"op": "test", "path": path, "value": value}, {"op": "remove", "path": path}]


# Attempts per object, in case of conflicting writes.
_TRIES = 10


@click.command("adopt-from-kopf")
@click.argument("resource")
@click.argument("names", metavar="[NAME]...", nargs=-1)
@click.option(
    "-n",
    "--namespace",
    "namespaces",
    multiple=True,
    callback=namespace_names,
    help="Process objects in these namespaces, separated by commas. May be repeated.",
)
@click.option("-A", "--all-namespaces", "everywhere", is_flag=True, help="Process objects in all namespaces.")
@click.option("--yes", is_flag=True, help="Remove kopf's metadata. Without this flag, only list it.")
@click.option(
    "--skip-cleanup",
    is_flag=True,
    help="Also release terminating objects for which opkit has not recorded a completed cleanup. Use this if the "
    "operator has no finalizer for them.",
)
@click.option(
    "--finalizer",
    "finalizers",
    multiple=True,
    help="Also remove this finalizer (kopf's settings.persistence.finalizer). May be repeated.",
)
@click.option(
    "--prefix",
    "prefixes",
    multiple=True,
    help="Also remove kopf's annotations under this prefix. Others with the prefix stay. May be repeated.",
)
@click.option("--kubeconfig", metavar="FILE", help="The kubeconfig to use instead of KUBECONFIG.")
@click.option("--context", metavar="NAME", help="The kubeconfig context to use instead of the current one.")
def adopt_from_kopf(
    resource: str,
    names: tuple[str, ...],
    namespaces: tuple[str, ...],
    everywhere: bool,
    yes: bool,
    skip_cleanup: bool,
    finalizers: tuple[str, ...],
    prefixes: tuple[str, ...],
    kubeconfig: str | None,
    context: str | None,
) -> int:
    """
    Remove kopf's finalizer, annotations and status.kopf from objects, after their last kopf handler has moved to opkit.

    Run it while the migrated operator runs, so that opkit's finalizers protect the objects. A terminating object keeps
    kopf's finalizer until opkit has cleaned it up. Do not run it while kopf handlers remain for RESOURCE: without
    kopf's annotations, every object counts as new, and the create handlers run again.

    Nothing is changed without --yes. The exit status is 1 if an object could not be updated or still awaits its
    cleanup, and 3 if a NAME does not exist.

    Example: opkit adopt-from-kopf webapps -A --yes
    """
    if namespaces and everywhere:
        raise click.UsageError("either --namespace or --all-namespaces can be used, not both")
    known = KopfNames((KOPF_FINALIZER, *finalizers), (*PREFIXES, *prefixes))

    async def adopt() -> int:
        cluster = RemoteCluster(kubeconfig=kubeconfig, context=context)
        try:
            await cluster.open()
            kind = await _resolve_resource(cluster, resource)
            found = [one async for one in _selected_objects(cluster, kind, names, namespaces, everywhere)]
            return await _Adoption(cluster, kind, known, skip_cleanup).run(found, yes)
        finally:
            await cluster.close()

    with report_errors(), chosen_cluster(kubeconfig, context):
        return asyncio.run(adopt())


async def _resolve_resource(cluster: RemoteCluster, resource: str) -> Resource:
    try:
        return await cluster.resolve(ResourceSelector.parse(resource))
    except TypeError as error:
        raise click.UsageError(str(error)) from None


async def _selected_objects(
    cluster: RemoteCluster, kind: Resource, names: Sequence[str], namespaces: Collection[str], everywhere: bool
) -> AsyncIterator[Raw]:
    """Yield the objects that the command line selects. Raises `NotFoundFailure` if a name matches no object."""
    missing = set(names)
    places: Collection[str | None] = namespaces
    if everywhere or not kind.namespaced:
        places = [None]
    elif not namespaces:
        places = [cluster.credentials().current().default_namespace or "default"]
    for place in places:
        for raw in await cluster.list(kind, place):
            if not names or metadata(raw)["name"] in names:
                missing.discard(metadata(raw)["name"])
                yield raw
    if missing:
        raise NotFoundFailure(f"{kind.kind} {', '.join(sorted(missing))} not found in {_describe_namespaces(places)}")


def _describe_namespaces(places: Collection[str | None]) -> str:
    named = [place for place in places if place is not None]
    return f"the namespace{'s' if len(named) > 1 else ''} {', '.join(named)}" if named else "the cluster"


class _CleanupPending(Exception):
    """Report that a terminating object needs kopf's finalizer until its cleanup has run."""


class _Adoption:
    """Remove kopf's metadata from the objects of one resource."""

    def __init__(self, cluster: RemoteCluster, kind: Resource, names: KopfNames, skip_cleanup: bool) -> None:
        self._cluster = cluster
        self._kind = kind
        self._names = names
        self._skip_cleanup = skip_cleanup

    async def run(self, objects: Sequence[Raw], is_confirmed: bool) -> int:
        """Print each object's kopf metadata, remove that metadata if `--yes` was given, and return the exit status."""
        count = failures = 0
        for raw in objects:
            if not (kopf_metadata := KopfMetadata.of(raw, self._names)):
                continue
            count += 1
            try:
                self._check_cleanup(raw)
                if is_confirmed:
                    await self._remove(raw)
            except (ApiError, _CleanupPending) as error:
                failures += 1
                echo_lines([f"{self._kind.plural} {reference(raw)}: {error}"], err=True)
            else:
                echo_lines([f"{self._kind.plural} {reference(raw)}: {kopf_metadata}.{self._consequence(raw)}"])
        self._summarize(len(objects), count, failures, is_confirmed)
        for prefix in sorted({one for raw in objects for one in unknown_prefixes(raw, self._names)}):
            echo(
                f"Note: found kopf annotations with a custom prefix; to remove them too, add --prefix {prefix}",
                err=True,
            )
        for name in sorted({one for raw in objects for one in unknown_finalizers(raw, self._names)}):
            echo(f"Note: found another finalizer that kopf added; to remove it too, add --finalizer {name}", err=True)
        return 1 if failures and is_confirmed else 0

    def _check_cleanup(self, raw: Raw) -> None:
        """Raise `_CleanupPending` if removing kopf's finalizer could delete an object before its cleanup."""
        is_held = is_deleting(raw) and KopfMetadata.of(raw, self._names).finalizers
        if is_held and not self._skip_cleanup and not is_cleaned_up(raw):
            raise _CleanupPending(
                "skipped, because it is being deleted and opkit has not cleaned it up. Run the migrated operator "
                "and repeat this command, or add --skip-cleanup to delete the object without a cleanup."
            )

    def _consequence(self, raw: Raw) -> str:
        """Return a sentence about the cleanup that an object may miss without kopf's finalizer, if there is any."""
        if not KopfMetadata.of(raw, self._names).finalizers:
            return ""
        if is_deleting(raw):
            if is_cleaned_up(raw):
                return " The object is being deleted, and opkit has cleaned it up."
            return " The object is being deleted, and kopf's delete handlers will not run."
        if self._skip_cleanup or _has_opkit_finalizer(raw):
            return ""
        return " Warning: it has no opkit finalizer yet, so deleting it before it gets one skips its cleanup."

    def _summarize(self, total: int, count: int, failures: int, is_confirmed: bool) -> None:
        if not count:
            echo(f"No kopf metadata found on {total} {'object' if total == 1 else 'objects'}.", err=True)
        elif is_confirmed:
            echo(f"Removed kopf metadata from {count - failures} of {total} objects.", err=True)
        else:
            echo(f"Dry run: add --yes to remove kopf metadata from {count - failures} of {total} objects.", err=True)

    async def _remove(self, raw: Raw) -> None:
        """Remove kopf's metadata from an object, retrying after concurrent writes."""
        name, namespace = metadata(raw)["name"], metadata(raw).get("namespace")
        has_status = "status" in self._kind.subresources
        for tries_left in reversed(range(_TRIES)):
            try:
                for subresource, patch in KopfMetadata.of(raw, self._names).patches(has_status=has_status):
                    self._check_cleanup(raw)
                    if subresource is None:
                        # The object's deletion may have begun since the check.
                        version = metadata(raw).get("resourceVersion")
                        patch.insert(0, {"op": "test", "path": "/metadata/resourceVersion", "value": version})
                    raw = await self._cluster.patch(
                        self._kind, name, namespace, patch, type="json", subresource=subresource, manager="opkit"
                    )
                return
            except NotFound:
                return
            except ApiError as error:
                # The API server returns 422 for a failed `test` operation and 409 for a concurrent write.
                if error.status not in (409, 422) or not tries_left:
                    raise
            try:
                raw = await self._cluster.get(self._kind, name, namespace)
            except NotFound:
                return
