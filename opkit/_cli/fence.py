"""`opkit fence`: the policy by which the API server refuses replicas without their Lease, for `kubectl apply`."""

from __future__ import annotations

import re

import click
import yaml

from opkit._leaderelection.fence_policy import Fence

# What servers take as names of Leases, namespaces and service accounts. The policy's own name has two of them in it.
_NAME = re.compile(r"(?=.{1,120}\Z)[a-z0-9]([-.a-z0-9]*[a-z0-9])?")

_LIMITS = """\
# A fence for {lease}: the API server refuses what the service account
# {account} writes from a pod {without}.
# Leases and Events are excepted. Needs Kubernetes 1.30 or newer.
#
# - Never delete these two objects: change them. Once the last policy that reads Leases has gone, API servers up to 1.37
#   don't follow Leases any more. A later policy goes by what they said then, and refuses the wrong pods until each API
#   server has been restarted. To turn the fence off, and on again with "Deny":
#     kubectl patch validatingadmissionpolicybinding {name} \\
#       --type merge -p '{{"spec": {{"validationActions": ["Audit"]}}}}'
# - The service account has to be the operator's own: other pods that use it are refused.
# - The token has to be bound to its pod, as those are that Kubernetes mounts into pods. Others are refused.
# - While {missing}, all writes pass.
# - A write takes about 0.25 ms longer.
"""


@click.command()
@click.option("--lease", metavar="NAME", required=True, help="The Lease that the replicas compete for, or share.")
@click.option("--lease-namespace", metavar="NS", help="Its namespace.  [default: that of the service account]")
@click.option("--service-account", "account", metavar="NS/NAME", required=True, help="The operator's service account.")
@click.option(
    "--mode",
    type=click.Choice(["single", "scoped"]),
    default="single",
    show_default=True,
    help="How the replicas agree on who works.",
)
def fence(lease: str, lease_namespace: str | None, account: str, mode: str) -> None:
    """
    Print a policy by which the API server refuses replicas without their Lease.

    That protects objects even from a replica that was paused between its last check and its write:
    `opkit fence --lease shop --service-account shop/operator | kubectl apply -f -`. Its limits are in the output.
    """
    home, _, name = account.partition("/")
    if not (_NAME.fullmatch(home) and _NAME.fullmatch(name)):
        raise click.UsageError(f"--service-account needs a namespace and a name, as in shop/operator, not {account!r}")
    namespace = home if lease_namespace is None else lease_namespace
    for option, value in (("--lease", lease), ("--lease-namespace", namespace)):
        if not _NAME.fullmatch(value):
            raise click.UsageError(
                f"{option} {value!r} can't be a name: use up to 120 lower-case letters, digits, '-' and '.'"
            )
    found = Fence(lease, namespace, account, is_ring=mode == "scoped")
    click.echo(written(found), nl=False)


def written(fence: Fence) -> str:
    """The policy and its binding as YAML, with their limits in comments."""
    where = f"{fence.namespace}/{fence.lease}"
    limits = _LIMITS.format(
        lease=f"the ring {where}" if fence.is_ring else f"the Lease {where}",
        account=fence.account,
        without="whose Lease in the ring is empty" if fence.is_ring else "that does not hold the Lease",
        missing="a pod has no Lease in the ring" if fence.is_ring else "there is no such Lease",
        name=fence.name,
    )
    return limits + yaml.safe_dump_all(fence.bodies(), sort_keys=False, width=1000)
