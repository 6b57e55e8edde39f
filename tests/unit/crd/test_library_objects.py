"""Test which resource a model class of a client library names, and how objects are read into it."""

import copy
import inspect
import re
import sys
import types
from pathlib import Path

import pydantic
import pytest

import opkit
from opkit._crd.library_objects import model_resource
from opkit._crd.objects import as_json, read_object
from opkit._registry.loader.errors import problem_of


@pytest.fixture
def k8s():
    return pytest.importorskip("kubernetes", minversion="37").client


@pytest.fixture
def old_secret(monkeypatch):
    """Return a class like the V1Secret of a `kubernetes` client without pydantic."""
    monkeypatch.setitem(sys.modules, "kubernetes", types.SimpleNamespace(__version__="36.0.3"))
    return type("V1Secret", (), {"__module__": "kubernetes.client.models.v1_secret"})


CREATION = re.compile(r"def create_\w+\(.*?\) -> (\w+):.*?resource_path='([^']+)'", re.DOTALL)
NEEDS_37 = r"V1Secret needs kubernetes 37 or newer, but 36.0.3 is installed: pip install"


def test_an_old_client_cannot_name_a_resource(old_secret):
    registry = opkit.Registry()
    opkit.reconcile("widgets.v1.example.com", owns=[old_secret], registry=registry)(lambda: None)

    @opkit.reconcile("secrets", registry=registry)
    def reconcile(secret: old_secret): ...

    with pytest.raises(opkit.RegistrationError) as raised:
        registry.compile()
    assert len(re.findall(NEEDS_37, str(raised.value))) == 2


def test_an_old_client_in_a_spec_is_explained(old_secret):
    with pytest.raises(pydantic.PydanticUserError) as raised:
        pydantic.create_model("Spec", secret=(old_secret, None))
    assert re.search(NEEDS_37, problem_of(raised.value, "handlers.py").message)


def test_a_model_of_kubernetes_asyncio_cannot_name_a_resource():
    with pytest.raises(TypeError, match=r"import it from kubernetes\.client"):
        model_resource(type("V1Pod", (), {"__module__": "kubernetes_asyncio.client.models.v1_pod"}))


@pytest.mark.full
def test_each_kind_of_the_client_names_the_resource_that_the_client_calls(k8s):
    checked = []
    for api in (getattr(k8s, name) for name in k8s.__all__ if name.endswith("Api") and name != "CustomObjectsApi"):
        for model, path in CREATION.findall(Path(inspect.getfile(api)).read_text()):
            if "{name}" not in path:
                assert model_resource(getattr(k8s, model)).path() == path.replace("/namespaces/{namespace}", "")
                checked.append(model)
    assert len(checked) > 70


def test_an_object_may_lack_fields_that_the_client_requires(k8s):
    event = {"apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": {"name": "a"}, "eventTime": None}
    assert read_object(k8s.EventsV1Event, event).event_time is None
    assert read_object(k8s.V1StatefulSet, {"status": {}}).status.replicas is None


def test_a_model_shares_nothing_with_the_cached_object(k8s):
    raw = {"data": {"spec": {"items": [1]}}, "future": {"items": [1]}, "metadata": {"finalizers": ["a/b"]}}
    before = copy.deepcopy(raw)
    revision = read_object(k8s.V1ControllerRevision, raw)
    revision.data["spec"]["items"].append(2)
    revision.metadata.finalizers.append("a/c")
    as_json(revision)["future"]["items"].append(2)
    assert raw == before
    assert as_json(revision)["future"] == {"items": [1]}


@pytest.mark.full
def test_a_subclass_and_the_async_client_are_read_too(k8s):
    class Pod(k8s.V1Pod):
        future: int = 0

    raw = {"apiVersion": "v1", "kind": "Pod", "future": 1, "metadata": {"name": "a", "later": 2}}
    assert read_object(Pod, raw).future == 1
    assert as_json(read_object(Pod, raw)) == raw
    assert as_json(read_object(pytest.importorskip("kubernetes.aio.client").V1Pod, raw)) == raw


def test_an_object_of_another_version_is_not_read(k8s):
    with pytest.raises(opkit.InvalidObject, match="describes autoscaling/v1, not autoscaling/v2"):
        read_object(k8s.V1HorizontalPodAutoscaler, {"apiVersion": "autoscaling/v2"})
