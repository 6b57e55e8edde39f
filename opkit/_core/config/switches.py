"""Define how the test tools change an operator's behavior."""

import dataclasses
from collections.abc import Callable

from opkit._core.api.resource import Resource


@dataclasses.dataclass(eq=False)
class Switches:
    """Hold the switches of the test tools. In production, each has its default."""

    is_only_operator: bool = False
    """Whether no other operator can use the cluster."""
    needs_names: bool = True
    """Whether the author must choose the names that are written into the cluster. A simulated one needs none."""
    must_send: Callable[[str, Resource], bool] = lambda verb, resource: False
    """A function that returns whether a test's fault needs a request that a cache or a watch could save."""
