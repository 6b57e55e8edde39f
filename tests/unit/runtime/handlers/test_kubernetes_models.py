"""Test the model classes of the `kubernetes` client as names of resources, as results and inside a spec."""

import copy
import dataclasses

import pydantic
import pytest

import opkit
from tests.unit.runtime.conftest import WEBAPPS

k8s = pytest.importorskip("kubernetes", minversion="37").client


@pytest.fixture(autouse=True)
def default_registry(registry):
    with registry.as_default():
        yield


def pod_spec(**fields):
    return {"containers": [{"name": "main", "image": "app:1"}], **fields}


def succeed(op):
    op.settle()
    assert [call.error for call in op.calls() if call.error] == []


def problems(registry):
    with pytest.raises(opkit.RegistrationError) as raised:
        registry.compile()
    return str(raised.value)


@pytest.fixture
def newer_server(monkeypatch):
    """Give each Pod that `cluster` reads some fields that no client knows, and return what the operator replaces."""
    from opkit._runtime.children import writes
    from opkit._runtime.children.call import HandlerCall

    get = HandlerCall.get
    written = []

    async def get_with_more(self, *arguments):
        pod = copy.deepcopy(await get(self, *arguments))
        pod["future"] = {"a": [1]}
        pod["spec"]["containers"][0]["future"] = True
        return pod

    async def replace(call, resource, manifest):
        written.append(manifest)
        return manifest

    monkeypatch.setattr(HandlerCall, "get", get_with_more)
    monkeypatch.setattr(writes, "replace", replace)
    return written


def test_reads_return_the_model_that_names_the_resource(webapps):
    seen = {}

    async def reconcile(name, cluster, secondary):
        secret = k8s.V1Secret(metadata=k8s.V1ObjectMeta(name=name), string_data={"key": "value"})
        (seen["sync"],) = await cluster.sync([secret])
        seen["get"] = await cluster.get(k8s.V1Secret, name)
        (seen["list"],) = await cluster.list(k8s.V1Secret, "default")
        (seen["secondary"],) = secondary(k8s.V1Secret)
        seen["named"] = secondary(k8s.V1Secret, name)
        seen["by plural"] = secondary("secrets", name)
        seen["patch"] = await cluster.patch(k8s.V1Secret, name, None, {"metadata": {"labels": {"a": "b"}}})
        assert await cluster.get(k8s.V1Secret, "other", missing_ok=True) is None

    op = webapps(reconcile, owns=[k8s.V1Secret])
    op.add("webapps", "shop")
    succeed(op)
    for call in ("get", "list", "secondary", "named"):
        assert (type(seen[call]), seen[call].data, seen[call].kind) == (k8s.V1Secret, {"key": "dmFsdWU="}, "Secret")
    assert [type(seen[call]) for call in ("sync", "by plural", "patch")] == [opkit.Body] * 3


def test_a_synchronous_handler_reads_models_and_a_subresource_stays_a_dict(webapps):
    seen = []

    def reconcile(cluster):
        seen.append(cluster.get(k8s.V1Deployment, "web").spec.replicas)
        seen.append(cluster.get(k8s.V1Deployment, "web", subresource="scale").spec["replicas"])
        cluster.delete(k8s.V1Deployment, "web")

    op = webapps(reconcile)
    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod_spec()}
    op.add(k8s.V1Deployment, "web", spec={"replicas": 2, "selector": {"matchLabels": {"a": "b"}}, "template": template})
    op.add("webapps", "shop")
    succeed(op)
    assert seen == [2, 2]
    assert not op.exists(k8s.V1Deployment, "web")


def test_handlers_of_a_built_in_kind_receive_its_model(registry, event_injector):
    seen = []

    @opkit.reconcile(k8s.V1Pod)
    def reconcile(pod: k8s.V1Pod, spec: k8s.V1PodSpec, body):
        seen.append((pod.metadata.name, spec.containers[0].image, type(body)))

    @opkit.references(k8s.V1ConfigMap, of=k8s.V1Pod)
    def config(pod: k8s.V1Pod):
        return pod.metadata.name

    @opkit.secondary(k8s.V1Namespace, of="pods")
    def pods_of(namespace: k8s.V1Namespace):
        return [(namespace.metadata.name, "web")]

    @opkit.finalizer("pods", name="example.com/cleanup")
    def cleanup(pod: k8s.V1Pod):
        seen.append(pod.metadata.deletion_timestamp.year)

    op = event_injector(registry)
    pod = op.add(k8s.V1Pod(metadata=k8s.V1ObjectMeta(name="web"), spec=pod_spec()))
    succeed(op)
    seen.clear()
    op.add(k8s.V1ConfigMap, "web")
    succeed(op)
    op.modify((k8s.V1Namespace, "default"), {"metadata": {"labels": {"a": "b"}}})
    succeed(op)
    assert seen == [("web", "app:1", opkit.Body)] * 2
    op.delete(pod)
    succeed(op)
    assert isinstance(seen[-1], int)


def test_the_injector_returns_the_model_that_names_the_resource(webapps):
    op = webapps()
    op.apply([k8s.V1ConfigMap(metadata=k8s.V1ObjectMeta(name="a"), data={"size": "1"})])
    handle = op.add(k8s.V1ConfigMap, "b", metadata=k8s.V1ObjectMeta(labels={"tier": "web"}))
    op.modify((k8s.V1ConfigMap, "a"), k8s.V1ConfigMap(data={"color": "red"}))
    assert op.get(k8s.V1ConfigMap, "a").data == {"size": "1", "color": "red"}
    assert op.get((k8s.V1ConfigMap, "b")).metadata.labels == {"tier": "web"}
    assert [found.metadata.name for found in op.list(k8s.V1ConfigMap)] == ["a", "b"]
    assert type(op.get(handle)) is opkit.Body


@pytest.mark.opkit_faults
@pytest.mark.full
def test_a_test_with_models_can_be_searched_for_faults(registry, event_injector):
    @opkit.reconcile(k8s.V1ConfigMap, owns=k8s.V1Secret)
    async def reconcile(name, config: k8s.V1ConfigMap, cluster):
        await cluster.sync([k8s.V1Secret(metadata=k8s.V1ObjectMeta(name=name), string_data=config.data)])

    op = event_injector(registry)
    op.add(k8s.V1ConfigMap(metadata=k8s.V1ObjectMeta(name="a"), data={"key": "b"}))
    op.settle()
    assert op.get(k8s.V1Secret, "a").data == {"key": "Yg=="}


def test_a_replay_uses_a_model_as_it_was_added(webapps):
    op = webapps()
    config = k8s.V1ConfigMap(metadata=k8s.V1ObjectMeta(name="a"))
    op.add(config)
    config.metadata.name = "b"
    op.add(config)
    op.check_converges()
    assert len(op.list(k8s.V1ConfigMap)) == 2


def test_bytes_are_rejected_because_they_may_be_encoded_or_not(webapps):
    with pytest.raises(TypeError, match=r"V1Secret.data has bytes.*b64encode"):
        webapps().add(k8s.V1Secret(metadata=k8s.V1ObjectMeta(name="a"), data={"key": b"abcd"}))


def test_a_mutating_webhook_edits_a_model(registry, event_injector):
    @opkit.mutate(k8s.V1Pod, name="pods.example.com")
    def add_limits(pod: k8s.V1Pod, old: k8s.V1Pod | None, patch):
        if old is None:
            pod.spec.containers[0].resources = k8s.V1ResourceRequirements(limits={"cpu": "1"})
            patch.spec = pod.spec

    op = event_injector(registry)
    op.drain()
    op.add("pods", "web", spec=pod_spec(hostname="web"))
    spec = op.get(k8s.V1Pod, "web").spec
    assert (spec.containers[0].resources.limits, spec.hostname) == ({"cpu": "1"}, "web")


def test_a_webhooks_edit_without_a_patch_fails_the_test(registry, event_injector):
    @opkit.mutate(k8s.V1Pod, name="pods.example.com")
    def label(pod: k8s.V1Pod):
        pod.metadata.labels = {"a": "b"}

    op = event_injector(registry)
    with pytest.raises(opkit.OpkitError, match=r"label\(\) edited its copy of the object"):
        op.add("pods", "web", spec=pod_spec())


def test_an_edit_of_the_status_that_is_not_stored_is_logged(registry, event_injector, caplog):
    @opkit.reconcile(k8s.V1Pod)
    def reconcile(pod: k8s.V1Pod):
        pod.status.message = "seen"

    op = event_injector(registry)
    op.add("pods", "web", spec=pod_spec())
    op.drain()
    assert "edits status.message in its own copy" in caplog.text


@pytest.mark.parametrize("duplicate", [lambda pod: pod, copy.deepcopy, lambda pod: pod.model_copy(deep=True)])
def test_unknown_fields_are_written_back(webapps, newer_server, duplicate):
    async def reconcile(cluster):
        pod = duplicate(await cluster.get(k8s.V1Pod, "web"))
        pod.spec.containers[0].image = "app:2"
        pod.spec.containers.insert(0, k8s.V1Container(name="proxy", image="proxy:1"))
        pod.spec = pod.spec
        await cluster.replace(pod)

    op = webapps(reconcile)
    op.add("pods", "web", spec=pod_spec())
    op.add("webapps", "shop")
    succeed(op)
    (pod,) = newer_server
    proxy, main = pod["spec"]["containers"]
    assert (pod["future"], main["future"], main["image"]) == ({"a": [1]}, True, "app:2")
    assert proxy == {"name": "proxy", "image": "proxy:1"}


def test_a_handlers_own_client_writes_unknown_fields_back(webapps, newer_server):
    sent = []

    def reconcile(cluster, api: k8s.ApiClient):
        sent.append(api.sanitize_for_serialization(cluster.get(k8s.V1Pod, "web")))

    op = webapps(reconcile)
    op.add("pods", "web", spec=pod_spec())
    op.add("webapps", "shop")
    succeed(op)
    assert sent[0]["future"] == {"a": [1]}


def test_a_model_from_a_metadata_only_watch_cannot_be_written(webapps):
    async def reconcile(name, cluster, secondary):
        await cluster.apply(secondary(k8s.V1ControllerRevision, name))

    op = webapps(reconcile, owns=[opkit.watch(k8s.V1ControllerRevision, metadata_only=True)])
    owner = op.get(op.add("webapps", "shop"))
    reference = {"apiVersion": "example.com/v1", "kind": owner["kind"], "name": "shop", "uid": owner.uid}
    metadata = {"ownerReferences": [{**reference, "controller": True}]}
    op.add(k8s.V1ControllerRevision, "shop", metadata=metadata, data={"a": 1}, revision=1)
    op.drain()
    assert "comes from a metadata-only watch" in str(op.calls()[-1].error)


def test_a_lease_is_written_back_with_its_microseconds(webapps):
    async def reconcile(cluster):
        lease = await cluster.get(k8s.V1Lease, "lock")
        lease.spec.holder_identity = "me"
        await cluster.replace(lease)

    op = webapps(reconcile)
    op.add(k8s.V1Lease, "lock", spec={"renewTime": "2026-01-01T00:00:00.000000Z"})
    op.add("webapps", "shop")
    succeed(op)
    assert op.get("leases", "lock").spec == {"renewTime": "2026-01-01T00:00:00.000000Z", "holderIdentity": "me"}


@dataclasses.dataclass
class Sidecar:
    resources: k8s.V1ResourceRequirements


class Spec(pydantic.BaseModel):
    resources: k8s.V1ResourceRequirements | None = None
    tolerations: list[k8s.V1Toleration] = []
    sidecars: dict[str, Sidecar] = {}


def test_a_quantity_in_a_spec_may_be_a_number(registry, event_injector):
    @opkit.resource(*WEBAPPS)
    class WebApp(opkit.Object):
        spec: Spec

    @opkit.reconcile(WebApp, owns=[k8s.V1Pod])
    async def reconcile(name, spec: Spec, cluster):
        assert spec.sidecars["proxy"].resources.requests == {"memory": "1024"}
        containers = [k8s.V1Container(name="main", image="app:1", resources=spec.resources)]
        await cluster.sync([k8s.V1Pod(metadata=k8s.V1ObjectMeta(name=name), spec=k8s.V1PodSpec(containers=containers))])

    op = event_injector(registry)
    sidecars = {"proxy": {"resources": {"requests": {"memory": 1024}}}}
    op.add("webapps", "shop", spec={"resources": {"limits": {"cpu": 2}}, "sidecars": sidecars})
    succeed(op)
    assert op.get(k8s.V1Pod, "shop").spec.containers[0].resources.limits == {"cpu": "2"}


def test_unknown_fields_in_a_spec_are_kept(webapps):
    async def reconcile(spec: Spec, patch):
        patch.status["copy"] = spec.tolerations[0]
        spec.tolerations[0].key = "b"
        patch.spec = spec

    op = webapps(reconcile)
    shop = op.add(
        "webapps", "shop", spec={"tolerations": [{"key": "a", "future": 1}], "resources": {"limits": {"cpu": 2}}}
    )
    succeed(op)
    assert op.get(shop).spec == {"tolerations": [{"key": "b", "future": 1}], "resources": {"limits": {"cpu": 2}}}
    assert op.get(shop).status["copy"] == {"key": "b", "future": 1}


def test_other_mistakes_in_a_spec_are_still_invalid(webapps):
    paths = []

    async def reconcile(spec: Spec): ...

    op = webapps(reconcile, on_invalid=lambda errors: paths.extend(path for path, _ in errors))
    op.add("webapps", "shop", spec={"tolerations": [{"key": 5}], "resources": {"claims": [{}]}})
    op.drain()
    assert paths == ["spec.resources.claims[0].name", "spec.tolerations[0].key"]
    with pytest.raises(pydantic.ValidationError):
        k8s.V1Toleration(kye="a")  # the user's own code still gets the library's checks


def test_rbac_takes_a_model_class(registry):
    opkit.reconcile(*WEBAPPS)(lambda: None)
    for cls in (k8s.V1Endpoints, k8s.V1NetworkPolicy, k8s.EventsV1Event, k8s.CoreV1Event):
        opkit.rbac(cls, verbs=["get"])
    assert [(rule.group, rule.resource) for rule in registry.compile().permissions] == [
        ("", "endpoints"),
        ("networking.k8s.io", "networkpolicies"),
        ("events.k8s.io", "events"),
        ("", "events"),
    ]


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("V1PodSpec", "V1PodSpec is only a part of an object"),
        ("V1PodList", "name the class of its items, V1Pod"),
        ("V1Scale", "V1Scale is the kind of a subresource"),
    ],
)
def test_a_class_that_names_no_resource_is_rejected(registry, name, message):
    opkit.reconcile(*WEBAPPS, owns=[getattr(k8s, name)])(lambda: None)
    assert message in problems(registry)


def test_a_parameter_with_the_model_of_another_resource_is_rejected(registry):
    @opkit.reconcile("deploy")
    def fits(deployment: k8s.V1Deployment): ...

    @opkit.reconcile(k8s.V1Pod)
    def reconcile(pod: k8s.V1Secret): ...

    assert "reconcile() is annotated with V1Secret, which is the class of another resource" in problems(registry)
    assert "fits()" not in problems(registry)


def test_base64_in_a_spec_stays_text(webapps):
    seen = []

    class WebhookSpec(pydantic.BaseModel):
        client: k8s.AdmissionregistrationV1WebhookClientConfig

    async def reconcile(spec: WebhookSpec):
        seen.append(spec.client.ca_bundle)

    op = webapps(reconcile)
    op.add("webapps", "shop", spec={"client": {"caBundle": "YQ=="}})
    succeed(op)
    assert seen == ["YQ=="]


def test_a_spec_with_the_model_of_another_resource_is_rejected(registry):
    @opkit.reconcile(k8s.V1Service)
    def reconcile(spec: k8s.V1PodSpec): ...

    assert "V1PodSpec, which is not the spec of this resource" in problems(registry)


def test_a_class_and_an_object_are_not_confused(webapps):
    errors = []

    def reconcile(cluster):
        pod = k8s.V1Pod(metadata=k8s.V1ObjectMeta(name="web"))
        for call in (lambda: cluster.sync(pod), lambda: cluster.apply(k8s.V1Pod)):
            with pytest.raises(TypeError) as raised:
                call()
            errors.append(str(raised.value))

    op = webapps(reconcile, owns=[k8s.V1Pod])
    op.add("webapps", "shop")
    succeed(op)
    assert errors == [
        "cluster.sync() takes a list of bodies, not a V1Pod",
        "cluster.apply() takes an object, not the class V1Pod",
    ]
    with pytest.raises(TypeError, match=r"an object reference must be .* not a V1Namespace"):
        op.delete(op.get(k8s.V1Namespace, "default"))


@pytest.mark.parametrize(("is_dumped", "cpu"), [(False, 2), (True, "2")])
def test_a_conversion_turns_a_quantity_into_text_only_in_a_dump(registry, event_injector, is_dumped, cpu):
    @opkit.resource("webapps.v1alpha1.example.com", kind="WebApp", storage=False, crd=True)
    class Old(opkit.Object):
        spec: Sidecar

    @opkit.resource(*WEBAPPS, crd=True)
    class WebApp(opkit.Object):
        spec: Sidecar

    def convert(body, spec: Sidecar):
        return {**body, "spec": {"resources": spec.resources.model_dump(exclude_unset=True)} if is_dumped else spec}

    opkit.convert(from_=Old, to=WebApp)(convert)
    opkit.convert(from_=WebApp, to=Old)(convert)
    op = event_injector(registry)
    op.add(Old, "shop", spec={"resources": {"limits": {"cpu": 2}}})
    assert op.get(WebApp, "shop").spec == {"resources": {"limits": {"cpu": cpu}}}
