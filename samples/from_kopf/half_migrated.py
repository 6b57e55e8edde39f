"""Implement the operator halfway through its migration: opkit registers the hosts, and kopf writes the index."""

import asyncio

import kopf
import kubernetes

import opkit

WEBSITES = ("example.com", "v1", "websites")


# These two replace kopf's field and delete handlers.


@opkit.reconcile(*WEBSITES)
def reconcile(name, spec, status, cluster, patch):
    hosts = {status["host"]: None} if status.get("host") else {}
    cluster.patch("configmaps", "hosts", None, {"data": {**hosts, spec["host"]: name}})
    patch.status["host"] = spec["host"]


@opkit.finalizer(*WEBSITES)
def leave(spec, status, cluster):
    hosts = {host: None for host in (spec["host"], status.get("host")) if host}
    cluster.patch("configmaps", "hosts", None, {"data": hosts})


# The rest is unchanged from `kopf_handlers.py`.


@kopf.on.startup()
def configure(settings, memo, **_):
    settings.execution.max_workers = 10
    memo.footer = "Have a nice day!"


@kopf.on.probe(id="footer")
def show_footer(memo, **_):
    return memo.footer


@kopf.index("v1", "configmaps", labels={"website": kopf.PRESENT})
def pages(namespace, name, labels, **_):
    return {(namespace, labels["website"]): name}


@kopf.on.resume(*WEBSITES)
@kopf.on.create(*WEBSITES)
@kopf.on.update(*WEBSITES)
def write_index(name, namespace, spec, memo, pages, **_):
    names = sorted(pages.get((namespace, name), []))
    text = "\n".join([f"# {spec['title']}", *(f"- {page}" for page in names), memo.footer])
    index = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{name}-index"}, "data": {"text": text}}
    kopf.adopt(index)
    api = kubernetes.client.CoreV1Api()
    try:
        api.create_namespaced_config_map(namespace, index)
    except kubernetes.client.ApiException as error:
        if error.status != 409:
            raise
        api.patch_namespaced_config_map(f"{name}-index", namespace, index)


def page_annotation(pages, namespace, name):
    return {"example.com/pages": ",".join(sorted(pages.get((namespace, name), []))) or None}


@kopf.on.event("v1", "configmaps", labels={"website": kopf.PRESENT})
def page_changed(namespace, labels, pages, **_):
    """Annotate the Website to trigger its update handler, because a kopf index triggers nothing."""
    patch = {"metadata": {"annotations": page_annotation(pages, namespace, labels["website"])}}
    api = kubernetes.client.CustomObjectsApi()
    try:
        api.patch_namespaced_custom_object(*WEBSITES[:2], namespace, WEBSITES[2], labels["website"], patch)
    except kubernetes.client.ApiException as error:
        if error.status != 404:
            raise


@kopf.timer(*WEBSITES, interval=60)
def count_pages(name, namespace, pages, patch, **_):
    patch.status["pages"] = len(pages.get((namespace, name), []))
    # `page_changed` may have failed, and kopf does not retry an event handler.
    patch.metadata.annotations.update(page_annotation(pages, namespace, name))


def has_index(name, namespace):
    try:
        kubernetes.client.CoreV1Api().read_namespaced_config_map(f"{name}-index", namespace)
    except kubernetes.client.ApiException as error:
        return error.status != 404
    return True


@kopf.daemon(*WEBSITES)
async def guard_index(stopped, name, namespace, body, **kwargs):
    """Recreate the index if it is deleted."""
    while not await stopped.wait(60):
        if not await asyncio.to_thread(has_index, name, namespace) and not stopped:
            await asyncio.to_thread(write_index, name=name, namespace=namespace, **kwargs)
