"""Test the responses of a running operator to reviews, including the failures that the injector would raise."""

import asyncio
import base64
import contextlib
import copy
import gc
import json
import random
import threading

import jsonpatch
import pydantic
import pytest

import opkit
from opkit._core.timing.clock import time_of_day
from tests.support.internals import ClusterStore, SimulatedCluster
from tests.unit.runtime.conftest import WEBAPPS

SECRET = "hunter2-s3cret"
OBJECT = {
    "apiVersion": "example.com/v1",
    "kind": "WebApp",
    "metadata": {"name": "a", "namespace": "default", "uid": "1", "labels": {"a": "b"}},
    "spec": {"password": SECRET},
    "status": {"phase": "Ready"},
}


@pytest.fixture(autouse=True)
def default_registry(registry):
    with registry.as_default():
        yield


def admission(**fields):
    request = {
        "uid": "u",
        "operation": "CREATE",
        "namespace": "default",
        "kind": {"kind": "WebApp"},
        "resource": {"group": "example.com", "version": "v1", "resource": "webapps"},
        "object": OBJECT,
    }
    return {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": {**request, **fields}}


def conversion(version, objects=(OBJECT,)):
    request = {"uid": "u", "desiredAPIVersion": f"example.com/{version}", "objects": list(objects)}
    return {"apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview", "request": request}


@contextlib.asynccontextmanager
async def running(registry):
    operator = opkit.Operator(registry=registry, cluster=SimulatedCluster(ClusterStore(time_of_day, random.Random(0))))
    task = asyncio.create_task(operator.run())
    try:
        yield operator._internals.webhooks
    finally:
        operator.stop()
        await task


@pytest.fixture
def respond(registry):
    """Return a function that starts an operator and returns its first webhook's response to a review."""

    async def run(review):
        async with running(registry) as host:
            path = next(iter(host.webhooks))
            return json.loads(json.dumps((await host.respond(path, review))["response"]))

    return lambda review: asyncio.run(run(review))


def test_denial_has_a_status_with_causes(respond):
    @opkit.validate(*WEBAPPS)
    def check(warn):
        warn("careful")
        raise opkit.Denied("no", status=422, causes=[("spec.image", "is missing")])

    causes = [{"reason": "FieldValueInvalid", "field": "spec.image", "message": "is missing"}]
    details = {"name": "a", "group": "example.com", "kind": "WebApp", "causes": causes}
    status = {"status": "Failure", "code": 422, "reason": "Invalid", "message": "no", "details": details}
    assert respond(admission()) == {"uid": "u", "allowed": False, "status": status, "warnings": ["careful"]}


def test_warnings_are_single_lines_within_the_limits(respond):
    @opkit.validate(*WEBAPPS)
    def check(warn):
        warn("two\nlines\x1b")
        for number in range(100):
            warn(f"{number} " + "x" * 200)

    warnings = respond(admission())["warnings"]
    assert warnings[0] == "two lines"
    assert max(map(len, warnings)) == 120 and 3900 < sum(map(len, warnings)) <= 4096


def test_mutation_gets_the_user_and_returns_a_json_patch(respond):
    @opkit.mutate(*WEBAPPS)
    def record(user, patch):
        patch.metadata.labels["example.com/by"] = user.username

    response = respond(admission(userInfo={"username": "jane"}))
    operation = {"op": "add", "path": "/metadata/labels/example.com~1by", "value": "jane"}
    assert (response["patchType"], json.loads(base64.b64decode(response["patch"]))) == ("JSONPatch", [operation])


class Numbers(pydantic.BaseModel):
    password: int


def throw(error):
    raise error


FAILURES = {
    "int": lambda body: int(body.spec["password"]),
    "body": lambda body: throw(ValueError(f"bad object: {body}")),
    "message": lambda body: throw(RuntimeError(f"bad password {body.spec['password']}")),
    "key": lambda body: {}[body.spec["password"]],
    "pydantic": lambda body: Numbers(**body.spec),
    "exit": lambda body: throw(SystemExit(1)),
    "permanent": lambda body: throw(opkit.PermanentError("no")),
    "false": lambda body: False,
    "returned denial": lambda body: opkit.Denied("no"),
}


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("on_failure", ["fail", "ignore"])
@pytest.mark.parametrize("failure", FAILURES)
def test_unexpected_failure_follows_the_policy_and_hides_the_object(respond, caplog, failure, on_failure):
    opkit.validate(*WEBAPPS, name="a.b.c", on_failure=on_failure)(FAILURES[failure])
    response = respond(admission())
    assert "The webhook a.b.c failed for default/a" in caplog.text
    assert SECRET not in caplog.text + str(response)
    assert response["allowed"] is (on_failure == "ignore")
    if on_failure == "fail":
        assert response["status"]["code"] == 500
        assert response["status"]["message"].removeprefix("internal error ") in caplog.text


@pytest.mark.rule("21.1")
@pytest.mark.parametrize("template", ["bad {}.", "bad {!r}"])
@pytest.mark.parametrize("stored", ["swordfish", "swordfish\n", "postgres://app:swordfish@db", '{"key":"swordfish"}'])
def test_failure_hides_a_decoded_password_of_letters(respond, caplog, template, stored):
    opkit.validate(*WEBAPPS, name="a.b.c")(lambda: throw(ValueError(template.format(password))))
    password = "swordfish"
    respond(admission(object={**OBJECT, "data": {"login": base64.b64encode(stored.encode()).decode()}}))
    assert "ValueError: bad <redacted>" in caplog.text
    assert password not in caplog.text


@pytest.mark.parametrize(
    ("handler", "message"),
    [
        (lambda spec: spec["image2"], "KeyError: 'image2'"),
        (lambda spec: spec.get("image").tag, "'NoneType' object has no attribute 'tag'"),
        (lambda spec: spec[spec["password"][:6].upper()], "KeyError: <redacted>"),
    ],
)
def test_failure_quotes_only_names_from_the_code(respond, caplog, handler, message):
    opkit.validate(*WEBAPPS, name="a.b.c")(handler)
    respond(admission())
    assert message in caplog.text


def test_failure_keeps_the_words_of_the_code(respond, caplog):
    opkit.validate(*WEBAPPS, name="a.b.c")(lambda: throw(RuntimeError("the registry has no field 'digest'")))
    respond(admission(object={**OBJECT, "spec": {"image": "registry/web:1"}}))
    assert "RuntimeError: the registry has no field 'digest'" in caplog.text


def test_webhook_cannot_write(respond, caplog):
    @opkit.validate(*WEBAPPS)
    async def check(cluster):
        await cluster.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})

    assert respond(admission())["status"]["code"] == 500
    assert "cluster.create() is not available in a webhook" in caplog.text


def test_edit_of_the_copy_is_logged(respond, caplog):
    @opkit.mutate(*WEBAPPS)
    def default(spec):
        spec["replicas"] = 1

    assert respond(admission()) == {"uid": "u", "allowed": True}
    assert "write the changes to `patch`" in caplog.text


def test_first_request_waits_for_the_startup_handlers(respond):
    started = threading.Event()

    @opkit.startup()
    async def load():
        await asyncio.sleep(0.01)
        started.set()

    opkit.validate(*WEBAPPS, name="a.b.c")(lambda: started.is_set())
    assert respond(admission())["allowed"]


def test_hanging_handler_blocks_no_other_and_its_late_error_is_not_logged(registry, caplog):
    release = threading.Event()

    @opkit.validate(*WEBAPPS, name="hangs.example.com")
    def hang(spec):
        release.wait()
        raise ValueError(spec["password"])

    opkit.validate(*WEBAPPS, name="works.example.com")(lambda: None)

    async def run():
        async with running(registry) as host:
            await host.wait_until_ready()
            try:
                await asyncio.gather(
                    *(host.respond("/validate/hangs.example.com", admission(), 0.05) for _ in range(40))
                )
                return await host.respond("/validate/works.example.com", admission())
            finally:
                release.set()

    assert asyncio.run(run())["response"]["allowed"]
    assert SECRET not in caplog.text


def test_a_late_error_is_not_logged_if_the_event_loop_ends_at_that_moment(registry, caplog):
    release, threads = threading.Event(), []

    @opkit.validate(*WEBAPPS, name="hangs.example.com")
    def hang(spec):
        threads.append(threading.current_thread())
        release.wait()
        raise ValueError(spec["password"])

    async def time_out():
        async with running(registry) as host:
            await host.wait_until_ready()
            while not threads:
                await host.respond("/validate/hangs.example.com", admission(), 0.05)

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(time_out())
        release.set()
        for thread in threads:
            thread.join()
        loop.stop()
        loop.run_forever()  # one iteration, which stores the result but calls none of its callbacks
    gc.collect()
    assert SECRET not in caplog.text


def chain(first):
    """Register conversions between v1, v2 and v3. `first` converts from v1 to v2."""
    opkit.convert("webapps.example.com", from_="v1", to="v2")(first)
    for source, target in (("v2", "v3"), ("v3", "v2"), ("v2", "v1")):
        opkit.convert("webapps.example.com", from_=source, to=target)(lambda body: body)


def test_conversions_are_chained_and_keep_the_order_status_and_identity(respond):
    chain(lambda body: {"metadata": {"name": "other", "annotations": {"x": "y"}}, "spec": {"n": 1}})
    current = {**OBJECT, "apiVersion": "example.com/v3"}
    metadata = {**OBJECT["metadata"], "annotations": {"x": "y"}}
    converted = {**current, "metadata": metadata, "spec": {"n": 1}}
    assert respond(conversion("v3", [current, OBJECT, current]))["convertedObjects"] == [current, converted, current]


def without_labels(body):
    del body["metadata"]["labels"]
    return body


@pytest.mark.parametrize(
    ("function", "labels"),
    [
        (lambda: {"metadata": {"labels": {"c": "d"}}}, {"a": "b", "c": "d"}),
        (lambda: {"metadata": {"labels": {"a": None, "c": "d"}}}, {"c": "d"}),
        (lambda: {"metadata": {"labels": {}}}, {"a": "b"}),
        (without_labels, None),
        (lambda body: copy.deepcopy(dict(without_labels(body))), None),
    ],
)
def test_metadata_fragment_is_merged_but_whole_metadata_replaces(respond, function, labels):
    chain(function)
    assert respond(conversion("v2"))["convertedObjects"][0]["metadata"].get("labels") == labels


def test_converter_cannot_return_its_typed_object(respond, caplog):
    @opkit.resource(*WEBAPPS, crd=True)
    class WebApp(opkit.Object):
        spec: dict[str, str]

    def up(app: WebApp):
        app.spec["lost"] = "edit"
        return app

    chain(up)
    assert respond(conversion("v2"))["result"]["status"] == "Failure"
    assert "not the typed object" in caplog.text


@pytest.mark.parametrize(
    "function",
    [
        FAILURES["int"],
        FAILURES["body"],
        lambda body: None,
        lambda spec: spec,
        lambda body: body.spec,
        lambda body: {"a": {1j}},
    ],
)
def test_failed_conversion_names_the_object(respond, caplog, function):
    chain(function)
    response = respond(conversion("v2"))
    assert response["result"]["status"] == "Failure" and "convertedObjects" not in response
    assert response["result"]["message"].startswith("cannot convert default/a from example.com/v1 to example.com/v2")
    assert SECRET not in caplog.text + str(response)


def rename_password():
    """Register conversions between v1, and v2 in which the password is called `token`."""
    for source, target, old, new in (("v1", "v2", "password", "token"), ("v2", "v1", "token", "password")):
        opkit.convert("webapps.example.com", from_=source, to=target)(
            lambda spec, old=old, new=new: {"spec": {new if key == old else key: spec[key] for key in spec}}
        )


@pytest.mark.parametrize("operation", ["UPDATE", "DELETE"])
def test_request_in_another_version_is_converted_for_validation(respond, operation):
    @opkit.validate("example.com", "v2", "webapps", operations=["update", "delete"])
    def check(body, old, resource):
        raise opkit.Denied(f"{resource.version} {body['apiVersion']} {[*body.spec, *old.spec]}")

    rename_password()
    review = admission(operation=operation, oldObject=OBJECT, object=OBJECT if operation == "UPDATE" else None)
    assert respond(review)["status"]["message"] == "v2 example.com/v2 ['token', 'token']"


def test_mutation_in_another_version_is_converted_back(respond):
    @opkit.mutate("example.com", "v2", "webapps")
    def change(spec, patch):
        patch.spec["token"] = spec["token"].upper()
        patch.metadata["finalizers"] = ["example.com/a"]

    rename_password()
    patched = jsonpatch.apply_patch(OBJECT, json.loads(base64.b64decode(respond(admission())["patch"])))
    metadata = {**OBJECT["metadata"], "finalizers": ["example.com/a"]}
    assert patched == {**OBJECT, "metadata": metadata, "spec": {"password": SECRET.upper()}}


def test_request_in_another_version_fails_without_converters(respond, caplog):
    opkit.validate("example.com", "v2", "webapps", name="a.b.c")(lambda: None)
    assert respond(admission())["status"]["code"] == 500
    assert "the API server sent example.com/v1, but the handler takes example.com/v2" in caplog.text


@pytest.mark.parametrize("is_async", [False, True])
def test_all_webhooks_share_the_memo_of_the_startup_handlers(registry, event_injector, is_async):
    calls = []

    @opkit.startup()
    def connect(memo):
        memo.calls = calls

    def noting(kind, result=None):
        def plain(memo):
            memo.count = memo.get("count", 0) + 1
            memo.calls.append((kind, memo.count))
            return result

        async def awaited(memo):
            return plain(memo)

        return awaited if is_async else plain

    opkit.mutate("webapps.v1.example.com", name="mutate.example.com")(noting("mutate"))
    opkit.validate("webapps.v1.example.com", name="validate.example.com")(noting("validate"))
    for source, target in (("v1", "v2"), ("v2", "v1")):
        opkit.convert("webapps.example.com", from_=source, to=target)(noting("convert", {"spec": {}}))

    event_injector(registry).add("webapps.v1.example.com", "a")
    assert calls[:3] == [("mutate", 1), ("validate", 2), ("convert", 3)]
