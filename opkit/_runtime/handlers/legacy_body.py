"""Keep handlers working that receive their object as `external`, a name that earlier releases did not use."""

from __future__ import annotations

from typing import Any

from opkit._core.api.body import Body
from opkit._core.api.placeholder import dump_as_dict
from opkit._registry.declarations.external_calls import METHODS


class BodyAndExternal(Body):
    """Serve as the body and as `opkit.External`, for a handler whose code does not show which one it means."""

    @classmethod
    def of_run(cls, run: Any) -> Body:
        """Return a handler call's body, with the methods of its `external`."""
        dump_as_dict(cls)
        both = cls(run.body)
        vars(both).update({name: getattr(run.external, name) for name in METHODS})
        return both

    def __reduce__(self) -> tuple[type[Body], tuple[dict[str, Any]]]:
        return Body, (dict(self),)  # a copy needs no methods
