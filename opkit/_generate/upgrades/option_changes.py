"""Compare an installation with the previously generated one, and describe the changes that need the user's care."""

import contextlib
import dataclasses
from collections.abc import Iterator
from pathlib import Path

from opkit._core.config.settings import LeaderElectionMode
from opkit._files import reader
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.record import Option
from opkit._generate.deployment_options.table import OPTIONS, USER_ROLES, WATCH_NAMESPACE
from opkit._generate.manifests import user_roles
from opkit._generate.manifests.manifests import OPERATOR
from opkit._generate.manifests.webhook_changes import MALFORMED

# The spellings of options in a Deployment that has `--page` for `--ui`. `LeaderElectionMode` reads its mode `scoped`.
_PAGE_FORMAT = {WATCH_NAMESPACE: "--namespace"}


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
    return user_roles.are_generated(installation) if option is USER_ROLES else bool(installation.value(option))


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
