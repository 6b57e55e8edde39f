"""Implement the operator of `kopf_handlers.py` with opkit: one reconcile handler and one finalizer."""

from collections.abc import Callable
from typing import Any

import opkit
from opkit import Body

WEBSITES = "websites.v1.example.com"


@opkit.startup()
def configure(settings: opkit.Settings, memo: opkit.Memo) -> None:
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
    status: dict[str, Any],
    memo: opkit.Memo,
    secondary: Callable[[str], list[Body]],
    cluster: opkit.BlockingCluster,
    patch: opkit.Patch,
) -> None:
    pages = sorted(one.name for one in secondary("configmaps") if "website" in one.labels)
    text = "\n".join([f"# {spec['title']}", *(f"- {page}" for page in pages), memo.footer])
    index = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": f"{website.name}-index"},
        "data": {"text": text},
    }
    cluster.apply(index, owner=website, force=True)

    hosts = {status["host"]: None} if status.get("host") else {}
    cluster.patch("configmaps", "hosts", None, {"data": {**hosts, spec["host"]: website.name}})
    patch.status.update(host=spec["host"], pages=len(pages))


@opkit.finalizer(WEBSITES)
def leave(spec: dict[str, Any], status: dict[str, Any], cluster: opkit.BlockingCluster) -> None:
    cluster.patch(
        "configmaps", "hosts", None, {"data": {host: None for host in (spec["host"], status.get("host")) if host}}
    )
