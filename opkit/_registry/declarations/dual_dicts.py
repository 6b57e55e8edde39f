"""
Give a dict the attributes of a model, for the annotated parameters that release 0.3 filled with a dict.

Whatever a dict or an `opkit.Body` offers keeps its meaning. Any other attribute comes from the model, which is
validated only then. With the "0.4" defaults, such parameters get the model itself.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable
from typing import Any

from opkit._core.api.body import Body, Meta, Raw, map_at
from opkit._core.api.placeholder import Placeholder
from opkit._core.api.yaml_dumps import DumpableDict
from opkit._core.config.defaults import DECLARATION
from opkit._crd.objects import Object, as_json
from opkit._crd.type_caches import cached_by_type
from opkit._logging import get_logger

logger = get_logger("opkit.operator")


@dataclasses.dataclass(eq=False, slots=True)
class DualParameter:
    """Describe a parameter that receives a dict with the attributes of a model."""

    function: str
    parameter: str
    type: Any
    part: str = ""
    has_warned: bool = False

    def warn(self, difference: str) -> None:
        """Log once that the dict differs from the model in a way that need not raise."""
        if not self.has_warned:
            self.has_warned = True
            message = "%s() receives %r as a dict with its model's attributes, so %s. For the model itself, declare %s."
            logger.warning(message, self.function, self.parameter, difference, DECLARATION)


class _Link:
    """Connect a dict and its parts to one model."""

    def __init__(self, parameter: DualParameter, fields: Raw, read: Callable[[], Any]) -> None:
        self.parameter = parameter
        self.is_used = False
        self._fields = fields
        self._read = read
        self._copied: Raw | None = None

    @functools.cached_property
    def model(self) -> Any:
        return self._read()

    def copy_edits(self) -> None:
        """Copy the function's edits of the model to the dict."""
        if self.is_used:
            before = self._dump(self._read()) if self._copied is None else self._copied
            self._copied = self._dump(self.model)
            _copy_changes(self._fields, before, self._copied)

    def _dump(self, model: Any) -> Raw:
        if isinstance(model, Object):  # a part that was never read may be invalid
            model = {name: getattr(model, name) for name in model.__opkit_parts__ if name in vars(self.model)}
        dumped: Raw = as_json(model)
        return dumped


def _copy_changes(target: Raw, before: Raw, after: Raw) -> None:
    for key in before.keys() - after.keys():
        target.pop(key, None)
    for key, value in after.items():
        if value == before.get(key):
            continue
        if isinstance(value, dict) and isinstance(target.get(key), dict):
            _copy_changes(target[key], before.get(key) or {}, value)
        else:
            target[key] = value


class _Dual(DumpableDict):
    """Look up in a model the attributes that a dict lacks."""

    _link: _Link
    _attribute = ""
    """The attribute of the linked model that this dict stands for, unless it stands for all of it."""

    @property
    def _is_linked(self) -> bool:
        """Return whether there is a model. A copy by `type(value)(...)`, as in `dataclasses.asdict`, has none."""
        return "_link" in vars(self)

    def _model(self) -> Any:
        return getattr(self._link.model, self._attribute) if self._attribute else self._link.model

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or not self._is_linked:
            raise AttributeError(name)
        if (model := self._model()) is None:
            return None  # `status is None or status.ready` gets here, because an absent part is an empty dict
        value = getattr(model, name)
        self._link.is_used = True
        return value

    def __setattr__(self, name: str, value: Any) -> None:
        if name.startswith("_") or not self._is_linked or not hasattr(self._model(), name):
            super().__setattr__(name, value)
        else:
            setattr(self._model(), name, value)
            self._link.is_used = True

    def items(self) -> Any:
        if self._is_linked:
            self._link.copy_edits()  # serializers read a subclass of dict through this method
        return super().items()

    def __reduce_ex__(self, protocol: Any) -> tuple[Any, ...]:
        plain = next(base for base in type(self).__mro__ if not issubclass(base, _Dual | Placeholder))
        return dict if plain is DumpableDict else plain, (dict(self.items()),)


class _DualPart(_Dual, Placeholder):
    """Represent a spec or a status."""


class _DualMeta(_Dual, Meta):
    """Represent the metadata."""


class _DualBody(_Dual):
    """Represent a whole object."""

    @property
    def body(self) -> Any:
        return self

    @property
    def spec(self) -> Any:
        return self._part("spec")

    @property
    def status(self) -> Any:
        return self._part("status")

    def _part(self, name: str) -> Any:
        if not self._is_linked:
            return map_at(self, name)
        if (part := self.get(name)) is None:
            self._link.parameter.warn(f"an absent {name} is an empty dict")
            return _linked(_DualPart.at(self, name), self._link, name)
        _warn_of_hidden_fields(part, self._link.parameter)
        return part


def _warn_of_hidden_fields(part: Any, parameter: DualParameter) -> None:
    if isinstance(part, dict) and (hidden := sorted(part.keys() & vars(dict).keys())):
        parameter.warn(f"the attribute {hidden[0]} is a method, and not the field")


def _linked(dual: _Dual, link: _Link, attribute: str = "") -> Any:
    dual._link = link
    dual._attribute = attribute
    return dual


@cached_by_type
def _posing_as(model: Any, *bases: type) -> Any:
    """Return a subclass of `bases` whose instances also pass `isinstance(..., model)`, which tells kinds apart."""
    if not isinstance(model, type):
        return bases[0]
    # Older versions of pydantic look for one of these before they compare the classes.
    markers = ("__pydantic_validator__", "__pydantic_decorators__")
    attributes = {name: getattr(model, name) for name in markers if hasattr(model, name)}
    attributes["__class__"] = property(lambda self: model if self._is_linked else type(self))
    return type(model.__name__, bases, attributes)


def dual_body(parameter: DualParameter, body: Body, read: Callable[[], Any]) -> Any:
    """Return a body with the attributes of the model that `read` builds."""
    dual = _posing_as(parameter.type, _DualBody, type(body))(body)
    link = _Link(parameter, dual, read)
    for name, form in (("metadata", _DualMeta), ("spec", _DualPart), ("status", _DualPart)):
        if isinstance(body.get(name), dict) and not isinstance(body[name], _Dual):
            dual[name] = _linked(form(body[name]), link, name)
    return _linked(dual, link)


def dual_part(parameter: DualParameter, fields: Raw, read: Callable[[], Any]) -> Any:
    """Return a spec or a status with the attributes of the model that `read` builds."""
    _warn_of_hidden_fields(fields, parameter)
    dual = _posing_as(parameter.type, _DualPart)(fields)
    return _linked(dual, _Link(parameter, dual, read))


def as_used(value: Any, stored: Any) -> Any:
    """Return the model of a dual dict that was used as one, unless the dict was edited too; otherwise the value."""
    is_used = isinstance(value, _Dual) and value._is_linked and value._link.is_used
    if is_used and value == (stored or {}) and value._model() is not None:
        return value._model()
    return value
