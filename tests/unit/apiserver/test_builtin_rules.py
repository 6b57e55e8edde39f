"""Test the names, ranges, time zones and related fields of built-in kinds, as the e2e tier does on a real server."""

import random
import zoneinfo

import pytest

from opkit._apiserver.builtins import formats
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.writes.options import Options
from opkit.errors import ApiError
from tests.integration.behaviour.builtin_bodies import LABELS, SELECTOR, changed, minimal

from .conftest import Clock

POD = "spec/template/spec"
CONTAINER = f"{POD}/containers/0"
IN_POD = "spec.template.spec"
IN_CONTAINER = f"{IN_POD}.containers[0]"
INDEXED = {"spec/completionMode": "Indexed", "spec/completions": 2}
SPREAD = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}
BLOCK = "spec/egress/0/to/0/ipBlock"
needs_time_zones = pytest.mark.skipif(
    "US/Eastern" not in zoneinfo.available_timezones(), reason="needs a time zone database"
)


def case(name, kind, field, mistake, correction, marks=()):
    return pytest.param(kind, field, mistake, correction, id=name, marks=marks)


def value_case(name, kind, field, path, wrong, right, marks=()):
    return case(name, kind, field, {path: wrong}, {path: right}, marks)


MISTAKES = [
    value_case("dotted StatefulSet name", "StatefulSet", "metadata.name", "metadata/name", "a.b", "a-b"),
    value_case("long CronJob name", "CronJob", "metadata.name", "metadata/name", "a" * 53, "a" * 52),
    value_case(
        "dotted claim template name",
        "StatefulSet",
        f"{IN_POD}.volumes[0].name",
        "spec/volumeClaimTemplates/0/metadata/name",
        "a.b",
        "a-b",
    ),
    case(
        "dotted name of an indexed Job",
        "Job",
        "metadata.name",
        {"metadata/name": "a.b", **INDEXED},
        {"spec/completionMode": "NonIndexed"},
    ),
    case(
        "Job with its own selector",
        "Job",
        "spec.selector",
        {"spec/selector": SELECTOR, "spec/template/metadata/labels": LABELS},
        {"spec/manualSelector": True},
    ),
    value_case(
        "labels of another Job",
        "Job",
        "spec.template.metadata.labels[job-name]",
        "spec/template/metadata/labels/job-name",
        "y",
        "x",
    ),
    value_case(
        "unknown time zone",
        "CronJob",
        "spec.timeZone",
        "spec/timeZone",
        "Europe/Munich",
        "Europe/Berlin",
        needs_time_zones,
    ),
    value_case("interval in days", "CronJob", "spec.schedule", "spec/schedule", "@every 1d", "@every 24h"),
    value_case(
        "address as a host", "Ingress", "spec.rules[0].host", "spec/rules/0/host", "192.0.2.1", "192.0.2.1.example.com"
    ),
    case(
        "two Ingress classes",
        "Ingress",
        "annotations.kubernetes.io/ingress.class",
        {"spec/ingressClassName": "a", "metadata/annotations": {"kubernetes.io/ingress.class": "b"}},
        {"spec/ingressClassName": "b"},
    ),
    value_case(
        "default above the maximum",
        "LimitRange",
        "spec.limits[0].default[cpu]",
        "spec/limits/0/default/cpu",
        "2",
        "1000m",
    ),
    value_case(
        "exception outside the block",
        "NetworkPolicy",
        "spec.egress[0].to[0].ipBlock.except[0]",
        f"{BLOCK}/except/0",
        "198.51.100.0/25",
        "1.2.3.128/25",
    ),
    value_case("budget above 100%", "PodDisruptionBudget", "spec.minAvailable", "spec/minAvailable", "150%", "100%"),
    value_case(
        "rollout above 100%",
        "Deployment",
        "spec.strategy.rollingUpdate.maxUnavailable",
        "spec/strategy/rollingUpdate/maxUnavailable",
        "101%",
        101,
    ),
    value_case(
        "loopback as an external IP", "Service", "spec.externalIPs[0]", "spec/externalIPs", ["127.0.0.1"], ["192.0.2.1"]
    ),
    case(
        "host port on the host network",
        "DaemonSet",
        f"{IN_CONTAINER}.ports[0].hostPort",
        {f"{POD}/hostNetwork": True, f"{CONTAINER}/ports": [{"containerPort": 80, "hostPort": 8080}]},
        {f"{CONTAINER}/ports/0/hostPort": 80},
    ),
    case(
        "sleep beyond the grace period",
        "Deployment",
        f"{IN_CONTAINER}.lifecycle.preStop.sleep",
        {f"{CONTAINER}/lifecycle/preStop/sleep/seconds": 60},
        {f"{POD}/terminationGracePeriodSeconds": 60},
    ),
    case(
        "two process namespaces",
        "Deployment",
        f"{IN_POD}.shareProcessNamespace",
        {f"{POD}/hostPID": True, f"{POD}/shareProcessNamespace": True},
        {f"{POD}/hostPID": False},
    ),
    case(
        "huge pages alone",
        "Deployment",
        f"{IN_CONTAINER}.resources",
        {f"{CONTAINER}/resources/limits/hugepages-2Mi": "4Mi"},
        {f"{CONTAINER}/resources/limits/cpu": "1"},
    ),
    case(
        "repeated spread constraint",
        "Deployment",
        f"{IN_POD}.topologySpreadConstraints[0].{{topologyKey, whenUnsatisfiable}}",
        {f"{POD}/topologySpreadConstraints": [SPREAD, {**SPREAD}]},
        {f"{POD}/topologySpreadConstraints/1/topologyKey": "host"},
    ),
    case(
        "snapshot without its group",
        "PersistentVolumeClaim",
        "spec.dataSourceRef",
        {"spec/dataSourceRef": {"kind": "VolumeSnapshot", "name": "a"}},
        {"spec/dataSourceRef/apiGroup": "snapshot.storage.k8s.io"},
    ),
    case(
        "scope without the resource",
        "ResourceQuota",
        "spec.scopes",
        {"spec/scopes": ["BestEffort"], "spec/hard/cpu": "1"},
        {"spec/scopes": ["NotBestEffort"]},
    ),
]


@pytest.fixture
def store():
    return ClusterStore(Clock(), random.Random(0))


def create(store, kind, changes):
    """Create a valid object of a kind with these changes, and return its endpoint and stored body."""
    body = changed(minimal(kind), changes)
    endpoint = store.endpoint_of(body)
    return endpoint, store.create(endpoint, body, "default").body()


def rejected_fields(write):
    with pytest.raises(ApiError) as caught:
        write()
    assert caught.value.status == 422
    return [cause["field"] for cause in caught.value.details["causes"]]


@pytest.mark.parametrize(("kind", "field", "mistake", "correction"), MISTAKES)
def test_a_mistake_is_rejected_and_its_correction_accepted(store, kind, field, mistake, correction):
    assert field in rejected_fields(lambda: create(store, kind, mistake))
    endpoint, _ = create(store, kind, mistake | correction)
    assert len(store.records(endpoint)) == 1


@pytest.mark.parametrize(
    ("kind", "changes"),
    [
        ("PodDisruptionBudget", {"metadata/name": "A_b"}),
        ("Service", {"spec/type": "LoadBalancer", "spec/loadBalancerSourceRanges": [" 192.0.2.0/24"]}),
        ("DaemonSet", {"spec/updateStrategy": {"type": "OnDelete", "rollingUpdate": {"maxSurge": 1}}}),
        ("Deployment", {"spec/strategy/rollingUpdate/maxSurge": "200%"}),
        ("Ingress", {"spec/defaultBackend": {"resource": {"kind": "Bucket", "name": "a"}}}),
    ],
)
def test_an_unusual_but_valid_object_is_accepted(store, kind, changes):
    endpoint, _ = create(store, kind, changes)
    assert len(store.records(endpoint)) == 1


def test_an_update_is_validated_except_by_the_rules_for_new_objects(store):
    endpoint, _ = create(store, "Ingress", {"metadata/annotations": {"kubernetes.io/ingress.class": "a"}})
    patched = store.patch(endpoint, "x", "default", {"spec": {"ingressClassName": "b"}})
    assert patched.body()["spec"]["ingressClassName"] == "b"
    patch = {"spec": {"rules": [{"host": "192.0.2.1"}]}}
    assert rejected_fields(lambda: store.patch(endpoint, "x", "default", patch)) == ["spec.rules[0].host"]


def test_a_stored_object_that_breaks_a_rule_can_be_updated_and_finalized(store):
    endpoint, valid = create(store, "StatefulSet", {"metadata/finalizers": ["example.com/keep"]})
    store.discard(endpoint, "x", "default")
    invalid = changed(valid, {"metadata/name": "a.b", "spec/updateStrategy/rollingUpdate/maxUnavailable": "150%"})
    store.restore(endpoint.kind.key, invalid, store.version + 1)
    store.resume(store.version + 1)

    def patch(change, subresource=""):
        return store.patch(endpoint, "a.b", "default", change, options=Options(subresource=subresource)).body()

    assert patch({"spec": {"replicas": 3}})["spec"]["replicas"] == 3
    assert patch({"status": {"replicas": 3}}, "status")["status"]["replicas"] == 3
    assert rejected_fields(lambda: patch({"spec": {"replicas": -1}})) == ["spec.replicas"]
    store.delete(endpoint, "a.b", "default")
    patch({"metadata": {"finalizers": None}})
    assert store.records(endpoint) == []


@pytest.fixture
def time_zone_folder(tmp_path, monkeypatch):
    """Replace the machine's time zone database with an empty folder."""
    monkeypatch.setattr(zoneinfo, "TZPATH", (str(tmp_path),))
    monkeypatch.setattr(zoneinfo, "available_timezones", set)
    formats.known_zones.cache_clear()
    yield tmp_path
    formats.known_zones.cache_clear()


def test_without_a_database_only_the_syntax_of_a_time_zone_is_checked(store, time_zone_folder):
    assert rejected_fields(lambda: create(store, "CronJob", {"spec/timeZone": "+01:00"})) == ["spec.timeZone"]
    _, stored = create(store, "CronJob", {"spec/timeZone": "Europe/Berlin"})
    assert stored["spec"]["timeZone"] == "Europe/Berlin"


@pytest.mark.parametrize("zone", ["US/Eastern", "Europe/Kyiv"])
def test_aliases_and_recent_time_zones_need_no_file(store, time_zone_folder, zone):
    (time_zone_folder / "tzdata.zi").write_text("Z America/New_York -5 u E%sT\nL America/New_York US/Eastern\n")
    assert rejected_fields(lambda: create(store, "CronJob", {"spec/timeZone": "US/Boston"})) == ["spec.timeZone"]
    _, stored = create(store, "CronJob", {"spec/timeZone": zone})
    assert stored["spec"]["timeZone"] == zone
