"""
The plan: what the declarations amount to.

Made by the compiler, served by the flow, printed by `opkit check`.
"""

from __future__ import annotations

from typing import Any

from opkit._registry.plan import printing
from opkit._registry.plan.parts import Parts


class Plan(Parts):
    """All that an operator does."""

    __slots__ = ()

    def __str__(self) -> str:
        return printing.as_text(self)

    def as_dict(self) -> dict[str, Any]:
        """The plan as plain data, ready for JSON."""
        return printing.as_dict(self)
