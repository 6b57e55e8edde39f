"""Validate selectors, affinity, tolerations and topology spread constraints."""

from collections.abc import Mapping

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_format,
    check_labels,
    repeats,
    replace_errors,
)
from opkit._core.api.body import Raw
from opkit._core.api.names import dns_label_problems, domain_problems, key_problems, value_problems
from opkit._core.api.selector import LabelSelector


def _check_operator(requirement: Raw, at: str, found: Found) -> None:
    """Check that the number of a requirement's values suits its operator."""
    operator, values = requirement["operator"], requirement.get("values", ())
    if operator in ("In", "NotIn"):
        if not values:
            found.append(required(f"{at}values", "must be specified when `operator` is 'In' or 'NotIn'"))
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            message = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            found.append(forbidden_value(f"{at}values", message))
    else:
        found.append(bad_value(f"{at}operator", operator, "not a valid selector operator"))


def _requirement(requirement: Raw, at: str, found: Found) -> None:
    _check_operator(requirement, at, found)
    check_format(requirement["key"], key_problems, f"{at}key", found)
    _check_values(requirement, value_problems, at, found)


def _check_values(requirement: Raw, problems: formats.Format, at: str, found: Found) -> None:
    for index, value in enumerate(requirement.get("values", ())):
        check_format(value, problems, f"{at}values[{index}]", found)


def _selector(selector: Raw, at: str, found: Found) -> None:
    check_labels(selector.get("matchLabels", {}), f"{at}matchLabels", found)


def matches(selector: Raw, labels: Mapping[str, str]) -> bool:
    """Return whether a label selector matches. An invalid one does, because its own checks report it."""
    try:
        return LabelSelector.parse(selector).matches(labels)
    except ValueError:
        return True


def _node_selector(selector: Raw, at: str, found: Found) -> None:
    if not selector["nodeSelectorTerms"]:
        found.append(required(f"{at}nodeSelectorTerms", "must have at least one node selector term"))


def _node_term(term: Raw, at: str, found: Found) -> None:
    for index, requirement in enumerate(term.get("matchExpressions", ())):
        place = f"{at}matchExpressions[{index}]."
        if requirement["operator"] not in ("Gt", "Lt"):
            _check_operator(requirement, place, found)
        elif len(requirement.get("values", ())) != 1:
            found.append(required(f"{place}values", "must be specified single value when `operator` is 'Lt' or 'Gt'"))
        check_format(requirement["key"], key_problems, f"{place}key", found)
        if not at.endswith(".preference."):  # a preferred term may have any values
            _check_values(requirement, value_problems, place, found)
    for index, requirement in enumerate(term.get("matchFields", ())):
        _check_node_field(requirement, f"{at}matchFields[{index}].", found)


def _check_node_field(requirement: Raw, at: str, found: Found) -> None:
    if requirement["operator"] not in ("In", "NotIn"):
        found.append(bad_value(f"{at}operator", requirement["operator"], "not a valid selector operator"))
    elif len(requirement.get("values", ())) != 1:
        message = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector"
        found.append(required(f"{at}values", message))
    if requirement["key"] == "metadata.name":
        _check_values(requirement, domain_problems, at, found)
    else:
        found.append(bad_value(f"{at}key", requirement["key"], "not a valid field selector key"))


def _affinity_term(term: Raw, at: str, found: Found) -> None:
    _check_label_keys(term, at, found)
    for name in term.get("namespaces", ()):
        check_format(name, dns_label_problems, f"{at}namespace", found)
    check_format(term["topologyKey"], key_problems, f"{at}topologyKey", found)


def _check_label_keys(term: Raw, at: str, found: Found) -> None:
    """Validate the `matchLabelKeys` and `mismatchLabelKeys` of an affinity term or a topology spread constraint."""
    for field in ("matchLabelKeys", "mismatchLabelKeys"):
        if field in term and "labelSelector" not in term:
            cause = forbidden_value(at + field, "must not be specified when labelSelector is not set")
            replace_errors(found, at + field, cause)
    selector = term.get("labelSelector", {})
    selected = [*selector.get("matchLabels", ()), *(item["key"] for item in selector.get("matchExpressions", ()))]
    for index, key in enumerate(term.get("matchLabelKeys", ())):
        # One use is allowed, because the server itself merges these keys into the selector of a Pod.
        if selected.count(key) > 1:
            found.append(bad_value(f"{at[:-1]}[{index}]", key, "exists in both matchLabelKeys and labelSelector"))
        if key in term.get("mismatchLabelKeys", ()):
            found.append(
                bad_value(f"{at}matchLabelKeys[{index}]", key, "exists in both matchLabelKeys and mismatchLabelKeys")
            )


def _topology_spread(constraint: Raw, at: str, found: Found) -> None:
    _check_label_keys(constraint, at, found)
    action = constraint["whenUnsatisfiable"]
    if "minDomains" in constraint and action != "DoNotSchedule":
        message = f"can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}"
        found.append(bad_value(f"{at}minDomains", constraint["minDomains"], message))


def check_pod(spec: Raw, at: str, found: Found) -> None:
    """Validate the node selector, scheduling gates and topology spread constraints of a Pod spec."""
    check_labels(spec.get("nodeSelector", {}), f"{at}nodeSelector", found)
    gates = [gate["name"] for gate in spec.get("schedulingGates", ())]
    for index, name in enumerate(gates):
        check_format(name, key_problems, f"{at}schedulingGates[{index}]", found)
    found += [duplicate(f"{at}schedulingGates[{index}]", name) for index, name in repeats(gates)]
    pairs = [
        f"{{{item['topologyKey']}, {item['whenUnsatisfiable']}}}" for item in spec.get("topologySpreadConstraints", ())
    ]
    for index, pair in enumerate(pairs):
        if pair in pairs[index + 1 :]:
            found.append(duplicate(f"{at}topologySpreadConstraints[{index}].{{topologyKey, whenUnsatisfiable}}", pair))


def _toleration(toleration: Raw, at: str, found: Found) -> None:
    operator, value = toleration.get("operator", ""), toleration.get("value", "")
    if not toleration.get("key") and operator != "Exists":
        message = 'operator must be Exists when `key` is empty, which means "match all values and all keys"'
        found.append(bad_value(f"{at}operator", operator, message))
    if "tolerationSeconds" in toleration and toleration.get("effect") != "NoExecute":
        message = "effect must be 'NoExecute' when `tolerationSeconds` is set"
        found.append(bad_value(f"{at}effect", toleration.get("effect", ""), message))
    if operator == "Exists" and value:
        found.append(bad_value(f"{at}operator", value, "value must be empty when `operator` is 'Exists'"))
    elif operator in ("", "Equal") and (problems := list(value_problems(value))):
        found.append(bad_value(f"{at}operator", value, ";".join(problems)))


CHECKS: Mapping[str, Check] = {
    "core.v1.NodeSelector": _node_selector,
    "core.v1.NodeSelectorTerm": _node_term,
    "core.v1.PodAffinityTerm": _affinity_term,
    "core.v1.Toleration": _toleration,
    "core.v1.TopologySpreadConstraint": _topology_spread,
    "meta.v1.LabelSelector": _selector,
    "meta.v1.LabelSelectorRequirement": _requirement,
}
