"""Compare an installation with the previously generated one, and describe the changes that need the user's care."""

import contextlib
import dataclasses
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode
from opkit._files import reader
from opkit._generate.deployment_options import table
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.record import Option
from opkit._generate.deployment_options.table import ALL_NAMESPACES, OPTIONS, WATCH_NAMESPACE
from opkit._generate.helm.templates import RulesOf
from opkit._generate.manifests import folder, network_policy, user_roles
from opkit._generate.manifests.manifests import (
    KUSTOMIZATION,
    MARK,
    MONITORING,
    NAMESPACE,
    NETWORK_POLICY,
    OPERATOR,
    RBAC,
    USER_ROLES,
)
from opkit._generate.manifests.roles import policy_rules
from opkit._generate.manifests.user_roles import AGGREGATE_TO
from opkit._generate.manifests.webhook_notes import MALFORMED
from opkit._generate.manifests.workload import POD_SECURITY_LABEL
from opkit.errors import OpkitError

# The spellings of options in a Deployment that has `--page` for `--ui`. `LeaderElectionMode` reads its mode `scoped`.
_PAGE_FORMAT = {WATCH_NAMESPACE: "--namespace"}


_Grant = tuple[str, str, str]
"""An API group, a resource and a verb."""


def read_installation(folder: Path, current: Installation) -> Installation | None:
    """Return `current` with the names, image, scope and election of the Deployment in `folder`, if that can be read."""
    with contextlib.suppress(*MALFORMED):
        documents = filter(None, reader.read_documents(folder / OPERATOR))
        (deployment,) = (document for document in documents if document["kind"] == "Deployment")
        container = deployment["spec"]["template"]["spec"]["containers"][0]
        values = {option: _value_in(container["args"], option) for option in OPTIONS if option.is_argument}
        return dataclasses.replace(
            current.with_options(values),
            name=deployment["metadata"]["name"],
            namespace=deployment["metadata"]["namespace"],
            image=container["image"],
            is_election_default=deployment["spec"].get("strategy", {}).get("type") == "Recreate",
        )
    return None


def _value_in(arguments: list[str], option: Option) -> object:
    names = (f"--{option.key}", _PAGE_FORMAT.get(option))
    parts = (argument.partition("=") for argument in arguments)
    return option.parse([text for name, _, text in parts if name in names])


def dropped(before: Installation, after: Installation) -> Iterator[str]:
    """Yield a line for each option that the previous installation had, and that is missing now."""
    changes = {}
    if before.is_elected and not before.is_election_default and after.is_election_default:
        changes[f"--leader-election {before.election.word}"] = "has one replica, which stops before an update"
    if not after.is_namespace_named and before.namespace != after.namespace:
        changes[f"--operator-namespace {before.namespace}"] = f"runs in {after.namespace}"
    if after.has_default_image and not before.has_default_image:
        changes[f"--image {before.image}"] = f"has the image {after.image}"
    for record in OPTIONS:
        if record.when_dropped and before.value(record) and _is_on(before, record) and not _is_on(after, record):
            changes[" ".join(record.arguments(before.value(record)))] = record.when_dropped
    for option, effect in changes.items():
        yield (
            f"the operator now {effect}; if that is not intended, generate again with {option}, as before, or keep "
            "that option in [tool.opkit] of pyproject.toml"
        )


def _is_on(installation: Installation, option: Option) -> bool:
    if option is table.USER_ROLES:
        return user_roles.are_generated(installation)
    return bool(installation.value(option))


def changed_election(before: Installation, after: Installation) -> Iterator[str]:
    """Yield the steps that keep a rolling update from running the old and the new leader together."""
    is_same_deployment = (before.name, before.namespace) == (after.name, after.namespace)  # a move has its own note
    is_rolling = after.is_elected and after.allows_several_pods
    if is_same_deployment and is_rolling and _election(before) != _election(after):
        yield (
            "leader election has changed, so an old Pod would keep working beside the new leader; if the operator is "
            f"installed, run this first: kubectl scale deployment/{before.name} --replicas 0 -n {before.namespace} && "
            f"kubectl wait --for delete pod -l app.kubernetes.io/name={before.name} -n {before.namespace} --timeout 2m"
        )


def _election(installation: Installation) -> tuple[LeaderElectionMode, str, str]:
    return installation.election, installation.lease or installation.name, installation.effective_lease_namespace


# An operator must not get all namespaces only because a regeneration omits `--watch-namespace`.
def check_scope(target: Path, before: Installation | None, after: Installation) -> None:
    """Raise `OpkitError` if the installation that was generated in `target` watches only some namespaces."""
    if before is not None and before.served and "*" not in before.served and not _has_explicit_scope(after):
        raise _refusal(f"{target} was generated with --watch-namespace {','.join(before.served)}")


def check_role_scope(file: Path, installation: Installation, rules_of: RulesOf) -> None:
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


def access_notes(
    target: Path, files: Mapping[str, str], stale: list[Path], installation: Installation
) -> Iterator[str]:
    """Yield the notes on dropped options, on objects that stay in the cluster, and on files to apply separately."""
    listed_before = folder.read(target / KUSTOMIZATION) or ""
    listed = files.get(KUSTOMIZATION, listed_before)
    for name in (USER_ROLES, NETWORK_POLICY):
        if name not in files and target / name not in stale:
            continue
        text = folder.read(target / name) or ""
        if name in files and listed and name not in listed and (files[name] != text or name in listed_before):
            yield f"{KUSTOMIZATION} does not list {name}, so apply it separately: kubectl apply -f {target / name}"
        if not text.startswith(MARK):
            continue
        with contextlib.suppress(*MALFORMED):
            previous = _objects(text, name)
            yield from dropped(installation.with_options(_options_of(previous)), installation)
            yield from _removed_objects(name, previous, files)
    yield from _removed_roles(folder.read(target / RBAC) or "", files, installation)
    text = folder.read(target / MONITORING) or ""
    if MONITORING in files and ":metrics-reader" in text and not installation.reviews_metrics_tokens:
        with contextlib.suppress(*MALFORMED):
            yield from _removed_objects(MONITORING, _objects(text, MONITORING), files)
    yield from _removed_pod_security(folder.read(target / NAMESPACE) or "", files.get(NAMESPACE, ""))


def _removed_roles(old_text: str, files: Mapping[str, str], installation: Installation) -> Iterator[str]:
    """Yield a line for each role and binding that the operator has lost, as when it watches fewer namespaces."""
    if RBAC not in files or not old_text.startswith(MARK):
        return
    with contextlib.suppress(*MALFORMED):
        previous = _objects(old_text, RBAC)
        account = f"serviceaccount {installation.account_name} -n {installation.namespace}"
        has_moved = account not in map(_for_kubectl, previous)  # that has its own note
        if not has_moved and (deletions := list(_removed_objects(RBAC, previous, files))):
            yield "before the following deletions, roll out a Deployment that was generated with the same options"
            yield from deletions


def _removed_pod_security(old_text: str, new_text: str) -> Iterator[str]:
    with contextlib.suppress(*MALFORMED):
        old = _objects(old_text, NAMESPACE)[0]["metadata"]
        new = _objects(new_text, NAMESPACE)[0]["metadata"]
        if old["name"] == new["name"] and POD_SECURITY_LABEL not in new.get("labels", {}):
            yield (
                f"{NAMESPACE} no longer has a Pod Security level, because other pods may share the namespace; to keep "
                f"it, apply the file, and run: kubectl label namespace {new['name']} "
                f"{POD_SECURITY_LABEL}={old['labels'][POD_SECURITY_LABEL]}"
            )


def _removed_objects(name: str, previous: list[Raw], files: Mapping[str, str]) -> Iterator[str]:
    kept = set(map(_for_kubectl, _objects(files.get(name, ""), name)))
    for gone in sorted(set(map(_for_kubectl, previous)) - kept):
        yield f"an object has left {name}, but stays in effect until you run: kubectl delete {gone}"


def _objects(text: str, name: str) -> list[Raw]:
    return list(filter(None, reader.parse_documents(text, name)))


def _options_of(objects: Iterable[Raw]) -> dict[Option, Any]:
    values: dict[Option, Any] = {}
    for manifest in objects:
        if manifest["kind"] == "NetworkPolicy":
            values[table.NETWORK_POLICY] = True
            rules = network_policy.configurable_rules(manifest)
            values |= {option: network_policy.sources_of(rule) for option, rule in rules}
        else:
            values[table.USER_ROLES] = "auto"
            if any(label.startswith(AGGREGATE_TO) for label in manifest["metadata"]["labels"]):
                values[table.AGGREGATE_ROLES] = True
    return values


def _for_kubectl(manifest: Raw) -> str:
    metadata = manifest["metadata"]
    place = f" -n {metadata['namespace']}" if "namespace" in metadata else ""
    return f"{manifest['kind'].lower()} {metadata['name']}{place}"
