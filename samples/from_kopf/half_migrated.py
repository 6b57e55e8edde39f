"""Implement the operator halfway through its migration: opkit registers the hosts, and kopf writes the index."""

import asyncio
import contextlib
import logging

import kopf
import kubernetes

import opkit

WEBSITES = ("example.com", "v1", "websites")
PAGES = "example.com/pages"

try:
    kubernetes.config.load_incluster_config()
except kubernetes.config.ConfigException:
    kubernetes.config.load_kube_config()
core = kubernetes.client.CoreV1Api()
custom = kubernetes.client.CustomObjectsApi()


@opkit.startup()
def set_name(settings):
    settings.name = "website.example.com"  # never change it after you deploy


# These replace kopf's field and delete handlers.


@opkit.reconcile("websites.v1.example.com")
def reconcile(name, spec, cluster, patch):
    set_host(name, spec["host"], cluster)
    patch.status["host"] = spec["host"]


@opkit.finalizer("websites.v1.example.com", name="example.com/leave")
def leave(name, cluster):
    with contextlib.suppress(opkit.NotFound):  # deleting the namespace also deletes `hosts`
        set_host(name, None, cluster)


def set_host(name, host, cluster):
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


# The rest is unchanged from `kopf_handlers.py`.


@kopf.on.startup()
def configure(settings, memo, **_):
    settings.execution.max_workers = 10
    settings.background.cancellation_polling = 1  # or a busy daemon or timer delays a deletion by a minute
    memo.footer = "Have a nice day!"


@kopf.on.probe(id="footer")
def show_footer(memo, **_):
    return memo.footer


@kopf.index("v1", "configmaps", labels={"website": kopf.PRESENT})
def pages(namespace, name, labels, **_):
    return {(namespace, labels["website"]): name}


def index_text(name, namespace, spec, memo, pages, **_):
    names = sorted(pages.get((namespace, name), []))
    return "\n".join([f"# {spec['title']}", *(f"- {page}" for page in names), memo.footer])


@kopf.on.resume(*WEBSITES)
@kopf.on.create(*WEBSITES)
@kopf.on.update(*WEBSITES)
def write_index(name, namespace, spec, memo, pages, **_):
    text = index_text(name, namespace, spec, memo, pages)
    index = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{name}-index"}, "data": {"text": text}}
    kopf.adopt(index)
    try:
        core.create_namespaced_config_map(namespace, index)
    except kubernetes.client.ApiException as error:
        if error.status != 409:
            raise
        stored = core.read_namespaced_config_map(f"{name}-index", namespace).metadata
        if ("Website", name) not in [(owner.kind, owner.name) for owner in stored.owner_references or ()]:
            raise kopf.TemporaryError(f"the ConfigMap {stored.name} is not this Website's", delay=60) from None
        index["metadata"]["uid"] = stored.uid  # the patch fails if the ConfigMap has been replaced
        core.patch_namespaced_config_map(stored.name, namespace, index)


def annotate(pages, namespace, name):
    """Annotate a Website with its pages to trigger its update handler, because a kopf index triggers nothing."""
    patch = {"metadata": {"annotations": {PAGES: page_names(pages, namespace, name)}}}
    try:
        custom.patch_namespaced_custom_object(*WEBSITES[:2], namespace, WEBSITES[2], name, patch)
    except kubernetes.client.ApiException as error:
        if error.status != 404:
            raise


def page_names(pages, namespace, name):
    return ",".join(sorted(pages.get((namespace, name), []))) or None


@kopf.on.event("v1", "configmaps", labels={"website": kopf.PRESENT})
def page_changed(namespace, labels, pages, **_):
    annotate(pages, namespace, labels["website"])


def annotate_all(pages, namespace):
    for website in custom.list_namespaced_custom_object(*WEBSITES[:2], namespace, WEBSITES[2])["items"]:
        meta = website["metadata"]
        if meta.get("annotations", {}).get(PAGES) != page_names(pages, namespace, meta["name"]):
            annotate(pages, namespace, meta["name"])


async def resync(pages, namespace):
    """Make up for failures of `page_changed`, because kopf does not retry an event handler."""
    while True:
        await asyncio.sleep(60)
        try:
            await asyncio.to_thread(annotate_all, pages, namespace)
        except Exception as error:
            logging.warning("Cannot resync the Websites in %s: %s", namespace, error)


resyncs = {}


@kopf.on.event(*WEBSITES)
async def start_resync(namespace, pages, **_):
    if namespace not in resyncs:
        resyncs[namespace] = asyncio.create_task(resync(pages, namespace))


@kopf.on.cleanup()
async def stop_resyncs(**_):
    for task in resyncs.values():
        task.cancel()


@kopf.timer(*WEBSITES, interval=60)
def count_pages(name, namespace, pages, patch, **_):
    patch.status["pages"] = len(pages.get((namespace, name), []))


def is_index_current(name, namespace, **kwargs):
    try:
        index = core.read_namespaced_config_map(f"{name}-index", namespace)
    except kubernetes.client.ApiException as error:
        return error.status != 404
    return (index.data or {}).get("text") == index_text(name, namespace, **kwargs)


@kopf.daemon(*WEBSITES)
async def guard_index(stopped, body, **kwargs):
    """Repair the index. kopf does not call `write_index` again while another handler of the Website waits to retry."""
    while not await stopped.wait(60):
        if not await asyncio.to_thread(is_index_current, **kwargs) and not stopped:
            await asyncio.to_thread(write_index, **kwargs)
