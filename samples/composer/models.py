"""Define the Definition, which describes a new kind and the objects that each of its instances consists of."""

from typing import Annotated, Any

from pydantic import BaseModel, Field

import opkit

IMMUTABLE = opkit.schema.rule("self == oldSelf", "is immutable")


class DefinitionSpec(BaseModel):
    kind: Annotated[str, Field(pattern="^[A-Z][A-Za-z0-9]*$", max_length=58), IMMUTABLE]
    parameters: dict[str, Any] = {}
    """The fields of an instance's spec, with their defaults."""
    templates: list[dict[str, Any]]
    """The manifests of an instance. In a string, `${name}` is the instance's name, and `${size}` a parameter."""


@opkit.resource("definitions.v1.composer.example.com", namespaced=False)
@opkit.schema.metadata_name(max_length=63, pattern="^[a-z][a-z0-9]*$")  # it is the plural of the new kind
class Definition(opkit.Object):
    spec: DefinitionSpec
