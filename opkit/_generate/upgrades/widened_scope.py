"""Refuse to give an operator all namespaces only because a regeneration omits `--watch-namespace`."""

from collections.abc import Iterable
from pathlib import Path

from opkit._core.api.body import Raw
from opkit._files import reader
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.table import ALL_NAMESPACES, WATCH_NAMESPACE
from opkit._generate.helm.templates import RulesOf
from opkit._generate.manifests import folder
from opkit._generate.manifests.manifests import MARK
from opkit._generate.manifests.roles import policy_rules
from opkit._generate.manifests.webhook_changes import MALFORMED
from opkit.errors import OpkitError

_Grant = tuple[str, str, str]
"""An API group, a resource and a verb."""


def check_options(target: Path, before: Installation | None, after: Installation) -> None:
    """Raise `OpkitError` if the installation that was generated in `target` watches only some namespaces."""
    if before is not None and before.served and "*" not in before.served and not _has_explicit_scope(after):
        raise _refusal(f"{target} was generated with --watch-namespace {','.join(before.served)}")


def check_roles(file: Path, installation: Installation, rules_of: RulesOf) -> None:
    """Raise `OpkitError` if a file has Roles that would become a ClusterRole. It may have no Deployment beside it."""
    if _has_explicit_scope(installation) or (text := folder.read(file)) is None:
        return
    try:
        objects = list(filter(None, reader.parse_documents(text, file)))
        in_roles = _grants(rule for one in objects if one["kind"] == "Role" for rule in one["rules"])
        cluster_wide = _grants(rule for one in objects if one["kind"] == "ClusterRole" for rule in one["rules"])
    except MALFORMED as error:
        if text.startswith(MARK):
            raise _refusal(f"{file} is damaged, so its namespaces are unknown") from error
        return  # only --force replaces someone else's file
    # Each scope has both kinds of roles, as for Leases and for Nodes. So compare only the rules that depend on it.
    limited = installation.with_options({WATCH_NAMESPACE: (installation.namespace,)})
    wide, narrow = (_grants(policy_rules(rules_of(one).get(None, ()))) for one in (installation, limited))
    if (scoped := wide - narrow) & in_roles and not scoped & cluster_wide:
        raise _refusal(f"{file} has Roles for some namespaces")


def _has_explicit_scope(installation: Installation) -> bool:
    return bool(installation.served or installation.value(ALL_NAMESPACES))


def _grants(rules: Iterable[Raw]) -> set[_Grant]:
    return {
        (group, resource, verb)
        for rule in rules
        for group in rule.get("apiGroups", ())
        for resource in rule.get("resources", ())
        for verb in rule["verbs"]
    }


def _refusal(cause: str) -> OpkitError:
    return OpkitError(
        f"no files were written, because {cause}, and the operator would now get a ClusterRole for all namespaces; "
        "repeat the earlier --watch-namespace, or pass --all-namespaces. [tool.opkit] in pyproject.toml can keep either"
    )
