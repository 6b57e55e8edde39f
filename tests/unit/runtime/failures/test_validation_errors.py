"""Test that validation errors are reported without their input values."""

import functools
from typing import Literal
from urllib.parse import urlsplit

import pydantic
import pytest

import opkit
from tests.support.work import count_calls
from tests.unit.runtime.conftest import WEBAPPS

pytestmark = pytest.mark.rule("21.1")

PASSWORD = "swordfish"


class Basic(pydantic.BaseModel):
    kind: Literal["basic"]


class Token(pydantic.BaseModel):
    kind: Literal["token"]


class Login(pydantic.BaseModel):
    port: int = 0
    password: str = ""
    address: str = ""
    account: str = ""
    auth: Basic | Token | None = pydantic.Field(None, discriminator="kind")

    @pydantic.field_validator("password")
    @classmethod
    def check_password(cls, value):
        raise ValueError(f"too weak: {value}")

    @pydantic.field_validator("address")
    @classmethod
    def check_address(cls, value):
        return int(value.partition(":")[2])

    @pydantic.field_validator("account")
    @classmethod
    def check_account(cls, value):
        return {}[value]


# Each invalid input, with a part of its reason.
INPUTS = {
    "bytes": ({"port": PASSWORD.encode()}, "valid integer"),
    "dict": ({"port": {"a": PASSWORD, "'}, \"": [PASSWORD] * 20}}, "valid integer"),
    "validator": ({"password": PASSWORD}, "too weak"),
    "long": ({"password": f"{PASSWORD}'\"\\é\n" * 20 + PASSWORD * 20}, "too weak"),
    "part": ({"address": f"app:{PASSWORD}"}, "invalid literal"),
    "tag": ({"auth": {"kind": PASSWORD}}, "expected tags"),
}


def throw(error):
    raise error


def noted(error):
    wrapper = RuntimeError("bad")
    wrapper.add_note(str(error))
    return wrapper


REPORTS = {
    "raise": throw,
    "context": lambda error: throw(RuntimeError("bad")),
    "group": lambda error: throw(ExceptionGroup("bad", [error])),
    "note": lambda error: throw(noted(error)),
    "str": lambda error: throw(opkit.PermanentError(f"bad: {error}")),
    "errors": lambda error: throw(opkit.PermanentError(error.errors())),
    "json": lambda error: throw(RuntimeError(error.json(indent=2))),
    "nested": lambda error: throw(RuntimeError(repr(ValueError(str(error.errors()))))),
    "result": lambda error: opkit.failure(repr(error)),
}


@pytest.fixture
def reconcile(registry):
    return functools.partial(opkit.reconcile, *WEBAPPS, registry=registry, health=True)


@pytest.fixture
def output(event_injector, registry, caplog):
    """Return a function that reconciles one object, and returns the log, the Events and the status."""

    def output(**spec):
        op = event_injector(registry)
        web = op.add("webapps", "shop", spec=spec)
        op.advance(0.5)
        return f"{caplog.text} {op.list('events')} {op.get(web).status}"

    return output


@pytest.mark.full(keep=3)
@pytest.mark.parametrize("report", REPORTS)
@pytest.mark.parametrize("case", INPUTS)
def test_a_handlers_error_keeps_only_the_field_and_the_reason(reconcile, output, case, report):
    fields, reason = INPUTS[case]
    caught = []

    @reconcile()
    async def handle():
        try:
            Login(**fields)
        except pydantic.ValidationError as error:
            caught.append(error)
            return REPORTS[report](error)

    text = output()
    assert "swordf" not in text and "fish" not in text
    if report != "str":  # only the first line of a PermanentError is reported
        assert reason in text and next(iter(fields)) in text
    assert PASSWORD in str(caught[0]) and PASSWORD in caught[0].json()


@pytest.mark.parametrize("case", INPUTS)
def test_a_handler_can_report_the_error_itself(reconcile, output, case):
    fields, reason = INPUTS[case]

    @reconcile()
    def handle(logger, event, conditions):
        try:
            Login(**fields)
        except pydantic.ValidationError as error:
            saved = error
            logger.exception(f"bad: {error}")
            event("Invalid", str(error))
            conditions.set("Ready", False, "Invalid", str(error))
        logger.error("%s", saved)
        logger.error(f"later: {saved}")
        logger.error(f"later: {saved.errors()}")

    text = output()
    assert reason in text and PASSWORD not in text


@pytest.mark.parametrize("field", ["port", "password", "account"])
def test_an_invalid_typed_spec_is_not_quoted(registry, output, field):
    @opkit.reconcile(*WEBAPPS, registry=registry)
    def handle(spec: Login):
        pass

    text = output(**{field: PASSWORD})
    assert field in text and PASSWORD not in text


@pytest.mark.parametrize("role", ["when", "on_add", "references", "poll"])
def test_other_functions_do_not_reveal_the_input(registry, reconcile, output, role):
    def fail(body):
        Login(password=PASSWORD)

    options = {role: fail} if role in ("when", "on_add") else {}
    reconcile(**options)(lambda secondary: secondary("secrets") if role == "references" else None)
    if role == "references":
        opkit.references("secrets", of=WEBAPPS, registry=registry)(fail)
    if role == "poll":
        opkit.poll(of=WEBAPPS, interval=5, each=True, registry=registry)(fail)
    text = output()
    assert "too weak" in text and PASSWORD not in text


@pytest.mark.filterwarnings("ignore:Core Pydantic V1")
def test_a_validator_of_pydantic_v1_does_not_reveal_the_input(reconcile, output):
    v1 = pytest.importorskip("pydantic.v1")

    class Old(v1.BaseModel):
        password: str = ""

        @v1.validator("password", allow_reuse=True)
        def check(cls, value):
            raise ValueError(f"too weak: {value}")

    reconcile()(lambda: Old(password=PASSWORD))
    text = output()
    assert "too weak: <redacted>" in text and PASSWORD not in text


@pytest.mark.full
def test_many_errors_do_not_block_the_operator(reconcile, output):
    logins = [{"password": f"{PASSWORD}{number}"} for number in range(5000)]
    reconcile()(lambda: pydantic.TypeAdapter(list[Login]).validate_python(logins))
    text, calls = count_calls(output)
    assert PASSWORD not in text
    assert calls < 2000 * len(logins)


@pytest.mark.full
def test_logging_each_of_many_errors_does_not_block_the_operator(reconcile, output):
    @reconcile(retry=opkit.Retry(attempts=1))
    async def handle(logger):
        try:
            pydantic.TypeAdapter(list[Login]).validate_python([{"password": f"{PASSWORD}{n}"} for n in range(600)])
        except pydantic.ValidationError as error:
            for detail in error.errors():
                logger.warning(detail["msg"])

    text, calls = count_calls(output)
    assert PASSWORD not in text
    assert calls < 2000 * 600


class Database(pydantic.BaseModel):
    mode: str = ""
    replicas: int = 1
    url: str = ""

    @pydantic.model_validator(mode="after")
    def check(self):
        if self.url:
            raise ValueError(f"the postgres password {urlsplit(self.url).password} is weak")
        if self.mode == "cluster":
            raise ValueError("cluster mode needs 3 replicas")
        if self.mode == "open sesame":
            raise ValueError(f"{self.mode} is well known")
        raise ValueError(f"mode 'single' can't have {self.replicas} replicas")


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"mode": "cluster"}, "cluster mode needs 3 replicas"),
        ({"mode": "single", "replicas": 2}, "mode 'single' can't have 2 replicas"),
        ({"mode": "open sesame"}, "<redacted> is well known"),
        ({"url": f"postgres://app:{PASSWORD}@db"}, "the postgres password <redacted> is weak"),
    ],
)
def test_a_validators_own_words_stay(reconcile, output, spec, message):
    @reconcile()
    def handle(spec: Database):
        pass

    assert f"Value error, {message}" in output(**spec)


def test_the_condition_has_only_the_first_line(event_injector, registry, reconcile):
    @reconcile()
    def log_in():
        try:
            Login(password="abc")
        except pydantic.ValidationError as error:
            raise opkit.PermanentError(str(error)) from error

    op = event_injector(registry)
    web = op.add("webapps", "shop")
    op.advance(0.5)
    messages = [condition["message"] for condition in op.get(web).status["conditions"]]
    assert any(message.endswith("PermanentError: 1 validation error for Login") for message in messages)


def test_an_ordinary_dict_with_similar_keys_stays(reconcile, output):
    job = {"loc": "eu", "input": "s3://photos"}
    reconcile()(lambda logger: logger.warning("starting %s", str(job)))
    assert str(job) in output()


@pytest.mark.parametrize("field", ["port", "password", "account"])
@pytest.mark.parametrize("role", ["secondary", "get", "on_invalid"])
@pytest.mark.full(keep=2)
def test_other_typed_reads_do_not_reveal_the_input(event_injector, registry, reconcile, caplog, role, field):
    @opkit.resource(*WEBAPPS, kind="WebApp", crd=False, registry=registry)
    class App(opkit.Object):
        spec: Login

    def typed(spec: Login):
        pass

    async def handle(secondary, cluster):
        return (secondary(App, "shop") if role == "secondary" else await cluster.get(App, "shop", "default")).spec

    def tell(errors, conditions, logger):
        logger.warning("invalid: %s", errors)
        conditions.set("Valid", False, "Invalid", str(errors))

    if role == "on_invalid":
        reconcile(on_invalid=tell)(typed)
    else:
        opkit.finalizer(*WEBAPPS, name="example.com/cleanup", registry=registry)(handle)
        opkit.references(App, of=WEBAPPS, registry=registry)(lambda: "shop")
        reconcile()(handle)
    op = event_injector(registry)
    web = op.add("webapps", "shop", spec={field: PASSWORD})
    op.advance(0.5)
    status = op.get(web).status
    op.delete(web)
    op.advance(0.5)
    text = f"{caplog.text} {op.list('events')} {status}"
    assert "Invalid" in text and PASSWORD not in text
