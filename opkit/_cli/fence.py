"""Implement `opkit fence`, which prints an admission policy that rejects writes from non-leaders."""

import click
import yaml

from opkit._core.api.names import DOMAIN, bounded
from opkit._leaderelection.fence_policy import Fence

# Valid names of Leases, namespaces and ServiceAccounts. Limited to 120 characters: the policy's name contains two.
_NAME = bounded(DOMAIN, 120)

_LIMITS = """\
# Fencing policy for {lease}: the API server rejects writes by the service account
# {account} from {rejected}.
# Leases and Events are exempt. Requires Kubernetes 1.30 or newer.
#
# - Never delete this policy or its binding; edit them instead. After the last policy that reads Leases is deleted, API
#   servers up to 1.37 stop watching Leases. A later policy then sees stale Leases and rejects the wrong pods until
#   every API server is restarted. To disable the policy (use "Deny" to enable it again):
#     kubectl patch validatingadmissionpolicybinding {name} \\
#       --type merge -p '{{"spec": {{"validationActions": ["Audit"]}}}}'
# - Only the operator may use the service account: writes from other pods that use it are rejected.
# - The token must be bound to its pod, as the tokens that Kubernetes mounts are. Other tokens are rejected.
# - {missing}
# - Each write takes about 0.25 ms longer.
"""


@click.command()
@click.option("--lease", metavar="NAME", required=True, help="The name of the operator's Lease.")
@click.option("--lease-namespace", metavar="NS", help="The Lease's namespace.  [default: that of the service account]")
@click.option("--service-account", "account", metavar="NS/NAME", required=True, help="The operator's service account.")
@click.option(
    "--leader-election",
    "mode",
    type=click.Choice(["single", "sharded"]),
    default="single",
    show_default=True,
    help="The operator's leader election mode.",
)
def fence(lease: str, lease_namespace: str | None, account: str, mode: str) -> None:
    """
    Print a ValidatingAdmissionPolicy that rejects writes from non-leaders.

    The policy also stops a replica that was paused between its last leadership check and a write. Comments in the
    output list its limitations.

    Example: opkit fence --lease shop --service-account shop/operator
    """
    home, _, name = account.partition("/")
    if not (_NAME.fullmatch(home) and _NAME.fullmatch(name)):
        raise click.UsageError(f"--service-account needs a namespace and a name, as in shop/operator, not {account!r}")
    namespace = home if lease_namespace is None else lease_namespace
    for option, value in (("--lease", lease), ("--lease-namespace", namespace)):
        if not _NAME.fullmatch(value):
            raise click.UsageError(
                f"{option} {value!r} is not a valid name: use up to 120 lower-case letters, digits, '-' and '.'"
            )
    found = Fence(lease, namespace, account, is_sharded=mode == "sharded")
    click.echo(policy_yaml(found), nl=False)


def policy_yaml(fence: Fence) -> str:
    """Return the ValidatingAdmissionPolicy and its binding as YAML, after a comment that lists their limitations."""
    where = f"{fence.namespace}/{fence.lease}"
    limits = _LIMITS.format(
        lease=f"the sharded replicas of {where}" if fence.is_sharded else f"the Lease {where}",
        account=fence.account,
        rejected="a pod whose own Lease has no holder" if fence.is_sharded else "a pod that does not hold the Lease",
        missing="While a pod has no Lease of its own, all of its writes are allowed."
        if fence.is_sharded
        else "While the Lease does not exist, all writes are allowed.",
        name=fence.name,
    )
    return limits + yaml.safe_dump_all(fence.bodies(), sort_keys=False, width=1000)
