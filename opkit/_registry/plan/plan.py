"""Define `Plan`, the compiled controllers and handlers that the operator runs and `opkit check` prints."""

import dataclasses
from typing import Any

from opkit._registry.plan.parts import Parts
lazy from opkit._registry.plan import printing


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Plan(Parts):
    """
    Describe the controllers, handlers, permissions and CRDs of an operator.

    `Registry.compile` returns it. Printing it gives the output of `opkit check`.

    ```python
    registry = opkit.Registry()


    @opkit.reconcile("webapps.v1.example.com", registry=registry)
    def reconcile(spec): ...


    assert "controller reconcile" in str(registry.compile())
    ```
    """

    placeholder_crds: tuple[dict[str, Any], ...] = ()
    """Permissive CRDs for the classes with `crd=False`, which only a simulated API server may get."""

    def __str__(self) -> str:
        return printing.as_text(self)

    def as_dict(self) -> dict[str, Any]:
        return printing.as_dict(self)
