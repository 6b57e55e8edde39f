"""Warn about a handler that loses status data: by assigning a partial model, or by editing its own copy."""

import contextlib
import inspect
import json
import typing
from collections.abc import Iterator, Sequence
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.patches import merged, value_at, would_change
from opkit._core.safe_text import escape_line
from opkit._crd.objects import Object, as_json, is_model
from opkit._logging import get_logger
from opkit._registry.plan.parts import Handler, globals_of
from opkit._runtime.handlers.run import Run, status_snapshot
from opkit._runtime.writer.own_writes import as_known
lazy from opkit._crd.erased_fields import erased_by_defaults, model_of_dump

logger = get_logger("opkit.objects")

# The keys of a free-form status are unbounded.
_MAX_WARNINGS = 1000
_MAX_PATHS = 5

_ERASED = (
    "%s erases the stored %s, because the model that it assigns to patch.status has the default there. To change only "
    "some fields, or to clear one on purpose, edit the model from `patch.edit_status(%s)`."
)
_DROPPED = "%s edits %s in its own copy of the object, which is not stored. %s."
_EDIT_MODEL = "Edit the model from `patch.edit_status({})` instead"
_EDIT_DICT = "Set it in `patch.status`, where None removes a field, or in the model from `patch.edit_status(...)`"

Path = tuple[str, ...]


class StatusWarnings:
    """Log each mistake of one controller's handlers once for each status field."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str]] = set()
        self._classes: dict[Handler, list[type]] = {}

    def check(self, run: Run) -> None:
        """Warn about the status data that a finished handler call loses."""
        model = run.patch._assigned_status() if "patch" in run.__dict__ else None
        try:
            if model is not None:
                self._check_defaults(run, model)
            for before, after, fix in _edited_copies(run, model):
                self._check_edits(run, before, after, fix)
            for dump in run.patch._status_dicts() if "patch" in run.__dict__ else ():
                self._check_dump(run, dump)
        except Exception as error:  # a user's serializers may raise anything, and a warning must not fail the run
            logger.debug("Can't check for lost status edits: %s", type(error).__name__, extra=run.log_fields())

    def _check_defaults(self, run: Run, model: Any) -> None:
        for path in erased_by_defaults(run.raw.get("status"), _bulk_fields(run), model):
            self._warn(run, _ERASED, path, path, type(model).__name__)

    def _check_dump(self, run: Run, dump: Raw) -> None:
        if run.handler not in self._classes:
            self._classes[run.handler] = status_classes(run.handler)
        stored = run.raw.get("status")
        if not (self._classes[run.handler] and stored and would_change(stored, dump)):
            return
        # In the dump of a status that was read, only the handler's edits replace stored values.
        edited = {path[0] for before, after, _ in _edited_copies(run, None) for path in _differences(before, after)}
        patch = {key: value for key, value in _bulk_fields(run).items() if key in dump and key not in edited}
        for cls in self._classes[run.handler]:
            if (model := model_of_dump(cls, dump)) is not None:
                for path in erased_by_defaults(stored, patch, model, is_dump=True):
                    self._warn(run, _ERASED, path, path, cls.__name__)

    def _check_edits(self, run: Run, before: Raw, after: Raw, fix: str) -> None:
        patch = as_json(run.__dict__.get("patch", {}), nulls=True)
        result = merged(as_known(run.raw, run.own_writes), patch).get("status")
        by_field: dict[str, list[str]] = {}
        for path in _differences(before, after):
            value, edited, *unedited = (value_at(one, path) for one in (result, after, before, run.raw.get("status")))
            if value != edited and value in unedited:
                by_field.setdefault(path[0], []).append(".".join(("status", *map(str, path))))
        for field, paths in by_field.items():
            self._warn(run, _DROPPED, field, ", ".join(paths[:_MAX_PATHS]), fix)

    def _warn(self, run: Run, message: str, field: str, paths: str, fix: str) -> None:
        if (message, field) not in self._logged and len(self._logged) < _MAX_WARNINGS:
            self._logged.add((message, field))
            logger.warning(message, run.handler.name, escape_line(paths), fix, extra=run.log_fields())


def _bulk_fields(run: Run) -> Raw:
    """Return the status of a run's patch, without the fields that the handler has set one by one."""
    status = as_json(run.patch.get("status") or {}, nulls=True)
    deliberate = run.patch._status_fields_set()
    return {key: value for key, value in status.items() if key not in deliberate}


def _edited_copies(run: Run, assigned: Any) -> Iterator[tuple[Raw, Raw, str]]:
    """Yield each copy of the status that the handler has edited: as received, as it is now, and the fix."""
    made = run.__dict__  # holds only the arguments that the handler used
    received = run.raw.get("status") or {}
    for copy in (made.get("status"), made.get("body", {}).get("status")):
        if isinstance(copy, dict) and copy != received:
            yield received, copy, _EDIT_DICT
    for model, before in run.status_snapshots:
        if model is not assigned and (after := status_snapshot(model)) != before and before and after:
            fix = _EDIT_DICT if isinstance(model, dict) else _EDIT_MODEL.format(type(model).__name__)
            yield json.loads(before), json.loads(after), fix


def _differences(before: Any, after: Any, path: Path = ()) -> Iterator[Path]:
    if isinstance(before, dict) and isinstance(after, dict):
        for key in before | after:
            yield from _differences(before.get(key), after.get(key), (*path, key))
    elif before != after:
        yield path


def status_classes(handler: Handler) -> list[type]:
    """Return the status class of a handler's resource and parameters, or else the models in the handler's scope."""
    declared = [handler.resource_class, *(argument.cls for argument in handler.typed)]
    declared += [argument.type for argument in handler.typed if argument.part == "status"]
    return _models(declared) or _models(list(_in_scope(handler.function)))


def _in_scope(function: Any) -> Iterator[type]:
    values = list(globals_of(function).values())
    for cell in getattr(inspect.unwrap(function), "__closure__", None) or ():
        with contextlib.suppress(ValueError):  # not assigned yet
            values.append(cell.cell_contents)
    return (value for value in values if isinstance(value, type))


def _models(annotations: Sequence[Any]) -> list[type]:
    """Return the models in annotations such as `Status | None`, and the status models of resource classes."""
    found: list[type] = []
    for annotation in annotations:
        if is_model(annotation):
            found.append(annotation)
        elif isinstance(annotation, type) and issubclass(annotation, Object):
            found += _models([part.form for name, part in annotation.__opkit_parts__.items() if name == "status"])
        else:
            found += _models(typing.get_args(annotation))
    return list(dict.fromkeys(found))
