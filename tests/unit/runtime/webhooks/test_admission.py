"""Test what admission handlers receive, and what their results mean for the client."""

import asyncio

import pydantic
import pytest

import opkit
from opkit.testing import WebhookFailed
from tests.unit.runtime.conftest import WEBAPPS


class Spec(pydantic.BaseModel):
    image: str
    replicas: int = 1

    @pydantic.field_validator("image")
    @classmethod
    def has_tag(cls, image):
        if ":" not in image:
            raise ValueError("needs a tag")
        return image


@pytest.fixture(autouse=True)
def default_registry(registry):
    with registry.as_default():
        yield


@pytest.fixture
def start(registry, event_injector):
    return lambda: event_injector(registry)


def test_arguments_describe_the_request(start):
    seen = []

    @opkit.validate(*WEBAPPS, operations=["create", "update", "delete"])
    def check(name, namespace, spec, old, operation, dry_run, subresource, resource):
        assert (name, namespace, dry_run, subresource, resource.plural) == ("a", "default", False, None, "webapps")
        seen.append((operation, old and old.spec["n"], spec["n"]))

    op = start()
    web = op.add("webapps", "a", spec={"n": 1})
    op.modify(web, {"spec": {"n": 2}})
    op.delete(web)
    assert seen == [("create", None, 1), ("update", 1, 2), ("delete", 2, 2)]


@pytest.mark.parametrize("decorator", [opkit.validate, opkit.mutate])
def test_denied_write_stores_nothing(start, decorator):
    @decorator(*WEBAPPS)
    async def check():
        raise opkit.Denied("no", status=409)

    op = start()
    with pytest.raises(opkit.ApiError) as caught:
        op.add("webapps", "a")
    assert caught.value.status == 409
    assert caught.value.message == 'admission webhook "check.webapps.example.com" denied the request: no'
    assert op.list("webapps") == []


def test_false_condition_allows_the_write_without_a_call(start):
    @opkit.validate(*WEBAPPS, when=lambda body: body.spec["strict"])
    def check():
        raise opkit.Denied("no")

    op = start()
    assert op.exists(op.add("webapps", "a", spec={"strict": False}))
    with pytest.raises(opkit.ApiError, match="denied"):
        op.add("webapps", "b", spec={"strict": True})


def test_python_validator_rejects_the_write(start):
    @opkit.validate(*WEBAPPS)
    def check(spec: Spec): ...

    with pytest.raises(opkit.ApiError, match=r"denied the request: spec\.image: .*needs a tag") as caught:
        start().add("webapps", "a", spec={"image": "nginx"})
    assert caught.value.status == 422


def test_optional_parameter_lets_a_mutating_webhook_repair_the_object(start):
    @opkit.mutate(*WEBAPPS)
    def repair(spec: Spec | None, body, patch):
        if spec is None:
            patch.spec["image"] = body.spec["image"] + ":1"

    op = start()
    assert op.get(op.add("webapps", "a", spec={"image": "nginx"}))["spec"] == {"image": "nginx:1"}


@pytest.mark.rule("23.4")
def test_typed_patch_keeps_fields_that_the_model_lacks(start):
    @opkit.mutate(*WEBAPPS)
    def scale(spec: Spec, patch):
        patch.spec = spec.model_copy(update={"replicas": 3})

    op = start()
    web = op.add("webapps", "a", spec={"image": "a:1", "other": [1]})
    assert op.get(web)["spec"] == {"image": "a:1", "other": [1], "replicas": 3}


class Port(pydantic.BaseModel):
    containerPort: int


class Container(pydantic.BaseModel):
    name: str
    image: str
    ports: list[Port] = []


class PodSpec(pydantic.BaseModel):
    containers: list[Container]


SIDECAR = Container(name="sidecar", image="proxy")
APP = {"name": "app", "image": "shop", "args": ["-v"], "ports": [{"containerPort": 80, "name": "http"}]}


def edit_image(spec, patch):
    spec.containers[0].image = "mirror/shop"
    patch.spec = spec


def insert_sidecar(spec, patch):
    spec.containers.insert(0, SIDECAR)
    patch.spec = spec


def assign_models(spec, patch):
    patch.spec["containers"] = [*spec.containers, SIDECAR]


def assign_dumps(spec, patch):
    patch.spec["containers"] = [one.model_dump(exclude_unset=True) for one in (*spec.containers, SIDECAR)]


def add_port(spec, patch):
    spec.containers[0].ports.insert(0, Port(containerPort=81))
    patch.spec = spec


def mutate_pods_once(change):
    @opkit.mutate("pods", when=lambda body: not body.labels)
    def mutate(spec: PodSpec, patch):
        patch.metadata.labels["mutated"] = "true"
        change(spec, patch)


@pytest.mark.rule("23.4")
@pytest.mark.parametrize("change", [edit_image, insert_sidecar, assign_models, assign_dumps, add_port])
def test_list_items_keep_fields_that_their_model_lacks(start, change):
    mutate_pods_once(change)
    op = start()
    containers = op.get(op.add("pods", "a", spec={"containers": [APP]})).spec["containers"]
    (app,) = (one for one in containers if one["name"] == "app")
    assert (app["args"], app["ports"][-1]["name"]) == (["-v"], "http")
    assert len(containers) == 2 or app["image"] == "mirror/shop" or len(app["ports"]) == 2
    assert all("args" not in one for one in containers if one is not app)


@pytest.mark.rule("23.4")
def test_replaced_item_without_a_name_fails_instead_of_losing_fields(start):
    def change_port(spec, patch):
        spec.containers[0].ports[0] = Port(containerPort=81)
        patch.spec = spec

    mutate_pods_once(change_port)
    with pytest.raises(WebhookFailed, match=r"delete fields from the items of spec\.containers\[0\]\.ports"):
        start().add("pods", "a", spec={"containers": [APP]})


def test_typed_handler_can_remove_an_undeclared_field_through_the_body(start):
    @opkit.mutate("pods")
    def drop_args(spec: PodSpec, body, patch):
        containers = body.spec["containers"]
        patch.spec["containers"] = [{key: one[key] for key in one if key != "args"} for one in containers]

    op = start()
    assert "args" not in op.get(op.add("pods", "a", spec={"containers": [APP]})).spec["containers"][0]


def edit_model(spec: Spec):
    spec.replicas = 2


def edit_list_and_patch_label(spec, patch):
    spec["hosts"].append("b")
    patch.metadata.labels["a"] = "b"


@pytest.mark.parametrize("handler", [edit_model, edit_list_and_patch_label])
def test_edit_that_is_not_in_the_patch_fails_the_test(start, handler):
    opkit.mutate(*WEBAPPS)(handler)
    with pytest.raises(WebhookFailed, match="edited its copy"):
        start().add("webapps", "a", spec={"image": "a:1", "hosts": ["a"]})


def test_misspelled_field_fails_the_test(start):
    @opkit.mutate("pods")
    def default(patch):
        patch.spec["hostnme"] = "a"

    with pytest.raises(WebhookFailed, match=r"set spec\.hostnme of default/a, which the API server drops"):
        start().add("pods", "a", spec={"containers": [APP]})


def test_conversion_that_loses_an_annotation_fails_the_test(start):
    def forget(body):
        body["metadata"].pop("annotations", None)
        return body

    for source, target in (("v1", "v2"), ("v2", "v1")):
        cls = type("WebApp", (opkit.Object,), {"__annotations__": {"spec": dict[str, str]}, "__module__": __name__})
        opkit.resource("example.com", source, "webapps", storage=source == "v2", crd=True)(cls)
        opkit.convert("webapps.example.com", from_=source, to=target)(forget)
    with pytest.raises(WebhookFailed, match=r"metadata\.annotations\.team"):
        start().add(WEBAPPS, "a", annotations={"team": "shop"})


def test_copy_may_be_edited_to_build_the_patch(start):
    @opkit.mutate(*WEBAPPS)
    def add_host(spec, patch):
        spec.pop("image")
        if "b" not in spec.setdefault("hosts", []):
            spec["hosts"].append("b")
        patch.spec["hosts"] = spec["hosts"]

    op = start()
    assert op.get(op.add("webapps", "a", spec={"image": "a:1"})).spec == {"image": "a:1", "hosts": ["b"]}


KOPF = """
import kopf, opkit

@opkit.validate("example.com", "v1", "webapps")
def check(spec):
    if spec["image"] == "old":
        raise opkit.Denied("no")

@kopf.on.delete("example.com", "v1", "webapps")
def clean_up(retry, **_):
    if not retry:
        raise kopf.TemporaryError("not yet", delay=5)
"""


@pytest.mark.rule("23.6")
def test_new_rule_cannot_block_the_retry_of_a_kopf_delete_handler(event_injector, tmp_path):
    (tmp_path / "handlers.py").write_text(KOPF)
    op = event_injector(tmp_path / "handlers.py")
    web = op.add("webapps", "a", spec={"image": "new"})
    op.settle()
    with op.webhooks.bypassed():
        op.modify(web, {"spec": {"image": "old"}})
    op.delete(web)
    op.advance(100)
    assert not op.exists(web)


@pytest.mark.parametrize("is_async", [False, True])
def test_webhook_can_read_other_objects(start, is_async):
    def decide(found):
        if not found:
            raise opkit.Denied("no ConfigMaps")

    async def asynchronous(cluster):
        decide(await cluster.list("configmaps"))

    def plain(cluster):
        decide(cluster.list("configmaps"))

    opkit.validate(*WEBAPPS)(asynchronous if is_async else plain)
    op = start()
    with pytest.raises(opkit.ApiError, match="no ConfigMaps"):
        op.add("webapps", "a")
    op.add("configmaps", "settings")
    assert op.exists(op.add("webapps", "a"))


@pytest.mark.rule("23.6")
def test_new_rule_cannot_block_the_removal_of_a_finalizer(start):
    rules = []

    @opkit.reconcile(*WEBAPPS)
    def reconcile(): ...

    @opkit.finalizer(*WEBAPPS)
    def clean_up(): ...

    @opkit.validate(*WEBAPPS)
    def check():
        if rules:
            raise opkit.Denied("no")

    op = start()
    web = op.add("webapps", "a")
    op.settle()
    rules.append("deny everything")
    with op.pause("clean_up"):
        op.delete(web)
        op.drain()
        for change in ({"spec": {"n": 1}}, {"spec": {"n": 1}, "metadata": {"finalizers": []}}):
            with pytest.raises(opkit.ApiError, match="denied"):
                op.modify(web, change)
    op.settle()
    assert not op.exists(web)


@pytest.mark.parametrize("on_failure", ["fail", "ignore"])
def test_slow_handler_is_cancelled_before_the_server_times_out(start, on_failure):
    @opkit.validate(*WEBAPPS, timeout=10, on_failure=on_failure)
    async def check():
        await asyncio.sleep(9.5)
        raise opkit.Denied("too late")

    op = start()
    if on_failure == "ignore":
        assert op.exists(op.add("webapps", "a"))
    else:
        with pytest.raises(opkit.ApiError, match="did not finish within 9 s"):
            op.add("webapps", "a")
