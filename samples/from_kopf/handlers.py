"""Implement the operator of `kopf_handlers.py` with opkit: one reconcile handler and one finalizer."""

import contextlib
from typing import Any

import opkit
from opkit import Body

WEBSITES = "websites.v1.example.com"


@opkit.startup()
def configure(settings: opkit.Settings, memo: opkit.Memo) -> None:
    settings.name = "website.example.com"  # never change it after you deploy
    settings.parallel.limit = 10
    memo.footer = "Have a nice day!"


@opkit.probe(id="footer")
def show_footer(memo: opkit.Memo) -> str:
    footer: str = memo.footer
    return footer


@opkit.secondary("configmaps", of=WEBSITES)
def website_of(labels: dict[str, str]) -> str | None:
    return labels.get("website")


# With `owns`, an index that is changed or deleted is written again.
@opkit.reconcile(WEBSITES, owns=["configmaps"])
def reconcile(
    website: Body,
    spec: dict[str, Any],
    memo: opkit.Memo,
    secondary: opkit.Secondary,
    cluster: opkit.BlockingCluster,
    patch: opkit.Patch,
) -> None:
    pages = sorted(page.name for page in secondary("configmaps") if "website" in page.labels)
    text = "\n".join([f"# {spec['title']}", *(f"- {page}" for page in pages), memo.footer])
    index = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": f"{website.name}-index"},
        "data": {"text": text},
    }
    cluster.apply(index, owner=website, force=True)
    patch.status["pages"] = len(pages)

    set_host(website.name, spec["host"], cluster)
    patch.status["host"] = spec["host"]


@opkit.finalizer(WEBSITES, name="example.com/leave")
def leave(name: str, cluster: opkit.BlockingCluster) -> None:
    with contextlib.suppress(opkit.NotFound):  # deleting the namespace also deletes `hosts`
        set_host(name, None, cluster)


def set_host(name: str, host: str | None, cluster: opkit.BlockingCluster) -> None:
    """Make `host` the Website's only entry in the ConfigMap `hosts`, or remove its entries if `host` is `None`."""
    hosts = cluster.get("configmaps", "hosts")
    owners = hosts.get("data", {})
    if owners.get(host, name) != name:
        raise opkit.TemporaryError(f"the host {host} belongs to the Website {owners[host]}", delay=60)
    released = {former: None for former, owner in owners.items() if owner == name}
    claimed = {host: name} if host else {}
    # If another run has changed the ConfigMap since, the patch fails and opkit retries.
    precondition = {"resourceVersion": hosts.metadata["resourceVersion"]}
    cluster.patch("configmaps", "hosts", None, {"metadata": precondition, "data": released | claimed})
