"""Produce the Secret and the CA bundles of `--webhook-certs auto`. Their keys protect nothing."""

import contextlib
import datetime

from tests.compat import objects
from tests.support.certificate_site import Site


@contextlib.contextmanager
def installed():
    """Yield a cluster that has the webhook configurations and the CRD, without CA bundles."""
    site = Site()
    try:
        site.install()
        yield site
    finally:
        site.stop()
        site.loop.close()


def snapshot(site):
    return {"now": site.now.isoformat(), "secret": site.secret(), "targets": [site.get(one) for one in site.targets]}


def restore(site, stored):
    """Write the objects of a snapshot, and set the date to the time when it was taken."""
    site.now = datetime.datetime.fromisoformat(stored["now"])
    for target, body in zip(site.targets, stored["targets"], strict=True):
        site.replace(target, body | {"metadata": {"name": target.name}})
    objects.restore(site.cluster, {"secrets": [stored["secret"]]})


def record_certificates():
    """Return snapshots after the first start, and while a new CA is trusted but has not yet issued a certificate."""
    with installed() as site:
        site.start()
        site.wait(3)
        first = snapshot(site)
        while not site.chain().previous:
            site.advance(19)
        return {"first": first, "rotating": snapshot(site)}
