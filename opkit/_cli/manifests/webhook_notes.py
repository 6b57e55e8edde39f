"""Describe what the user must add or know before applying the manifests of an operator with webhooks."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Iterator, Mapping
from typing import Any

from opkit._cli.manifests.installation import Installation
from opkit._cli.manifests.kinds import Kinds, RbacKind
from opkit._cli.manifests.serialization import as_yaml
from opkit._cli.manifests.webhooks import crd_patch
from opkit._registry.plan.parts import AdmissionWebhook
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.webhook_manifests import NAMESPACE_LABEL


def crd_notes(plan: Plan, kinds: Kinds, installation: Installation) -> Iterator[str]:
    """Yield the conversion settings that the user must add to each CRD that opkit does not generate."""
    for webhook in plan.conversions:
        kind, patch = kinds.named(webhook.group, webhook.plural), crd_patch(webhook, installation)
        if kind.is_external and not _contains(kind.definition, patch):
            yield (
                f"the CRD {webhook.name} is not generated, so add these fields to it, or the API server will not call "
                f"the conversion functions:\n{textwrap.indent(as_yaml([patch]), '  ')}"
                f"to add them in a cluster: kubectl patch crd {webhook.name} --type merge -p '{json.dumps(patch)}'"
            )


def notes(plan: Plan, kinds: Kinds, installation: Installation) -> Iterator[str]:
    """Yield a line for each way in which the webhooks can block a cluster, or apply to other requests than intended."""
    webhooks = {one: kinds.find(one.resource) for one in plan.webhooks}
    for one, kind in webhooks.items():
        if kind.definition is not None and one.resource.version not in (None, *kind.versions):
            yield f"{one.name} is never called unless the installed CRD {kind} serves {one.resource.version}"
        if one.on_failure == "fail" and kind.is_builtin:
            yield _outage_note(one, kind, installation)
    if installation.replicas == 1 and (plan.conversions or any(one.on_failure == "fail" for one in webhooks)):
        blocked = "reads and writes that need conversion" if plan.conversions else "the writes that its webhooks check"
        yield (
            f"the Deployment has one replica, so {blocked} fail whenever it restarts or is updated; "
            "pass --leader-election single for two replicas"
        )
    by_name = {one: kind for one, kind in webhooks.items() if one.namespace_selector is None and _is_selected(kind)}
    if by_name and installation.has_patterns:
        yield (
            "a webhook configuration can't select namespaces by a pattern, so the webhooks apply in all but "
            f"kube-system and {installation.namespace}; narrow them with namespace_selector="
        )
    if by_name and installation.listed_namespaces:
        yield _label_note("the webhooks are not called", *installation.listed_namespaces)
    elif any(one.on_failure == "fail" and kind.is_builtin for one, kind in by_name.items()):
        yield _label_note(
            "the webhooks can block their own pods and kube-system", installation.namespace, "kube-system"
        )
    if names := [one.name for one in webhooks if one.match]:
        yield (
            f"match= needs Kubernetes 1.28; older versions reject the configuration, or call {', '.join(names)} for "
            "all requests; when= works with all versions"
        )


def _outage_note(webhook: AdmissionWebhook, kind: RbacKind, installation: Installation) -> str:
    resource = f"{kind}/{webhook.subresource}" if webhook.subresource else kind
    start = (
        f'{webhook.name} has on_failure="fail", so while the operator is down, requests to '
        f"{' or '.join(webhook.operations)} {resource} fail, which can stop the cluster"
    )
    if _is_selected(kind) and _may_apply_in_own_namespace(webhook, installation):
        return (
            f"{start}; this includes its own namespace {installation.namespace}, so it may be unable to start again: "
            'exclude that with namespace_selector=, or use on_failure="ignore"'
        )
    return f'{start}; narrow it with label_selector= or namespace_selector=, or use on_failure="ignore"'


def _may_apply_in_own_namespace(webhook: AdmissionWebhook, installation: Installation) -> bool:
    if webhook.namespace_selector is None:
        return installation.namespace in installation.listed_namespaces
    return webhook.namespace_selector.matches({NAMESPACE_LABEL: installation.namespace})


def _is_selected(kind: RbacKind) -> bool:
    """Return whether a webhook's namespace selector applies to a resource."""
    return kind.namespaced or (kind.group, kind.plural) == ("", "namespaces")


def _label_note(effect: str, *namespaces: str) -> str:
    commands = "; ".join(f"kubectl label namespace {name} {NAMESPACE_LABEL}={name}" for name in namespaces)
    return f"on Kubernetes 1.20, {effect} until you run: {commands}"


def _contains(whole: Any, part: Any) -> bool:
    """Return whether a JSON value has all the fields of another one, with the same values."""
    if not isinstance(part, Mapping):
        return bool(whole == part)
    return isinstance(whole, Mapping) and all(_contains(whole.get(key), value) for key, value in part.items())
