"""Define the wrappers of the children that `cluster.sync` writes, and the names that it gives to groups."""

import dataclasses
import functools
import hashlib
import re
from typing import Any, get_args, overload

from opkit._core.api.protocol import Propagation
from opkit._core.api.selector import is_label_value

CHILDREN_FINALIZER = "opkit/children-of-"
"""The start of the name of the finalizer that deletes cross-namespace children."""

IN_USE_INFIX = ".in-use."
"""What follows the operator's name in the finalizer of a protected object."""

DATA_KINDS = frozenset(
    {
        ("", "namespaces"),
        ("", "persistentvolumeclaims"),
        ("", "persistentvolumes"),
        ("apiextensions.k8s.io", "customresourcedefinitions"),
    }
)
"""The kinds whose deletion destroys the data in them."""


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class CreateOnly:
    """Wrap the body of a child that `cluster.sync` creates if it is absent, and never updates."""

    body: Any = dataclasses.field(repr=False)  # often a Secret


@overload
def create_only(body: None) -> None: ...


@overload
def create_only(body: object) -> CreateOnly: ...


def create_only(body: object) -> CreateOnly | None:
    """
    Mark a child for `cluster.sync` to create if it is absent, and never to overwrite.

    Use it for generated passwords and immutable objects, like Pods and Jobs. `sync` returns the stored object, so read
    generated values from that. Like any child, it is created again after a deletion, and pruned when you omit it.
    An existing object that someone else provided is neither changed nor adopted: `sync` raises `AlreadyOwned` unless
    you pass `adopt=True`. `None` is returned unchanged.

    ```python
    import secrets


    @opkit.reconcile("widgets.v1.example.com", owns=["secrets"])
    async def reconcile(name: str, cluster: opkit.Cluster):
        token = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
        await cluster.sync([opkit.create_only({**token, "stringData": {"token": secrets.token_hex()}})])
    ```
    """
    return body if body is None or isinstance(body, CreateOnly) else CreateOnly(body)


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Retained:
    """Wrap the body of a child that `cluster.sync` never prunes, and that outlives its owner."""

    body: Any = dataclasses.field(repr=False)


@overload
def retain(manifest: None) -> None: ...


@overload
def retain(manifest: object) -> Retained: ...


def retain(manifest: object) -> Retained | None:
    """
    Mark a child for `cluster.sync` to write, watch and repair, but never to prune or to delete with its owner.

    Use it for volumes, and around `create_only` for the passwords that they need. The child has no owner reference, and
    loses one that it has. An owner that is created again under the same name gets it back. Listing it without `retain`
    makes it an ordinary child again. If its Namespace or CRD is a child, retain that too. `None` is returned
    unchanged.

    ```python
    import secrets


    @opkit.reconcile("widgets.v1.example.com", owns=["secrets"])
    async def reconcile(name: str, cluster: opkit.Cluster):
        token = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
        await cluster.sync([opkit.retain(opkit.create_only({**token, "stringData": {"token": secrets.token_hex()}}))])
    ```
    """
    return manifest if manifest is None or isinstance(manifest, Retained) else Retained(manifest)


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Recreated:
    """Wrap the body of a child that `cluster.sync` deletes and creates again if it can't be updated."""

    body: Any = dataclasses.field(repr=False)
    propagation: Propagation = "background"


@overload
def recreate(manifest: None, *, propagation: Propagation = "background") -> None: ...


@overload
def recreate(manifest: object, *, propagation: Propagation = "background") -> Recreated: ...


def recreate(manifest: object, *, propagation: Propagation = "background") -> Recreated | None:
    """
    Let `cluster.sync` delete a child and create it again if it can't be updated to a changed manifest.

    The child is deleted only if the API server rejects the update as invalid, and a dry run shows that the manifest can
    be created. An unchanged manifest replaces nothing. Retained, released and create-only children, claims, volumes,
    Namespaces and CRDs are never replaced. The child's own children, such as Pods or a database's claims, are deleted
    too, unless `propagation` is `"orphan"`, as in `cluster.delete`. `None` is returned unchanged.

    ```python
    @opkit.reconcile("widgets.v1.example.com", owns=["configmaps"])
    async def reconcile(name: str, spec, cluster: opkit.Cluster):
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "immutable": True}
        await cluster.sync([opkit.recreate({**config, "data": {"color": spec["color"]}})])
    ```
    """
    if propagation not in get_args(Propagation):
        choices = ", ".join(map(repr, get_args(Propagation)))
        raise ValueError(f"recreate(): propagation must be one of {choices}, not {propagation!r}")
    return None if manifest is None else Recreated(manifest, propagation)


@functools.lru_cache(maxsize=1024)
def group_label_value(group: str) -> str:
    """Return the label value for a group: its name, or a prefix and a hash if the name is not a valid label value."""
    if is_label_value(group):
        return group
    prefix = re.sub(r"[^A-Za-z0-9]+", "-", group).strip("-")[:50].rstrip("-")
    return f"{prefix or 'group'}-{hashlib.sha256(group.encode(errors='replace')).hexdigest()[:10]}"


@functools.lru_cache(maxsize=1024)
def obsolete_label_value(label: str) -> str:
    """Return the group label for a child that will be pruned unless another operator restores its label."""
    return group_label_value(f"obsolete {label}")
