"""Describe what the user must add or know before applying webhooks, and how they differ from the previous ones."""

import contextlib
import json
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.selector import LabelSelector
from opkit._files import reader
from opkit._generate import builtin_api
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.kinds import Kinds, RbacKind
from opkit._generate.manifests.folder import ReadDocuments
from opkit._generate.manifests.manifests import WEBHOOKS
from opkit._generate.manifests.serialization import as_yaml
from opkit._generate.manifests.webhooks import crd_patch, namespaces_for
from opkit._registry.plan.parts import AdmissionWebhook
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.webhook_manifests import (
    NAMESPACE_LABEL,
    OTHER,
    accepted_values,
    effective_selector,
    excluded_note,
    installed_in,
    lost_values,
)

# A previous file may have been edited into anything. It is then replaced or reported, but can't be compared.
MALFORMED = (OSError, reader.FileError, LookupError, TypeError, AttributeError, ValueError)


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


def leftover_conversion_notes(plan: Plan, kinds: Kinds, installation: Installation) -> Iterator[str]:
    """Yield a line for each CRD file that calls the operator for conversions that its handlers no longer have."""
    converted = {one.name for one in plan.conversions}
    for kind in kinds.custom:
        service = conversion_service(kind.definition or {})
        if str(kind) not in converted and service == (installation.namespace, installation.webhook_name):
            yield conversion_removal_note(str(kind))


def conversion_service(crd: Raw) -> tuple[str, str] | None:
    """Return the namespace and the name of the Service of an opkit conversion webhook, if a CRD has one."""
    with contextlib.suppress(KeyError, TypeError):
        service = crd["spec"]["conversion"]["webhook"]["clientConfig"]["service"]
        if service["path"] == f"/convert/{crd['spec']['names']['plural']}.{crd['spec']['group']}":
            return service["namespace"], service["name"]
    return None


def conversion_removal_note(name: str) -> str:
    # Applying the CRD would keep what another field manager has written, such as the caBundle.
    patch = {"spec": {"conversion": {"strategy": "None", "webhook": None}}}
    return (
        f"the CRD {name} has a conversion webhook that the operator no longer serves; its file must not have "
        "spec.conversion, and all objects must be stored in the version that remains; then, before you update the "
        f"operator, run: kubectl patch crd {name} --type merge -p '{json.dumps(patch)}'"
    )


def notes(plan: Plan, kinds: Kinds, installation: Installation) -> Iterator[str]:
    """Yield a line for each way in which the webhooks can block a cluster, or apply to other requests than intended."""
    webhooks = {one: kinds.find(one.resource) for one in plan.webhooks}
    for one, kind in webhooks.items():
        if one.on_failure == "fail" and kind.is_builtin:
            yield _outage_note(one, kind, installation)
    if installation.replicas == 1 and (plan.conversions or any(one.on_failure == "fail" for one in webhooks)):
        blocked = "reads and writes that need conversion" if plan.conversions else "the writes that its webhooks check"
        cause = "is evicted" if installation.allows_several_pods else "is updated"
        option = "--replicas 2" if installation.allows_several_pods else "--leader-election single"
        yield (
            f"the Deployment has one replica, so {blocked} fail whenever it restarts or {cause}; "
            f"pass {option} for two replicas"
        )
    yield from _namespace_notes(
        {one: kind for one, kind in webhooks.items() if kind.has_namespace_labels}, installation
    )
    if names := [one.name for one in webhooks if one.match]:
        yield (
            f"match= needs Kubernetes 1.28; older versions reject the configuration, or call {', '.join(names)} for "
            "all requests; when= works with all versions"
        )


def _namespace_notes(webhooks: Mapping[AdmissionWebhook, RbacKind], installation: Installation) -> Iterator[str]:
    for one, kind in webhooks.items():
        if one.all_namespaces:
            yield from _widening_note(one, installation)
        elif note := excluded_note(one, namespaces_for(kind, installation)):
            yield note
        elif not kind.namespaced and installation.listed_namespaces:
            yield (
                f"{one.name} is called only for the Namespaces after --watch-namespace; to check the others, "
                "including new ones, pass all_namespaces=True"
            )
    by_name = {one: kind for one, kind in webhooks.items() if not one.all_namespaces}
    if by_name and installation.has_patterns:
        yield (
            "a webhook configuration can't select namespaces by a pattern, so the webhooks apply in all but "
            f"kube-system and, for built-in kinds, {installation.namespace}, unless their namespace_selector= "
            "excludes them"
        )
    if by_name and installation.listed_namespaces:
        yield _label_note("the webhooks are not called", *installation.listed_namespaces)
    elif any(one.on_failure == "fail" and kind.is_builtin for one, kind in by_name.items()):
        yield _label_note(
            "the webhooks can block their own pods and kube-system", installation.namespace, "kube-system"
        )


def _widening_note(webhook: AdmissionWebhook, installation: Installation) -> Iterator[str]:
    """Yield a line about the namespaces that `all_namespaces=True` adds, if there are any."""
    selector, listed = webhook.namespace_selector or LabelSelector(), installation.listed_namespaces
    critical = dict.fromkeys(("kube-system", installation.namespace))
    names = accepted_values(selector, NAMESPACE_LABEL, LabelSelector((installed_in(critical),)))
    effects = []
    if reached := [one for one in critical if one in names]:
        condition = ", if the labels match" if any(one.key != NAMESPACE_LABEL for one in selector.requirements) else ""
        effects.append(f"is also called in {' and '.join(reached)}{condition}, where a failure can block recovery")
    if listed and names.difference(listed):
        effects.append(
            f"is called outside {', '.join(listed)}, where the operator has no Roles, so that its reads get 403; "
            "replace --watch-namespace with --all-namespaces, or declare them with opkit.rbac(..., namespace=...)"
        )
    if effects:
        yield f"{webhook.name} has all_namespaces=True, so it {', and '.join(effects)}"


def _outage_note(webhook: AdmissionWebhook, kind: RbacKind, installation: Installation) -> str:
    resource = f"{kind}/{webhook.subresource}" if webhook.subresource else kind
    start = (
        f'{webhook.name} has on_failure="fail", so while the operator is down, requests to '
        f"{' or '.join(webhook.operations)} {resource} fail, which can stop the cluster"
    )
    selector = effective_selector(webhook, namespaces_for(kind, installation))
    if kind.has_namespace_labels and selector.matches({NAMESPACE_LABEL: installation.namespace}):
        return (
            f"{start}; this includes its own namespace {installation.namespace}, so it may be unable to start again: "
            'exclude that with namespace_selector=, or use on_failure="ignore"'
        )
    options = {
        "label_selector=": builtin_api.has_labels(kind.plural, webhook.subresource),
        "namespace_selector=": kind.has_namespace_labels,
    }
    usable = " or ".join(option for option, works in options.items() if works) or "match="
    return f'{start}; narrow it with {usable}, or use on_failure="ignore"'


def _label_note(effect: str, *namespaces: str) -> str:
    commands = "; ".join(f"kubectl label namespace {name} {NAMESPACE_LABEL}={name}" for name in namespaces)
    return f"on Kubernetes 1.20, {effect} until you run: {commands}"


def _contains(whole: Any, part: Any) -> bool:
    """Return whether a JSON value has all the fields of another one, with the same values."""
    if not isinstance(part, Mapping):
        return bool(whole == part)
    return isinstance(whole, Mapping) and all(_contains(whole.get(key), value) for key, value in part.items())


def read_configurations(folder: Path) -> list[Raw]:
    """Return the webhook configurations in a directory of manifests, or none if they can't be read."""
    with contextlib.suppress(*MALFORMED):
        return reader.read_documents(folder / WEBHOOKS)
    return []


def narrowed_webhooks(previous: Sequence[Raw], configurations: Sequence[Raw]) -> Iterator[str]:
    """Yield a line for each webhook that no longer applies in some of the namespaces that it has in `previous`."""
    with contextlib.suppress(*MALFORMED):
        before = _entries(previous)
        after = _entries(configurations)
        added = [(kind, entry) for (kind, name), entry in after.items() if (kind, name) not in before]
        for (kind, name), old in before.items():
            # Renaming a function renames its webhook.
            renamed = [entry for other, entry in added if other == kind and entry["rules"] == old["rules"]]
            for new in [after[kind, name]] if (kind, name) in after else renamed:
                if _has_namespaces(new) and (note := _narrowing_note(old, new)):
                    yield note


def removed_conversions(
    crds: Iterable[Path], plan: Plan, parse: ReadDocuments = reader.read_documents
) -> Iterator[str]:
    """Yield a line for each CRD file that calls conversion functions that the handlers no longer have."""
    converted = {one.name for one in plan.conversions}
    for path in crds:
        with contextlib.suppress(*MALFORMED):
            for crd in filter(None, parse(path)):
                if conversion_service(crd) is not None and (name := crd["metadata"]["name"]) not in converted:
                    yield conversion_removal_note(name)


def _entries(configurations: Iterable[Raw | None]) -> dict[tuple[str, str], Raw]:
    return {(one["kind"], entry["name"]): entry for one in configurations if one for entry in one.get("webhooks", ())}


def _has_namespaces(entry: Raw) -> bool:
    """Return whether the API server evaluates a webhook's namespace selector."""
    (rule,) = entry["rules"]
    is_namespace = (rule["apiGroups"], rule["resources"][0].partition("/")[0]) == ([""], "namespaces")
    return is_namespace or rule["scope"] != "Cluster"


def _narrowing_note(old: Raw, new: Raw) -> str | None:
    before, after = (LabelSelector.parse(one.get("namespaceSelector")) for one in (old, new))
    if not (lost := lost_values(before, after)):
        return None
    names = sorted(map(str, lost.get(NAMESPACE_LABEL, ())))
    where = ", ".join(names) if lost.keys() == {NAMESPACE_LABEL} and OTHER not in names else "the others"
    fix = (
        "list the namespaces after --watch-namespace, or pass all_namespaces=True"
        if names
        else "restore its namespace_selector"
    )
    return (
        f"{new['name']} now applies in fewer namespaces ({after}) than before ({before or 'all'}), so it is no longer "
        f"enforced in {where}; if that is not intended, {fix}"
    )
