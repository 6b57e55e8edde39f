"""Describe the handler call that uses `external`."""

import dataclasses
import datetime
from collections.abc import Callable, Collection

from opkit._core.reconcile.external_fields import ExternalFields
from opkit._core.reconcile.report import Subject
from opkit._runtime.cache.store import Store, WrittenBy
from opkit._runtime.external.state import ExternalState
from opkit._runtime.patching.unsent import UnsentPatches
from opkit._runtime.writer.own_writes import OwnWrite
from opkit._runtime.writer.writer import Writer


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Caller:
    """Describe the handler call that uses `external`."""

    subject: Subject
    own_writes: list[OwnWrite]
    written_by: WrittenBy
    manager: str
    writer: Writer
    unsent: UnsentPatches
    state: ExternalState
    fields: ExternalFields
    used_fields: set[str]
    """The fields that this call has passed to `external`."""
    namespaces: Collection[str | None]
    """The namespaces in which the resource is watched."""
    stores: Collection[Store]
    """The caches of the kind's controllers."""
    has_cached_all: Callable[[str | None], bool]
    """A function that returns whether those have received all objects of a namespace."""
    started: datetime.datetime
    is_cleanup: bool
    """Whether the handler is a finalizer or a delete handler."""
    is_gone: bool
    """Whether the handler is a delete handler whose object is not known to exist."""
