"""Prepare the manifests that `opkit generate` prints, writes or turns into a chart, and print the notes on them."""

import dataclasses
from collections.abc import Callable, Iterable, Sequence

from opkit._cli.output import Failure, write_lines
from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode
from opkit._generate import handler_checks
from opkit._generate.crds import crd_sizes
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.image.build_context import BuildContext
from opkit._generate.kinds import Kinds
from opkit._generate.manifests import webhook_notes
from opkit._generate.manifests.manifests import Manifests, Part
from opkit._generate.manifests.monitoring import token_notes
from opkit._generate.rbac import escalation, kopf_needs
from opkit._generate.rbac import observed as from_record
from opkit._generate.rbac.rules import (
    RoleScope,
    Rule,
    missing_rule_messages,
    plural_warnings,
    rules_for,
    scope_warnings,
    wildcard_notes,
)
from opkit._generate.rbac.usage import Usage
from opkit._registry.declarations.declarations import Problems
from opkit._registry.plan.crds import compile_definitions
from opkit._registry.plan.plan import Plan

_Rules = dict[RoleScope, list[Rule]]
_Compare = Callable[[Sequence[Raw]], Iterable[str]]


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class WriteOptions:
    """Store the options that decide what happens to existing files."""

    check: bool
    force: bool
    allow_breaking: bool


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Generation:
    """Describe the operator and the part of its manifests that one run of `opkit generate` is about."""

    plan: Plan
    source: BuildContext
    installation: Installation
    kinds: Kinds
    usage: Usage | None
    part: Part
    monitored: bool

    def manifests(self) -> Manifests:
        """Return the manifests, and print the notes on the handlers and their RBAC rules. Raises `Failure`."""
        is_sharded = self.installation.election is LeaderElectionMode.SHARDED
        if self.plan.kopf_handlers and is_sharded and self.part.includes(Part.OPERATOR):
            raise Failure(
                "kopf handlers can't be sharded, so this Deployment would not start; use --leader-election single, or "
                "pass --ignore-kopf-handlers to deploy only opkit's handlers"
            )
        write_lines(handler_checks.notes(self.plan, self.kinds))
        rules, recorded = self._rules(self.installation)
        if self.part.includes(Part.RBAC):
            write_lines(from_record.notes(recorded))
            # As comments, because a script may mix this stream with the manifests.
            write_lines(f"# {note}" for note in self._owner_reference_notes(rules))
            write_lines(f"# {note}" for note in wildcard_notes(self.plan))
            write_lines(scope_warnings(self.kinds, self.installation))
            write_lines(kopf_needs.notes(self.plan, self.kinds, self.installation, is_observed=self.usage is not None))
            write_lines(escalation.notes(self.plan, self.kinds, rules, recorded))
        write_lines(self.undeclared_requests())
        manifests = Manifests(self.plan, self.installation, rules, self.kinds)
        if self.part.includes(Part.CRD) and (problems := list(crd_sizes.unstorable(manifests.definitions))):
            raise Failure("\n".join(problems))
        write_lines(plural_warnings(self.kinds))
        if self.part.includes(Part.CRD, Part.OPERATOR):
            write_lines(webhook_notes.crd_notes(self.plan, self.kinds, self.installation))
            write_lines(self.leftover_conversions())
        if self.part.includes(Part.OPERATOR):
            write_lines(f"# {note}" for note in handler_checks.name_notes(self.plan))
            write_lines(webhook_notes.notes(self.plan, self.kinds, self.installation))
            write_lines(f"# {note}" for note in token_notes(self.installation))
        return manifests

    def _owner_reference_notes(self, rules: _Rules) -> Iterable[str]:
        if self.usage is None:
            return ()
        return from_record.owner_reference_notes(rules_for(self.plan, self.installation, kinds=self.kinds), rules)

    def report_breaking_changes(self, definitions: Sequence[Raw], compare: _Compare) -> bool:
        """
        Print the breaking changes that `compare` finds in the CRDs, and return whether there are any.

        A check that only rejects what Kubernetes rejects in that type anyway gets a warning instead.
        """
        changes = list(compare(definitions))
        if not changes:
            return False
        remaining = set(compare(self._without_value_checks(definitions)))
        if checked := [change for change in changes if change not in remaining]:
            write_lines([_value_checks_note(checked)])
        return write_lines(change for change in changes if change in remaining)

    def _without_value_checks(self, definitions: Sequence[Raw]) -> list[Raw]:
        bodies = compile_definitions(self.plan.classes, self.plan.resources, Problems(), has_value_checks=False).bodies
        versions = {body["metadata"]["name"]: body["spec"]["versions"] for body in bodies}
        return [{**crd, "spec": {**crd["spec"], "versions": versions[crd["metadata"]["name"]]}} for crd in definitions]

    def leftover_conversions(self) -> list[str]:
        """Return a line for each known CRD that calls conversion functions which the handlers no longer have."""
        return list(webhook_notes.leftover_conversion_notes(self.plan, self.kinds, self.installation))

    def undeclared_requests(self) -> list[str]:
        """Return a line for each request in `--observed` that no RBAC rule allows."""
        if self.usage is None or self.plan.kopf_handlers:
            return []
        # The rules for the certificate's Secret and for token reviews must not hide a handler's own requests.
        without_endpoints = dataclasses.replace(self.installation, webhook_certs=None, metrics_token=None)
        rules = rules_for(self.plan, without_endpoints, self.usage, self.kinds)
        return list(missing_rule_messages(self.usage, rules))

    def rules_of(self, installation: Installation) -> _Rules:
        return self._rules(installation)[0]

    def _rules(self, installation: Installation) -> tuple[_Rules, _Rules]:
        return from_record.granted_rules(self.plan, installation, self.kinds, self.usage)


def _value_checks_note(changes: Sequence[str]) -> str:
    names = ", ".join(dict.fromkeys(change.partition(":")[0] for change in changes))
    return (
        f"{names}: fields of Kubernetes types now reject malformed quantities, such as 2GB, as well as oversized "
        "integers and invalid base64; correct any stored object with such a value, or its updates may fail"
    )
