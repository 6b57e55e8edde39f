"""Test the bucket operator in virtual time, with a fake in place of the storage client."""

import asyncio
import base64
import itertools
import time
from pathlib import Path

import pytest

import opkit

COPY = ("secrets", "photos-bucket", "reports")
CREDENTIALS = ("secrets", "default", "storage")
PROVIDER = ("providerconfigs", "default")


class FakeService:
    """Keep the buckets across kills of the operator, so that a duplicate or a leak shows."""

    def __init__(self):
        self.buckets = {}  # the tag of each ID
        self.revoked = set()  # API keys
        self.busy = set()  # the API keys that are throttled for 5 minutes after their first request
        self.busy_until = {}
        self.loses_response = False
        self.numbers = itertools.count(1)


class FakeStorage:
    """Stand in for `storage.Storage`."""

    def __init__(self, service, api_key):
        self.service, self.api_key = service, api_key

    @property
    def buckets(self):
        if self.api_key in self.service.revoked:
            raise opkit.NotCreated("unknown API key")
        if self.api_key in self.service.busy:
            now = time.time()  # virtual in a handler
            if (delay := self.service.busy_until.setdefault(self.api_key, now + 300) - now) > 0:
                raise opkit.Throttled(delay)
        return self.service.buckets

    async def create(self, tag):
        buckets, bucket_id = self.buckets, f"bkt-{next(self.service.numbers)}"
        buckets[bucket_id] = tag
        if self.service.loses_response:
            await asyncio.sleep(20)
            raise TimeoutError
        return bucket_id

    async def find(self, tag):
        return next((bucket_id for bucket_id, its_tag in self.buckets.items() if its_tag == tag), None)

    async def get(self, bucket_id):
        return {"id": bucket_id} if bucket_id in self.buckets else None

    async def delete(self, bucket_id):
        self.buckets.pop(bucket_id, None)


@pytest.fixture
def service():
    return FakeService()


@pytest.fixture
def op(event_injector, service, mocker, monkeypatch):
    monkeypatch.setenv("STORAGE_URL", "unused")
    op = event_injector(Path(__file__).with_name("handlers.py"))
    mocker.patch("handlers.open_session", return_value=mocker.AsyncMock())
    mocker.patch("handlers.Storage", lambda session, api_key: FakeStorage(service, api_key))
    op.add("namespaces", "storage")
    op.add("namespaces", "reports")
    add_provider(op, "default")
    return op


@pytest.fixture
def bucket(op):
    bucket = add_bucket(op, copyTo=["reports"])
    op.settle()
    return bucket


def add_provider(op, name):
    op.add("secrets", name, namespace="storage", stringData={"apiKey": f"{name}-key"})
    spec = {"credentials": {"namespace": "storage", "name": name}, "copyNamespaces": ["reports"]}
    op.add("providerconfigs", name, spec=spec)


def add_bucket(op, name="photos", **spec):
    return op.add("buckets", name, spec={"provider": "default", **spec})


def reason(op, bucket):
    return op.get(bucket).status["conditions"][0]["reason"]


def published_id(op, secret):
    return base64.b64decode(op.get(secret)["data"]["id"]).decode()


@pytest.mark.opkit_faults
def test_it_is_created_once_and_deleted(op, service, bucket):
    """The marker runs this again for each kill, failed request and delayed watch."""
    assert reason(op, bucket) == "Available"
    assert list(service.buckets) == [op.get(bucket).status["id"]] == [published_id(op, COPY)]
    op.delete(bucket)
    op.settle()
    assert service.buckets == {}
    assert not op.exists(bucket)
    assert [secret.name for secret in op.list("secrets")] == ["default"]


def test_a_lost_response_causes_no_duplicate(op, service):
    service.loses_response = True
    bucket = add_bucket(op)
    op.settle()
    assert list(service.buckets) == [op.get(bucket).status["id"]]


def test_a_bucket_whose_id_was_never_stored_is_deleted(op, service):
    service.loses_response = True
    bucket = add_bucket(op)
    op.drain()
    op.restart(kill=True)
    assert len(service.buckets) == 1 and "id" not in op.get(bucket).status
    op.delete(bucket)
    op.settle()
    assert service.buckets == {}
    assert not op.exists(bucket)


def test_a_missing_bucket_is_reported_and_not_replaced(op, service, bucket):
    service.buckets.clear()
    op.advance(700)
    assert reason(op, bucket) == "BucketMissing"
    assert service.buckets == {}


def test_retain_needs_no_credentials(op, service, bucket):
    op.modify(CREDENTIALS, {"data": None})
    op.modify(bucket, {"spec": {"deletionPolicy": "Retain"}})
    op.delete(bucket)
    op.settle()
    assert len(service.buckets) == 1
    assert not op.exists(bucket) and not op.exists(COPY)


def test_a_bucket_that_was_never_created_needs_no_provider(op, service):
    bucket = add_bucket(op, provider="misspelled")
    op.drain()
    assert reason(op, bucket) == "ReconcileFailed"
    op.delete(bucket)
    op.settle()
    assert service.buckets == {}
    assert not op.exists(bucket)


def test_an_invalid_spec_deletes_nothing(op, service, bucket):
    crd = op.get("customresourcedefinitions", "buckets.example.com")
    (version,) = crd.spec["versions"]
    version["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["deletionPolicy"]["enum"].append("Keep")
    op.modify(("customresourcedefinitions", crd.name), {"spec": {"versions": [version]}})  # as a newer release might
    op.modify(bucket, {"spec": {"deletionPolicy": "Keep"}})
    op.delete(bucket)
    op.advance(60)
    assert len(service.buckets) == 1
    assert op.exists(bucket) and op.exists(COPY)
    op.modify(bucket, {"spec": {"deletionPolicy": "Delete"}})
    op.settle()
    assert service.buckets == {}


def test_the_credentials_stay_until_the_bucket_is_deleted(op, service, bucket):
    op.delete(CREDENTIALS)
    op.delete(PROVIDER)
    op.advance(60)
    assert op.exists(CREDENTIALS) and op.exists(PROVIDER)
    op.delete(bucket)
    op.settle()
    assert service.buckets == {}
    assert not op.exists(CREDENTIALS) and not op.exists(PROVIDER)


def test_new_credentials_are_used_at_once(op, service):
    service.revoked.add("default-key")
    bucket = add_bucket(op)
    op.advance(60)
    assert service.buckets == {}
    op.modify(CREDENTIALS, {"stringData": {"apiKey": "new-key"}})
    op.drain()
    assert list(service.buckets) == [op.get(bucket).status["id"]]


def test_a_rate_limit_delays_only_its_provider(op, service):
    add_provider(op, "busy")
    service.busy.add("busy-key")
    delayed = add_bucket(op, "delayed", provider="busy")
    op.drain()
    other = add_bucket(op)
    op.advance(1)
    assert list(service.buckets) == [op.get(other).status["id"]]
    assert [call.outcome for call in op.calls("reconcile", delayed)] == ["throttled"]
    op.settle()
    assert set(service.buckets) == {op.get(one).status["id"] for one in (other, delayed)}


def test_a_copy_is_repaired_while_the_provider_allows_it(op, service, bucket):
    op.modify(COPY, {"stringData": {"id": "edited"}})
    op.settle()
    assert list(service.buckets) == [published_id(op, COPY)]
    op.modify(PROVIDER, {"spec": {"copyNamespaces": []}})
    op.settle()
    assert reason(op, bucket) == "CopyDenied"
    assert not op.exists(COPY)
    assert list(service.buckets) == [published_id(op, ("secrets", "photos-bucket", "default"))]


@pytest.mark.parametrize("namespace", ["default", "reports"])
def test_a_foreign_secret_is_left_alone(op, service, namespace):
    secret = op.add("secrets", "photos-bucket", namespace=namespace, stringData={"id": "theirs"})
    bucket = add_bucket(op, copyTo=["reports"])
    op.drain()
    assert reason(op, bucket) == "ReconcileFailed"
    op.delete(bucket)
    op.settle()
    assert published_id(op, secret) == "theirs"
    assert service.buckets == {}


def test_schema(op):
    spec = {"provider": "default", "copyTo": ["reports"]}
    example = {"apiVersion": "example.com/v1", "kind": "Bucket", "metadata": {"name": "photos"}, "spec": spec}
    # Of two Buckets with the same name, only the first gets a copy in a given namespace.
    op.check_schema(example, allow=["collision"])
