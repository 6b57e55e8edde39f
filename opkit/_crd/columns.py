"""Declare a CRD's printer columns and scale subresource."""

import dataclasses
from typing import Any, Literal

ColumnType = Literal["string", "integer", "number", "boolean", "date"]


@dataclasses.dataclass(frozen=True)
class Column:
    """Describe a printer column. Created by `column`."""

    name: str
    path: str
    type: ColumnType
    priority: int
    description: str | None

    def as_dict(self) -> dict[str, Any]:
        """Return the entry for the CRD's `additionalPrinterColumns`."""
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
    Define a `kubectl get` column with a heading and the JSONPath of its value.

    A column with a `priority` above 0 is shown only with `-o wide`.

    ```python
    @opkit.resource("webapps.v1.example.com", columns=[opkit.column("Ready", ".status.ready", "integer")])
    class WebApp(opkit.Object):
        status: dict[str, int]
    ```
    """
    return Column(name, path, type, priority, description)


@dataclasses.dataclass(frozen=True)
class Scale:
    """Describe a scale subresource. Created by `scale`."""

    wanted: str
    current: str
    selector: str | None

    def as_dict(self) -> dict[str, str]:
        """Return the entry for the CRD's `subresources.scale`."""
        made = {"specReplicasPath": self.wanted, "statusReplicasPath": self.current}
        return made if self.selector is None else {"labelSelectorPath": self.selector, **made}


def scale(wanted: str, current: str, selector: str | None = None) -> Scale:
    """
    Enable the scale subresource, which `kubectl scale` and autoscalers use.

    `wanted` is the CRD's `specReplicasPath` and `current` its `statusReplicasPath`. Autoscalers also need `selector`,
    the `labelSelectorPath`: a string field in the status that selects the pods.

    ```python
    @opkit.resource("webapps.v1.example.com", scale=opkit.scale(".spec.replicas", ".status.replicas"))
    class WebApp(opkit.Object):
        spec: dict[str, int]
        status: dict[str, int]
    ```
    """
    return Scale(wanted, current, selector)
