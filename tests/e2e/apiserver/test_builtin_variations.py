"""
Compare the embedded server with a real one on variations of valid manifests: names, values and pairs of values.

Both must accept a variation, or reject it and name the same fields. One of them may name further fields, because they
stop at different points after a first error.
"""

import json

import pytest

from tests.integration.behaviour.builtin_bodies import ALL, changed, minimal, path_of
from tests.support.client import unique

from .variations import CREATED, NAMES, POD, PREFIXES, UPDATED

pytestmark = [pytest.mark.full, pytest.mark.kube_version("==1.37")]

# The mistakes that only the real server rejects, by group. docs/reference/simulated-server.md summarizes them.
GAPS = {
    "Pod fields": [{f"{POD}securityContext/windowsOptions/runAsUserName": "a:b"}],
    "Pod annotations": [{"spec/template/metadata/annotations": {"seccomp.security.alpha.kubernetes.io/pod": "a"}}],
    "volumes": [
        {f"{POD}volumes/0/projected/sources": [{"clusterTrustBundle": {"path": "a"}}]},
        {f"{POD}volumes/0/iscsi": {"targetPortal": "a", "iqn": "a", "lun": 0}},
    ],
    "Service addresses": [{"spec/clusterIP": "192.0.2.1"}, {"spec/ipFamilies": ["IPv6"]}],
    "autoscaler fields": [{"spec/behavior/scaleUp/policies": []}],
}


def verdict(response):
    """Return the status of a response and the fields that it names."""
    causes = response.body["details"].get("causes", ()) if response.status == 422 else ()
    return response.status, sorted({cause.get("field", "") for cause in causes})


def agree(ours, theirs):
    """Return whether two responses have the same status, and one names all the fields of the other."""
    our_status, our_fields = verdict(ours)
    their_status, their_fields = verdict(theirs)
    fewer, more = sorted((set(our_fields), set(their_fields)), key=len)
    return our_status == their_status and fewer <= more and bool(fewer) == bool(more)


def compare(changes, send, gaps=()):
    """Send each change to both servers, and check that they disagree only by the expected gaps."""
    accepted = []
    different = []
    for change in changes:
        ours, theirs = send(change)
        if ours.status < 300 and theirs.status == 422 and change in gaps:
            accepted.append(change)
        elif not agree(ours, theirs):
            different.append(f"{json.dumps(change)}: {verdict(ours)} instead of {verdict(theirs)}")
    assert not different, "\n".join(different)
    assert accepted == list(gaps)


@pytest.mark.parametrize("kind", sorted({body["kind"] for body in ALL}))
def test_names_are_validated_alike(embedded, newest, kind):
    body = minimal(kind)
    path = path_of(body)
    changes = [{"metadata": {"name": name}} for name in NAMES]
    changes += [{"metadata": {"generateName": prefix}} for prefix in PREFIXES]
    compare(changes, lambda change: [api.post(path, changed(body, change), dryRun="All") for api in (embedded, newest)])


@pytest.mark.parametrize("name", CREATED)
def test_new_objects_are_validated_alike(embedded, newest, name):
    group = CREATED[name]
    body = changed(minimal(group.kind), group.base)
    path = path_of(body)

    def send(change):
        return [api.post(path, changed(body, change), dryRun="All") for api in (embedded, newest)]

    assert [response.status for response in send({})] == [201, 201]
    compare([*group.singles(), *group.pairs()], send, GAPS.get(name, ()))


@pytest.mark.parametrize("name", UPDATED)
def test_updates_are_validated_alike(embedded, newest, name):
    group = UPDATED[name]
    body = changed(minimal(group.kind), {"metadata/name": unique("varied"), **group.base})
    path = f"{path_of(body)}/{body['metadata']['name']}"
    stored = {api: api.post(path_of(body), body).ok(201) for api in (embedded, newest)}

    def send(change):
        return [api.put(path, changed(before, change), dryRun="All") for api, before in stored.items()]

    try:
        compare([*group.singles(), *group.pairs()], send)
    finally:
        for api in stored:
            api.delete(path, gracePeriodSeconds=0, propagationPolicy="Background")
