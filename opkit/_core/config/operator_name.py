"""Define the default of the operator's name, and derive valid names from it: it can be any printable string."""

import hashlib
import re

from opkit._core.api.names import DOMAIN, KEY

_QUALIFIED_NAME = rf"((?=.{{1,253}}/){DOMAIN}/)?(?=.{{1,63}}$){KEY}"


class DefaultName(str):
    """Distinguish the default name from an equal one that the author has assigned, also in a copy of the settings."""

    __slots__ = ()


def is_assigned(operator: str) -> bool:
    """Return whether the author has chosen a value of `settings.name`."""
    return not isinstance(operator, DefaultName)


def missing_name(feature: str) -> str:
    """Return the cause and the fix if an operator without a name uses a feature that needs one."""
    return (
        f"{feature} needs settings.name, so that operators can tell their fields and objects apart; set it in an "
        '@opkit.startup() handler: settings.name = "opkit" if this operator has already run in a cluster without a '
        'name, or else a name of its own, such as "shop.example.com"'
    )


def lease_name(operator: str) -> str:
    """
    Return the default name of an operator's Lease.

    The result must be the same in all opkit releases, because old and new replicas compete for it during an upgrade.
    """
    if len(operator) <= 253 and re.fullmatch(DOMAIN, operator):
        return operator
    # The hash keeps operators with similar names from competing for one Lease.
    return f"{dns_label(operator)}-{hashlib.sha256(operator.encode()).hexdigest()[:8]}"


def reporting_component(operator: str) -> str:
    """Return the `reportingComponent` of an operator's Events, which must be a qualified name."""
    return operator if re.fullmatch(_QUALIFIED_NAME, operator) else dns_label(operator)


def dns_label(name: str) -> str:
    """Convert a name to a DNS label that leaves space for a hash."""
    return "-".join(re.findall("[a-z0-9]+", name.lower()))[:54].rstrip("-") or "operator"
