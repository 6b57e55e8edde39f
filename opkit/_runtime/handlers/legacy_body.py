"""Keep handlers working that expect a dict as `external`, or under a union of models, as earlier releases passed."""

from __future__ import annotations

import functools
from typing import Any

from opkit._core.api.body import Body, clone
from opkit._crd.objects import read_object, read_part
from opkit._registry.declarations.dual_dicts import dual_body, dual_part
from opkit._registry.declarations.external_calls import METHODS
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.run import ObjectSource, note_foreign_kind


class BodyAndExternal(Body):
    """Serve as the body and as `opkit.External`, for a handler whose code does not show which one it means."""

    @classmethod
    def of_run(cls, run: Any) -> Body:
        """Return a handler call's body, with the methods of its `external`."""
        both = cls(run.body)
        vars(both).update({name: getattr(run.external, name) for name in METHODS})
        return both

    def __reduce__(self) -> tuple[type[Body], tuple[dict[str, Any]]]:
        return Body, (dict(self),)  # a copy needs no methods


def add_model_attributes(handler: Handler, source: ObjectSource) -> None:
    """Replace a call's dict arguments with dicts that also have the attributes of their annotated models."""
    note_foreign_kind(handler, source)
    made = source.__dict__
    for dual in handler.dual:
        if dual.part and isinstance(fields := source.raw.get(dual.part) or {}, dict):
            read = functools.partial(read_part, dual.type, source, dual.part)
            made[dual.part] = dual_part(dual, clone(fields), read)
        elif dual.parameter == "old" and "old" in handler.arguments and source.old is not None:
            made["old"] = dual_body(dual, source.old, functools.partial(read_object, dual.type, clone(source.old)))
    whole = next((dual for dual in handler.dual if dual.parameter in ("body", handler.object_argument)), None)
    if whole is not None:
        body = dual_body(whole, source.body, functools.partial(read_object, whole.type, source.raw, source.readings))
        # These arguments share their dicts with the body.
        made.update({part: body[part] for part in ("spec", "status") if body.get(part)}, body=body, meta=body.meta)
