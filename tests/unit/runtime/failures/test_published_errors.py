"""Test that the cluster and the open endpoints show only the errors that are meant for an object's users."""

import asyncio
import contextlib
import json
import subprocess

import kopf
import pydantic
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

import opkit
from opkit._endpoints.health import readiness
from opkit._endpoints.metrics.samples import read
from opkit.testing import FakeEventInjector
from tests.support.sizes import cases
from tests.unit.endpoints.test_health import healthz
from tests.unit.runtime.conftest import WEBAPPS
from tests.unit.runtime.webhooks.test_host import admission, conversion, running

pytestmark = pytest.mark.rule("21.1")

SECRET = "not-for-every-reader"
DETAILS = "(for details, see the operator's log or `opkit explain`)"


class OwnText(Exception):
    def __str__(self):
        return f"cannot log in with {SECRET}"


def command_failed():
    return subprocess.CalledProcessError(1, ["mysql", f"--password={SECRET}"])


def caused_by(error, cause):
    error.__cause__ = cause
    return error


def in_group(title, *members):
    return BaseExceptionGroup(title, members)


# Each value is a function, because an exception that is raised again keeps its traceback.
KINDS = [KeyError, LookupError, OSError, RuntimeError, TimeoutError, TypeError, ValueError, AssertionError]
UNEXPECTED = st.sampled_from([command_failed, OwnText, *(lambda kind=kind: kind(SECRET) for kind in KINDS)])
DELIBERATE = st.sampled_from([opkit.TemporaryError, opkit.PermanentError, opkit.Denied, opkit.Conflict])
ERRORS = st.recursive(
    UNEXPECTED,
    lambda inner: st.one_of(
        st.builds(lambda kind, cause: lambda: caused_by(kind("try later"), cause()), DELIBERATE, inner),
        st.builds(lambda outer, kind: lambda: caused_by(outer(), kind("try later")), UNEXPECTED, DELIBERATE),
        st.builds(lambda one, kind: lambda: in_group(SECRET, one(), kind("try later")), inner, DELIBERATE),
        st.builds(lambda one: lambda: in_group("", one(), opkit.Throttled(1)), inner),
    ),
    max_leaves=3,
)


def declare_everything(registry, fail):
    """Declare each kind of function. One fails for the object that is named after it, or else always."""

    def fail_for(place, name):
        if name == place:
            fail(place)
        return True

    def check(place):
        return lambda body: fail_for(place, body.name)

    class Spec(pydantic.BaseModel):
        place: str

        @pydantic.field_validator("place")
        @classmethod
        def check_place(cls, place):
            if place in ("validator", "on-invalid"):
                fail(place, is_validator=True)
            return place

    class Status(pydantic.BaseModel):
        note: str = ""

        @pydantic.field_serializer("note")
        def write_note(self, note):
            fail_for("serializer", note)
            return note

    def on_invalid(name):
        fail_for("on-invalid", name)

    with registry.as_default():

        @opkit.reconcile(
            *WEBAPPS,
            health=True,
            when=check("when"),
            on_add=check("filter"),
            throttle_key=check("throttle-key"),
            on_invalid=on_invalid,
        )
        async def reconcile(name, spec: Spec, secondary, external, patch):
            fail_for("reconcile", name)
            secondary("secrets")
            secondary("services")
            if name == "throttle-key":
                raise opkit.Throttled(0)
            if name == "serializer":
                patch.status["nested"] = Status(note=name)
            if name == "failure":
                return opkit.failure("try later", error=fail(name, is_returned=True))
            if name in ("create", "find"):
                await external.create_once("id", lambda token: fail("create"), find=lambda token: fail("find"))

        @opkit.reconcile(*WEBAPPS, error_condition="Synced")
        def in_a_thread(name, spec: Spec):
            fail_for("thread", name)

        @opkit.finalizer(*WEBAPPS, name="example.com/clean", when=check("finalizer-when"))
        async def clean(name):
            fail_for("finalizer", name)

        @opkit.delete(*WEBAPPS, controller="reconcile")
        async def deleted(name):
            fail_for("delete", name)

        @opkit.references("secrets", of=WEBAPPS)
        def login(name):
            fail_for("references", name)

        @opkit.references("*", of=WEBAPPS)
        def target(name):
            fail_for("any-references", name)

        @opkit.secondary("configmaps", of=WEBAPPS)
        def owners():
            fail("mapper")

        @opkit.poll(of=WEBAPPS, interval=60, each=True)
        async def poll_each(name):
            fail_for("poll-each", name)

        @opkit.poll(of=WEBAPPS, interval=60)
        async def poll_all():
            fail("poll")

        @opkit.probe()
        async def probe():
            fail("probe")


PER_OBJECT = [
    *("reconcile", "thread", "failure", "when", "filter", "throttle-key", "validator", "on-invalid", "serializer"),
    *("create", "find", "finalizer", "finalizer-when", "delete", "references", "any-references", "poll-each"),
]


def stored_objects(op):
    return b"".join(record.data for _, record in op.store.all_records()).decode()


@settings(max_examples=cases(5))
@given(ERRORS)
@example(command_failed)
def test_no_function_publishes_the_text_of_an_unexpected_exception(make_error):
    registry, failed = opkit.Registry(), set()

    def fail(place, *, is_validator=False, is_returned=False):
        failed.add(place)
        error = make_error()
        if is_validator and isinstance(error, ValueError | AssertionError):
            error = KeyError(SECRET)  # pydantic's way to reject a value is deliberate
        if is_returned:
            return error
        raise error

    declare_everything(registry, fail)
    with FakeEventInjector(registry) as op:
        op.add("configmaps", "mapped")
        apps = [op.add(WEBAPPS, place, spec={"place": place}) for place in PER_OBJECT]
        op.advance(10)
        op.restart()  # an unconfirmed creation is now looked for
        op.advance(10)
        public = [stored_objects(op), healthz(op), readiness(op._process.operator), read(op._process.operator)]
        for app in apps:
            op.delete(app)
        op.advance(30)
        public.append(stored_objects(op))
    assert failed == {*PER_OBJECT, "mapper", "poll", "probe"}
    assert "ReconcileFailed" in str(public) and SECRET not in str(public)


@pytest.mark.parametrize("place", ["validate", "mutate", "convert", "when", "validator"])
@settings(max_examples=cases(10))
@given(make_error=ERRORS)
def test_no_webhook_responds_with_the_text_of_an_unexpected_exception(place, make_error):
    registry, failed = opkit.Registry(), []

    def fail(body):
        failed.append(make_error())
        raise KeyError(SECRET) if place == "validator" else failed[-1]

    class Spec(pydantic.BaseModel):
        check = pydantic.model_validator(mode="before")(staticmethod(fail))

    def typed(spec: Spec): ...

    with registry.as_default():
        match place:
            case "validate" | "mutate":
                getattr(opkit, place)(*WEBAPPS)(fail)
            case "convert":
                opkit.convert("webapps.example.com", from_="v1", to="v2")(fail)
                opkit.convert("webapps.example.com", from_="v2", to="v1")(lambda body: body)
            case "when":
                opkit.validate(*WEBAPPS, when=fail)(lambda: None)
            case "validator":
                opkit.validate(*WEBAPPS)(typed)

    async def respond():
        async with running(registry) as host:
            return await host.respond(
                next(iter(host.webhooks)), conversion("v2") if place == "convert" else admission()
            )

    assert SECRET not in json.dumps(asyncio.run(respond())) and failed


def test_the_log_has_a_validators_exception_in_a_webhook(registry, caplog):
    class Spec(pydantic.BaseModel):
        @pydantic.model_validator(mode="after")
        def check(self):
            raise OSError("the vault is down")

    @opkit.validate(*WEBAPPS, registry=registry)
    def check(spec: Spec): ...

    async def respond():
        async with running(registry) as host:
            return await host.respond(next(iter(host.webhooks)), admission())

    assert asyncio.run(respond())["response"]["status"]["message"] == f"spec: OSError {DETAILS}"
    assert "OSError: the vault is down" in caplog.text


@pytest.mark.parametrize("options", ["", ", retries=1", ", errors=kopf.ErrorsMode.PERMANENT"])
def test_hosted_kopf_handlers_store_only_deliberate_errors(event_injector, tmp_path, options):
    (tmp_path / "handlers.py").write_text(f"""
import kopf

@kopf.on.create("example.com", "v1", "things"{options})
async def crashes(**_):
    raise OSError({SECRET!r})

@kopf.on.create("example.com", "v1", "things")
async def waits(**_):
    raise kopf.TemporaryError("try later")

@kopf.on.probe()
async def probe(**_):
    raise OSError({SECRET!r})
""")
    op = event_injector(str(tmp_path / "handlers.py"))
    thing = op.add("things", "a", spec={})
    op.advance(5)
    assert "try later" in str(op.get(thing).annotations) and "OSError" in str(op.get(thing).annotations)
    assert "OSError" in str(healthz(op))
    assert SECRET not in f"{stored_objects(op)} {healthz(op)}"


def published(op, app):
    """Return the message of an object's condition, which its Event must have too."""
    (condition,) = op.get(app).status["conditions"]
    assert [event["message"] for event in op.list("events") if condition["message"] in event["message"]]
    return condition["message"]


def test_the_log_and_explain_have_the_text_that_is_not_published(webapps, caplog):
    def reconcile():
        raise command_failed()

    op = webapps(reconcile, error_condition="Ready")
    app = op.add(WEBAPPS, "a")
    op.drain()
    assert published(op, app) == f"CalledProcessError {DETAILS}"
    assert SECRET in caplog.text and SECRET in str(op.explain(app))


@pytest.mark.parametrize("place", ["references", "validator"])
def test_explain_has_the_text_of_an_exception_behind_one_of_opkits_errors(webapps, registry, caplog, place):
    class Spec(pydantic.BaseModel):
        @pydantic.model_validator(mode="after")
        def check(self):
            if place == "validator":
                raise command_failed()
            return self

    @opkit.references("secrets", of=WEBAPPS, registry=registry)
    def login():
        raise command_failed()

    def reconcile(spec: Spec, secondary):
        secondary("secrets")

    op = webapps(reconcile, error_condition="Ready")
    app = op.add(WEBAPPS, "a", spec={})
    op.drain()
    assert published(op, app).endswith(f"CalledProcessError {DETAILS}")
    assert SECRET in caplog.text and SECRET in str(op.explain(app))


def test_the_log_has_a_validators_exception_if_on_invalid_is_called(webapps, caplog):
    class Spec(pydantic.BaseModel):
        @pydantic.model_validator(mode="after")
        def check(self):
            raise command_failed()

    def on_invalid(errors, patch):
        patch.status["errors"] = str(errors)

    def reconcile(spec: Spec): ...

    op = webapps(reconcile, on_invalid=on_invalid)
    app = op.add(WEBAPPS, "a", spec={})
    op.drain()
    assert "CalledProcessError" in op.get(app).status["errors"] and SECRET not in stored_objects(op)
    assert SECRET in caplog.text


@pytest.mark.parametrize("argument", ["selector", "namespace"])
def test_an_invalid_selector_from_a_secret_is_not_published(webapps, registry, argument):
    opkit.references("secrets", of=WEBAPPS, registry=registry)(lambda: "login")

    @opkit.references("configmaps", of="secrets", registry=registry)
    def tenants(body):
        return opkit.select(**{"selector": {}, argument: body["data"]["token"]})

    op = webapps(lambda secondary: secondary("configmaps"), error_condition="Ready")
    op.add("secrets", "login", data={"token": "c2Vj/3JldA=="})
    app = op.add(WEBAPPS, "a")
    op.drain()
    assert published(op, app).endswith(f"on Secret default/login: ValueError {DETAILS}")
    assert "c2Vj" in str(op.explain(app))


async def raises_a_group():
    raise ExceptionGroup(SECRET, [opkit.TemporaryError("no endpoint yet"), OSError(SECRET)])


async def lists_a_child_twice(cluster):
    await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "same"}}] * 2)


async def reads_a_missing_object(cluster):
    await cluster.get("secrets", "login")


async def loads_bad_yaml():
    opkit.load_manifests(f"password: [{SECRET}")


async def times_out_in_its_own_words():
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.sleep(60)
    raise TimeoutError(SECRET)


def raising(error):
    async def reconcile():
        raise error

    return reconcile


@pytest.mark.parametrize(
    ("reconcile", "expected"),
    [
        (raising(opkit.TemporaryError("no endpoint yet")), "TemporaryError: no endpoint yet"),
        (raising(opkit.PermanentError("no such engine")), "PermanentError: no such engine"),
        (raising(opkit.Denied("too large")), "Denied: too large"),
        (raising(kopf.PermanentError("no such engine")), "PermanentError: no such engine"),
        (raising(SystemExit(SECRET)), f"SystemExit {DETAILS}"),
        (lambda: opkit.failure("no endpoint yet", error=command_failed()), "no endpoint yet"),
        (raises_a_group, f"OSError {DETAILS}; TemporaryError: no endpoint yet"),
        (lists_a_child_twice, "ConfigMap default/same is listed twice"),
        (reads_a_missing_object, 'secrets "login" not found'),
        (loads_bad_yaml, "not YAML"),
        (times_out_in_its_own_words, "took longer than 5"),
    ],
)
def test_errors_for_users_are_published(webapps, reconcile, expected):
    op = webapps(reconcile, error_condition="Ready", owns=["configmaps"], timeout=5)
    app = op.add(WEBAPPS, "a")
    op.advance(6)
    assert expected in published(op, app) and SECRET not in stored_objects(op)
