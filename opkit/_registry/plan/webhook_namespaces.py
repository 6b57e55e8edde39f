"""Decide in which namespaces an admission webhook applies, and compare such selections."""

from collections.abc import Collection

from opkit._core.api.selector import LabelSelector, Requirement
from opkit._registry.plan.parts import AdmissionWebhook

NAMESPACE_LABEL = "kubernetes.io/metadata.name"

OTHER = "*"
"""A stand-in for all the values of a label that no selector mentions. It is not a valid value itself."""


def installed_in(namespaces: Collection[str] = (), own_namespace: str | None = None) -> Requirement:
    """
    Return the requirement that selects an installation's namespaces.

    Without `namespaces`, these are all but kube-system and `own_namespace`, so that an outage of the operator can't
    keep it or the cluster from recovering.
    """
    excluded = {"kube-system", own_namespace or "kube-system"}
    return Requirement.of(NAMESPACE_LABEL, "in" if namespaces else "notin", namespaces or excluded)


def effective_selector(webhook: AdmissionWebhook, installed: Requirement | None) -> LabelSelector:
    """Return the `namespaceSelector` of a webhook: its own one, within the installation's namespaces."""
    own = (webhook.namespace_selector or LabelSelector()).requirements
    return LabelSelector(
        own if webhook.all_namespaces or installed is None else tuple(dict.fromkeys((installed, *own)))
    )


def accepted_values(selector: LabelSelector, key: str, *others: LabelSelector) -> set[str | None]:
    """
    Return the values of one label that a selector accepts, among those that it and `others` mention.

    `None` stands for an absent label, and `OTHER` for any further value.
    """
    mentioned = {
        value for one in (selector, *others) for it in one.requirements if it.key == key for value in it.values
    }
    candidates = {*mentioned, OTHER, OTHER if key == NAMESPACE_LABEL else None}  # every namespace has a name
    own = [one for one in selector.requirements if one.key == key]
    return {value for value in candidates if all(one.matches({key: value}) for one in own)}


def is_satisfiable(selector: LabelSelector) -> bool:
    """Return whether any labels match a selector."""
    return all(accepted_values(selector, one.key) for one in selector.requirements)


def lost_values(before: LabelSelector, after: LabelSelector) -> dict[str, set[str | None]]:
    """Return the values that only `before` accepts, by label. It is empty if `after` selects all that `before` does."""
    keys = sorted({one.key for one in after.requirements}) if is_satisfiable(before) else []
    lost = {key: accepted_values(before, key, after) - accepted_values(after, key, before) for key in keys}
    return {key: values for key, values in lost.items() if values}


def excluded_note(webhook: AdmissionWebhook, installed: Requirement | None) -> str | None:
    """Return a warning if a webhook's selector asks for namespaces that are not the installation's."""
    asked = webhook.namespace_selector
    if asked is None or installed is None or not is_satisfiable(asked):
        return None
    selector = effective_selector(webhook, installed)
    names = sorted(map(str, lost_values(asked, selector).get(NAMESPACE_LABEL, ())))
    if not is_satisfiable(selector):
        effect = "is never called"
    elif names and OTHER not in accepted_values(asked, NAMESPACE_LABEL):
        effect = f"is not called in {', '.join(names)}"
    elif names and not asked:
        effect = "is not called in all namespaces"
    else:
        return None
    own = f"{'' if installed.op == 'in' else 'all but '}{', '.join(installed.values)}"
    return (
        f'{webhook.name} {effect}, because namespace_selector="{asked}" only narrows the namespaces of the '
        f"installation ({own}); list the namespaces after --watch-namespace, or pass all_namespaces=True"
    )
