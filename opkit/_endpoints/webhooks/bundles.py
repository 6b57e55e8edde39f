"""Read and write the `caBundle` fields of an operator's webhook configurations and converted CRDs."""

import dataclasses
from collections.abc import Iterator
from typing import NamedTuple

from opkit._core.api.body import Raw
from opkit._core.api.resource import CRDS, Resource
from opkit._registry.plan import webhook_manifests
from opkit._registry.plan.parts import Parts


class Service(NamedTuple):
    """Identify the webhooks' Service, which also names their Secret and their configurations."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclasses.dataclass(frozen=True, slots=True)
class Target:
    """Identify a webhook configuration or a CRD that needs the CA bundle."""

    resource: Resource
    name: str
    service: Service
    webhooks: frozenset[str] = frozenset()
    """The names of the operator's entries in a webhook configuration."""

    def __str__(self) -> str:
        return f"the {self.resource.kind} {self.name}"

    def bundles(self, raw: Raw) -> dict[str, str | None]:
        """Return the `caBundle` of each of the operator's entries in the object, by JSON pointer."""
        return {
            f"{pointer}/clientConfig/caBundle": config.get("caBundle")
            for pointer, entry in self._entries(raw)
            if (config := entry.get("clientConfig")) and self._is_ours(config)
        }

    def patch(self, raw: Raw, bundle: str) -> list[Raw]:
        """Return a JSON patch that sets the bundle unless the object has changed, or `[]` if it is already set."""
        stale = [pointer for pointer, found in self.bundles(raw).items() if found != bundle]
        test = {"op": "test", "path": "/metadata/resourceVersion", "value": raw["metadata"]["resourceVersion"]}
        return [test, *({"op": "add", "path": pointer, "value": bundle} for pointer in stale)] if stale else []

    def _entries(self, raw: Raw) -> Iterator[tuple[str, Raw]]:
        if self.resource == CRDS:
            yield "/spec/conversion/webhook", (raw["spec"].get("conversion") or {}).get("webhook") or {}
        for number, entry in enumerate(raw.get("webhooks") or ()):
            if entry["name"] in self.webhooks:
                yield f"/webhooks/{number}", entry

    def _is_ours(self, config: Raw) -> bool:
        # Another installation of the same operator has its own CA.
        called = config.get("service")
        return not called or (called["namespace"], called["name"]) == self.service


def targets(plan: Parts, service: Service) -> list[Target]:
    """Return the objects through which the API server calls the webhooks of a plan."""
    group, version = webhook_manifests.API_VERSION.split("/")
    found = []
    for verb, kind in webhook_manifests.KINDS.items():
        if names := frozenset(one.name for one in plan.webhooks if one.kind == verb):
            resource = Resource(group, version, f"{kind.lower()}s", kind, namespaced=False)
            found.append(Target(resource, service.name, service, names))
    return found + [Target(CRDS, one.name, service) for one in plan.conversions]
