"""Define `opkit.Patch`, which collects a handler's changes to its object from dicts and models."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any, ClassVar, Protocol, Self, cast

lazy import pydantic

from opkit._core.api.body import Raw, clone, map_at
from opkit._core.api.external_records import is_set, stored_id
from opkit._core.api.patches import Path, combined, fields_of, merged, same, value_at
from opkit._core.api.watch import MetadataBody
from opkit._core.api.yaml_dumps import DumpableDict
from opkit._core.reconcile.external_fields import ExternalFields
from opkit._core.safe_text import safe_repr
from opkit._crd.objects import as_json, is_model
from opkit._crd.write_back.payloads import may_hold_model, restored_patch, unedited_in_part
from opkit._crd.write_back.readings import ObjectReadings
from opkit._crd.write_back.snapshots import take_snapshot
from opkit._runtime.writer.own_writes import OwnWrite, as_known
lazy from opkit._crd.assignments import changes_after_writes
lazy from opkit._crd.changes import changes, filled_defaults
lazy from opkit._crd.models import given
lazy from opkit._crd.status_edit import StatusEdit

_NO_EXTERNAL_FIELDS = ExternalFields()


class _PydanticModel(Protocol):
    __pydantic_complete__: ClassVar[bool]


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]


# With `Any` in a setter, mypy would accept `patch.status.phase = ...` after an assignment.
_DictOrModel = Mapping[str, Any] | _PydanticModel | _Dataclass


class PatchMeta(DumpableDict):
    """
    Represent the metadata of a patch: a dict with kopf's `labels` and `annotations`, which are added on first write.
    """

    @property
    def labels(self) -> dict[str, str | None]:
        return map_at(self, "labels")

    @labels.setter
    def labels(self, value: Mapping[str, str | None]) -> None:
        self["labels"] = value

    @property
    def annotations(self) -> dict[str, str | None]:
        return map_at(self, "annotations")

    @annotations.setter
    def annotations(self, value: Mapping[str, str | None]) -> None:
        self["annotations"] = value


class _StatusFields(DumpableDict):
    """Hold the status of a patch, and record whether each field was set singly, or with others as from a dump."""

    updates: tuple[Raw, ...] = ()
    set_singly: frozenset[str] = frozenset()
    """The fields that the handler has overwritten one by one."""

    def __setitem__(self, key: str, value: Any) -> None:
        if key in self:
            self.set_singly |= {key}
        super().__setitem__(key, value)

    def update(self, /, *args: Any, **kwargs: Any) -> None:
        fields = dict(*args, **kwargs)
        self.updates += (fields,)
        super().update(fields)

    def __ior__(self, other: Any) -> Self:  # type: ignore[override,misc]
        self.update(other)
        return self


class Patch(DumpableDict):
    """
    Collect changes to the handled object, which opkit sends as a merge patch after the handler returns.

    `patch.spec`, `patch.status` and `patch.metadata` (also `patch.meta`) are created on first access.
    `patch.metadata.labels` and `patch.metadata.annotations` work as in kopf. The value `None` removes a key.

    For a typed status, use `edit_status`. Assigning a model to `spec` or `status` replaces all the fields that it
    declares, also with their defaults. Reading either still gives a dict, so `patch.status.phase = ...` is an error.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(patch: opkit.Patch):
        patch.status["phase"] = "Ready"
        patch.metadata.labels["obsolete"] = None
    ```
    """

    def __init__(self, *args: Any, stored: Mapping[str, Any] = frozendict(), **kwargs: Any) -> None:
        """Create a patch from the same arguments as a dict. `stored` is the current body of the object to patch."""
        super().__init__(*args, **kwargs)
        self._stored = stored
        self._own_writes: Sequence[OwnWrite] = ()
        self._external_fields = _NO_EXTERNAL_FIELDS
        self._used_external_fields: Collection[str] = ()
        self._edit: StatusEdit | None = None
        self._edit_defaults: Raw = {}
        self._unedited: set[Path] = set()
        self._lacks_edits = False
        """Whether an edit of a model is missing, because it can't be serialized."""
        self._models: dict[str, tuple[Any, dict[str, Any], dict[str, Any]]] = {}
        """
        For `spec` and `status`: the model assigned to it, the model's changes at that time, and its dict in the patch.
        """
        self._readings = ObjectReadings()
        self._is_admission = False
        self._restored: Raw = {}
        """The changes from models, whose unedited parts are already as they were read."""
        self._status_as_assigned: Any = None
        """The model, or a copy of the dict, that the handler has last stored under the key `status`."""

    def __setitem__(self, key: str, value: Any) -> None:
        if key == "status":
            self._status_as_assigned = dict(value) if type(value) is dict else value
        super().__setitem__(key, value)

    def update(self, /, *args: Any, **kwargs: Any) -> None:
        """Set top-level fields of the patch, as `dict.update` does."""
        for key, value in dict(*args, **kwargs).items():
            self[key] = value

    @property
    def spec(self) -> dict[str, Any]:
        return self._branch("spec")

    @spec.setter
    def spec(self, value: _DictOrModel) -> None:
        self._assign("spec", value)

    @property
    def status(self) -> dict[str, Any]:
        if self._edit is not None:
            self._take_edits()  # so that the later of two changes to a field wins
        return self._branch("status")

    @status.setter
    def status(self, value: _DictOrModel) -> None:
        if self._edit is not None and value is self._edit.model:
            return
        self._take_edits()
        if self._edit is not None and isinstance(value, dict):
            if value is not self.get("status"):
                self._add_to_status(value)
                self._status_as_assigned = dict(value)
        else:
            self._assign("status", value)

    def edit_status[Status](self, model: type[Status]) -> Status:
        """
        Return the stored status as an instance of `model`, or one with defaults if there is none.

        What you change in it is written, also after an early return or an exception. Other fields keep their stored
        values, and absent ones get their defaults, unless the kind has `crd=False`. A second call returns the same
        instance. Raises `TypeError` if a required field has no value, so give each field a default.

        ```python
        import pydantic


        class WidgetStatus(pydantic.BaseModel):
            phase: str = "Pending"
            version: str | None = None


        @opkit.reconcile("widgets.v1.example.com")
        def reconcile(patch: opkit.Patch):
            status = patch.edit_status(WidgetStatus)
            status.phase = "Migrating"  # the stored version stays
        ```
        """
        if not is_model(model):
            given = model.__name__ if isinstance(model, type) else f"the value {safe_repr(model)}"
            raise TypeError(
                f"patch.edit_status() takes the class of the status: a pydantic model, a dataclass or a TypedDict, not "
                f'{given}. Without one, use patch.status["field"] = value'
            )
        self._check_stored("status")
        if self._edit is None:
            known = as_known(dict(self._stored), self._own_writes)
            if self.get("status"):
                known = merged(known, {"status": self._restored_part("status")})
            self._edit = StatusEdit(model, known, self._readings)
        elif self._edit.type is not model:
            raise TypeError(
                f"patch.edit_status({model.__name__}): this run already edits the status as "
                f"{self._edit.type.__name__}; pass the same class in each call"
            )
        return cast(Status, self._edit.model)

    def _check_stored(self, part: str) -> None:
        if isinstance(self._stored, MetadataBody):
            raise TypeError(
                f"with metadata_only=True, a model's defaults would overwrite the stored {part}; set single fields, as "
                f'in patch.{part}["field"] = value'
            )

    def _take_edits(self) -> None:
        """Move the changes so far from the model of `edit_status` into the patch."""
        if self._edit is not None:
            changes = self._edit.take_changes()
            self._restored = combined(self._restored, {"status": clone(changes)})
            self._add_to_status(
                {
                    key: value
                    for key, value in changes.items()
                    if not self._is_external(key) or self._is_meant(key, value)
                }
            )

    def _finish_edit(self, newest: Raw) -> None:
        """
        Add the changes and the missing defaults of the model of `edit_status`. `newest` is the object's current body.

        Raises `ValueError` afterward if a field can't be serialized.
        """
        if self._edit is None:
            return
        self._take_edits()
        written = as_known(dict(self._stored), self._own_writes)
        defaults = self._edit.missing_defaults(self.get("status"), written.get("status"), newest.get("status"))
        if defaults:
            self._edit_defaults = combined(self._edit_defaults, defaults)
            self._add_to_status({key: value for key, value in defaults.items() if not self._is_external(key)})
        self._edit.check()

    def _unedited_fields(self) -> set[Path]:
        """Return the fields that are in the patch only as the defaults or the unedited values of a model."""
        defaults = dict(fields_of(self._edit_defaults, ("status",)))
        for path, is_unedited in self._edit.is_unedited.items() if self._edit is not None else ():
            if is_unedited:
                defaults["status", *path] = value_at(self._restored["status"], path)
        if "status" in self._models and not self._lacks_edits:
            defaults.update(
                fields_of(filled_defaults(self._stored.get("status"), self._models["status"][0]), ("status",))
            )
        unedited = self._unedited | {path for path, value in defaults.items() if value_at(self, path) == value}
        return unedited - {("status", "conditions")}  # an error condition is added to that list

    def _add_to_status(self, changes: Raw) -> None:
        if changes and isinstance(branch := self._branch("status"), dict):
            dict.update(branch, {key: combined(as_json(branch.get(key), nulls=True), changes[key]) for key in changes})

    def _assigned_status(self) -> Any:
        if not isinstance(self._status_as_assigned, dict) and is_model(type(self._status_as_assigned)):
            return self._status_as_assigned
        return self._models["status"][0] if "status" in self._models else None

    def _status_dicts(self) -> list[Raw]:
        """Return the dicts that the handler has assigned to the status, or has merged into it."""
        assigned = [self._status_as_assigned] if type(self._status_as_assigned) is dict else []
        return [*assigned, *getattr(self.get("status"), "updates", ())]

    def _status_fields_set(self) -> frozenset[str]:
        """Return the status fields that the handler has overwritten one by one, or changed through `edit_status`."""
        edited = self._edit.changed_fields if self._edit is not None else ()
        return frozenset((*edited, *getattr(self.get("status"), "set_singly", ())))

    def clear(self) -> None:
        self._take_edits()
        super().clear()
        self._models.clear()

    def setdefault(self, key: str, default: Any = None) -> Any:
        found = super().setdefault(key, default)
        # Converting it later would detach the dict that the caller holds.
        return self.metadata if key == "metadata" and isinstance(found, dict) else found

    def _branch(self, part: str) -> dict[str, Any]:
        if part not in self:
            # A model without changes has a dict that is not in the patch yet.
            _, changed, unused = self._models.get(part, (None, None, None))
            self[part] = _new_branch(part) if changed or unused != {} else unused
        branch: dict[str, Any] = self[part]
        return branch

    def _assign(self, part: str, value: Any) -> None:
        """
        Set the patch's spec or status to a dict, or to the fields in which a model differs from the stored object.
        """
        self._models.pop(part, None)
        if isinstance(value, dict):
            self[part] = value
            return
        if not is_model(type(value)):
            raise TypeError(f"patch.{part} takes a dict or a model, not {safe_repr(value)}")
        self._check_stored(part)
        self.pop(part, None)
        changed = self._changes(part, value)
        self._restored[part] = changed
        branch = _new_branch(part, clone(changed))
        self._models[part] = (value, changed, branch)
        if changed:
            self[part] = branch

    def _changes(self, part: str, model: Any) -> dict[str, Any]:
        readings = self._readings.of_part(part)
        is_foreign = self._readings.is_foreign
        if part != "status":
            # The server fills in the defaults of a spec, except those that are meant to stay absent.
            return changes(
                self._stored.get(part),
                model,
                defaults=False,
                readings=readings,
                is_admission=self._is_admission,
                is_foreign=is_foreign,
            )
        if self._own_writes:
            written = as_known(dict(self._stored), self._own_writes).get(part)
            found = changes_after_writes(self._stored.get(part), written, model, readings, is_foreign=is_foreign)
        else:
            found = changes(
                self._stored.get(part), model, readings=readings, is_admission=self._is_admission, is_foreign=is_foreign
            )
        if self._external_fields.is_incomplete:
            self._external_fields.written.update(key for key, value in found.items() if value)
        return {key: value for key, value in found.items() if self._may_change(key, value, model)}

    def _may_change(self, field: str, value: Any, model: Any) -> bool:
        """Return whether a model may change a status field. A default must not replace an external resource's ID."""
        if not (self._is_external(field) or self._may_erase_unknown_id(field, value)):
            return True
        if not isinstance(model, pydantic.BaseModel):  # other models don't record which fields were set
            return bool(value)
        return field in given(type(model), model) and self._is_meant(field, value)

    def _is_external(self, field: str) -> bool:
        return self._external_fields.holds_id(self._stored, field)

    def _may_erase_unknown_id(self, field: str, value: Any) -> bool:
        """Return whether a value would empty a field that a later run might pass to `external`."""
        fields = self._external_fields
        if value or not fields.is_incomplete or field in fields.written or self._used_external_fields:
            return False
        return not isinstance(stored_id(self._stored, field), bool | None)

    def _is_meant(self, field: str, value: Any) -> bool:
        """Return whether a handler can mean a status value. It can't mean to clear one that it has not received."""
        return bool(value) or is_set((self._stored.get("status") or {}).get(field))

    def _follow_models(self) -> None:
        """
        Add to the patch any edits made to a model after it was assigned to `patch.spec` or `patch.status`.

        A spec or status that has since been replaced or removed is skipped. Models inside the patch get back the parts
        that the handler has not edited.
        """
        for part, (model, before, branch) in self._models.items():
            if self.get(part, None if before or branch else branch) is branch:
                after = self._changes(part, model)
                self._restored = combined(self._restored, {part: after})
                _merge_edits(branch, before, after)
                if branch:
                    self[part] = branch
        parts = {reading.part for reading in self._readings}
        if self._readings.is_foreign:
            parts |= {part for part, value in self.items() if is_model(type(value))}
        for part in parts & self.keys():
            readings = self._readings.of_part(part)
            if not may_hold_model(self[part], readings):
                self._restored[part] = dict(self[part])
                continue
            now = as_json(self[part], nulls=True)
            self._unedited |= unedited_in_part(part, take_snapshot(self[part]), now, readings)
            restored = self._restored_part(part)
            self._restored[part] = restored
            if isinstance(self[part], _StatusFields):
                dict.update(self[part], restored)
            elif not same(restored, self[part]):
                super().__setitem__(part, restored)

    def _restored_part(self, part: str) -> Any:
        """Return a top-level field of the patch as JSON, with the unedited parts of its models as they were read."""
        patch = {part: self[part]}
        now = as_json(patch, nulls=True)
        return restored_patch(
            take_snapshot(patch), now, self._readings, is_admission=self._is_admission, done=self._restored
        )[part]

    @property
    def metadata(self) -> PatchMeta:
        branch = self.get("metadata")
        if not isinstance(branch, PatchMeta):
            branch = self["metadata"] = PatchMeta(branch or {})
        return branch

    meta = metadata


def _new_branch(part: str, fields: Mapping[str, Any] = frozendict()) -> dict[str, Any]:
    if part != "status":
        return dict(fields)
    return _StatusFields(fields)


def _merge_edits(patch: dict[str, Any], before: dict[str, Any], after: dict[str, Any]) -> None:
    """
    Copy into `patch` the differences between `before` and `after`, except for keys that the handler set in `patch`
    directly.
    """
    for key in {**before, **after}:
        current, old, new = (one.get(key, ...) for one in (patch, before, after))
        if current == old and new is ...:
            del patch[key]
        elif current == old:
            dict.__setitem__(patch, key, new)  # not recorded as set by the handler
        elif isinstance(current, dict) and isinstance(new, dict):
            _merge_edits(current, old if isinstance(old, dict) else {}, new)
