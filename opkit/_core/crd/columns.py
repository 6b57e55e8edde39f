"""
What `kubectl` shows of a resource and does with it beyond reading and writing: columns, and `kubectl scale`.
"""

from __future__ import annotations

import dataclasses
from typing import Any, Literal

ColumnType = Literal["string", "integer", "number", "boolean", "date"]


@dataclasses.dataclass(frozen=True)
class Column:
    """What `column` makes."""

    name: str
    path: str
    type: ColumnType
    priority: int
    description: str | None

    def as_dict(self) -> dict[str, Any]:
        """The column as a definition has it."""
        made: dict[str, Any] = {"jsonPath": self.path, "name": self.name, "type": self.type}
        if self.description is not None:
            made["description"] = self.description
        if self.priority:
            made["priority"] = self.priority
        return dict(sorted(made.items()))


def column(
    name: str, path: str, type: ColumnType = "string", *, priority: int = 0, description: str | None = None
) -> Column:
    """
    A column of `kubectl get`: its heading, and the path of what it shows, as in `.status.readyReplicas`.

    One whose `priority` is greater than 0 is only shown with `-o wide`.
    """
    return Column(name, path, type, priority, description)


@dataclasses.dataclass(frozen=True)
class Scale:
    """What `scale` makes."""

    wanted: str
    current: str
    selector: str | None

    def as_dict(self) -> dict[str, str]:
        """The scale subresource as a definition has it."""
        made = {"specReplicasPath": self.wanted, "statusReplicasPath": self.current}
        return made if self.selector is None else {"labelSelectorPath": self.selector, **made}


def scale(wanted: str, current: str, selector: str | None = None) -> Scale:
    """
    Let `kubectl scale` and autoscalers set the number of replicas.

    `wanted` and `current` are the paths of the two numbers, as in `.spec.replicas` and `.status.replicas`. Autoscalers
    also need `selector`, the path of a text in the status that selects the pods.
    """
    return Scale(wanted, current, selector)
