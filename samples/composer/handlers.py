"""Create a kind for each Definition, and compose the objects of that kind from the Definition's templates."""

import re
import string
from typing import Any

from models import Definition

import opkit

GROUP = "kinds.example.com"
INSTANCES = f"*.{GROUP}"

# Templates can make only these kinds.
for allowed in ("configmaps", "deployments.apps", "services"):
    opkit.rbac(allowed, verbs=["get", "list", "watch", "create", "patch", "delete"])


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "composer.example.com"  # never change it after you deploy


@opkit.reconcile(Definition, owns=["customresourcedefinitions.apiextensions.k8s.io"], health=True)
async def define(definition: Definition, cluster: opkit.Cluster, conditions: opkit.Conditions) -> None:
    # Deleting the CRD would delete every instance, so it outlives its Definition.
    (crd,) = await cluster.sync([opkit.retain(crd_of(definition))])
    is_served = opkit.is_ready(crd)
    conditions.set("Ready", is_served, "Established" if is_served else "NotEstablished")


def crd_of(definition: Definition) -> dict[str, Any]:
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    schema = {
        "type": "object",
        "properties": {"spec": anything, "status": anything | {"default": {"observedGeneration": -1}}},
    }
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{definition.name}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {"plural": definition.name, "kind": definition.spec.kind},
            "versions": [version | {"schema": {"openAPIV3Schema": schema}}],
        },
    }


@opkit.references(Definition, of=INSTANCES)
def definition_of(resource: opkit.Resource) -> str:
    return resource.plural


@opkit.reconcile(INSTANCES, owns="*", health=True)
async def compose(
    body: opkit.Body,
    resource: opkit.Resource,
    secondary: opkit.Secondary,
    cluster: opkit.Cluster,
    conditions: opkit.Conditions,
) -> None:
    definition = secondary(Definition, resource.plural)
    if definition is None:  # without a call of `sync`, the children stay
        conditions.set("Ready", False, "DefinitionMissing", f"Create the Definition {resource.plural}")
        return
    if unknown := sorted(body.spec.keys() - definition.spec.parameters.keys()):
        raise opkit.PermanentError(f"spec.{unknown[0]} is no parameter of the Definition {definition.name}")
    values = definition.spec.parameters | body.spec | {"name": body.name}
    children = await cluster.sync(render(definition.spec.templates, values))
    if waiting := [child for child in children if child and not opkit.is_ready(child)]:
        conditions.set("Ready", False, "Progressing", f"Waiting for {waiting[0]['kind']} {waiting[0].name}")
    else:
        conditions.set("Ready", True, "Composed")


def render(template: Any, values: dict[str, Any]) -> Any:
    """Replace the placeholders in all strings. A string that is only a placeholder takes the type of its value."""
    if isinstance(template, dict):
        return {key: render(value, values) for key, value in template.items()}
    if isinstance(template, list):
        return [render(item, values) for item in template]
    if not isinstance(template, str):
        return template
    try:
        alone = re.fullmatch(r"\$\{(\w+)\}", template)
        return values[alone[1]] if alone else string.Template(template).substitute(values)
    except (KeyError, ValueError) as error:
        raise opkit.PermanentError(f"{template!r} needs a parameter, or $$ for a dollar sign: {error}") from None
