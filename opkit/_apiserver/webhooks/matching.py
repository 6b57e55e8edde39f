"""Decide whether an admission webhook applies to a request, by its rules, selectors and match conditions."""

import dataclasses
from collections.abc import Iterable

from opkit._apiserver.kinds.catalog import Catalog
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.schemas import cel_rules
from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import ResourceSelector
from opkit._core.api.selector import LabelSelector
from opkit.errors import ApiError


@dataclasses.dataclass(frozen=True, slots=True)
class _Rule:
    resource: ResourceSelector
    subresource: str
    operations: frozenset[str]


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Webhook:
    """Describe one entry of a webhook configuration."""

    name: str
    path: str
    is_mutating: bool
    rules: tuple[_Rule, ...]
    namespaces: LabelSelector
    objects: LabelSelector
    conditions: tuple[str, ...]
    timeout: int
    ignores_failure: bool
    is_reinvoked: bool

    @classmethod
    def parse(cls, entry: Raw, *, is_mutating: bool) -> Webhook:
        """
        Read an entry of a registration, whose match policy is always `Equivalent`.

        It was built before discovery, so a rule names its resource as a decorator does, with `*` for an omitted group
        or version.
        """
        rules = tuple(
            _Rule(
                ResourceSelector(name, None if group == "*" else group, None if version == "*" else version),
                subresource,
                frozenset(rule["operations"]),
            )
            for rule in entry["rules"]
            for group in rule["apiGroups"]
            for version in rule["apiVersions"]
            for name, _, subresource in (one.partition("/") for one in rule["resources"])
        )
        return cls(
            name=entry["name"],
            path=entry["clientConfig"]["url"],
            is_mutating=is_mutating,
            rules=rules,
            namespaces=LabelSelector.parse(entry.get("namespaceSelector")),
            objects=LabelSelector.parse(entry.get("objectSelector")),
            conditions=tuple(one["expression"] for one in entry.get("matchConditions") or ()),
            timeout=entry["timeoutSeconds"],
            ignores_failure=entry["failurePolicy"] == "Ignore",
            is_reinvoked=entry.get("reinvocationPolicy") == "IfNeeded",
        )

    def target(self, catalog: Catalog, endpoint: Endpoint, operation: str, subresource: str) -> Endpoint | None:
        """Return the API version in which the webhook receives a request, or `None` if no rule matches."""
        for rule in self.rules:
            if operation in rule.operations and rule.subresource == subresource:
                for found in catalog.select(rule.resource):
                    has_subresource = not subresource or subresource in found.version.subresources
                    if found.kind.key == endpoint.kind.key and has_subresource:
                        return found
        return None

    def selects_any(self, bodies: Iterable[Raw | None]) -> bool:
        return any(body is not None and self.objects.matches(metadata(body).get("labels")) for body in bodies)

    def evaluate(self, request: Raw) -> bool | str:
        """Return whether all match conditions are true, or the message for those that fail if none is false."""
        rest = {key: value for key, value in request.items() if key not in ("object", "oldObject")}
        variables = {"object": request["object"], "oldObject": request["oldObject"], "request": rest}
        problems = []
        for text in self.conditions:
            try:
                if not cel_rules.evaluate_condition(text, variables):
                    return False
            except cel_rules.EvaluationError as error:
                problems.append(f"expression '{text}' resulted in error: {error}")
            except cel_rules.Unsupported as error:
                # Neither failure policy is right, because a real server might evaluate it.
                message = (
                    f'the simulated API server cannot evaluate the match condition "{text}" of the webhook '
                    f'"{self.name}": {error}'
                )
                raise ApiError.of(501, "NotImplemented", message) from None
        if not problems:
            return True
        return problems[0] if len(problems) == 1 else f"[{', '.join(problems)}]"
