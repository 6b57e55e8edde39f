"""Test that the variables of opkit's frames show no Secret to an error tracker, which reads logged exceptions."""

import asyncio
import dataclasses
import logging
import traceback

import pydantic
import pytest

import opkit

pytestmark = [pytest.mark.rule("21.1"), pytest.mark.hidden_variables]

PASSWORD = "dG9wLXNlY3JldA=="
LAST_APPLIED = {"kubectl.kubernetes.io/last-applied-configuration": f'{{"data":{{"password":"{PASSWORD}"}}}}'}


def secret(name="db", field="data"):
    metadata = {"name": name, "annotations": dict(LAST_APPLIED)}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, field: {"password": PASSWORD}}


def frames_of(error):
    if error is not None:
        yield from (frame for frame, _ in traceback.walk_tb(error.__traceback__))
        for other in (error.__cause__, error.__context__, *getattr(error, "exceptions", ())):
            yield from frames_of(other)


def leaks(frames):
    """Return the variables outside this file that show the password."""
    frames = [frame for frame in frames if frame.f_code.co_filename != __file__]
    assert frames
    variables = [(frame.f_code.co_name, *variable) for frame in frames for variable in frame.f_locals.items()]
    return [(function, name) for function, name, value in variables if PASSWORD in repr(value)]


class Tracker(logging.Handler):
    """Read the variables of an exception while it is being logged."""

    def __init__(self):
        super().__init__()
        self.events = []

    def emit(self, record):
        if record.exc_info:
            _, error, first = record.exc_info
            self.events.append(leaks([*(frame for frame, _ in traceback.walk_tb(first)), *frames_of(error)]))

    def check(self):
        assert self.events
        assert not any(self.events)


@pytest.fixture
def tracker():
    tracker = Tracker()
    logging.getLogger().addHandler(tracker)
    yield tracker
    logging.getLogger().removeHandler(tracker)


@dataclasses.dataclass(frozen=True)
class Frozen(Exception):
    pass


def plain(body):
    raise RuntimeError("the vault is down")


async def takes_all(**kwargs):
    raise Frozen


DECLARATIONS = {
    "plain": lambda registry: opkit.reconcile("secrets", registry=registry)(plain),
    "kwargs": lambda registry: opkit.reconcile("secrets", registry=registry)(takes_all),
    "finalizer": lambda registry: opkit.finalizer("secrets", name="example.com/x", registry=registry)(plain),
    "when": lambda registry: opkit.reconcile("secrets", when=plain, registry=registry)(takes_all),
    "references": lambda registry: opkit.references("configmaps", of="secrets", registry=registry)(plain),
    "mapper": lambda registry: opkit.secondary("secrets", of="secrets", registry=registry)(plain),
}


@pytest.mark.parametrize("role", DECLARATIONS)
def test_a_function_that_fails_for_a_secret(event_injector, registry, tracker, role):
    if role not in ("plain", "kwargs", "when"):
        opkit.reconcile("secrets", registry=registry)(lambda: None)
    DECLARATIONS[role](registry)
    op = event_injector(registry)
    stored = op.add(secret())
    op.drain()
    op.delete(stored)
    op.drain()
    tracker.check()


WRITES = {
    "create": lambda cluster: cluster.create(secret("Invalid Name", "stringData")),
    "apply": lambda cluster: cluster.apply(secret("Invalid Name")),
    "sync": lambda cluster: cluster.sync([secret("Invalid Name")]),
    "replace": lambda cluster: cluster.replace(secret("missing")),
    "patch": lambda cluster: cluster.patch("secrets", "missing", None, {"data": {"password": PASSWORD}}),
}


@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("ending", ["chained", "group", "own logger"])
def test_a_write_of_a_secret_that_fails(webapps, tracker, write, ending):
    async def reconcile(cluster):
        try:
            await WRITES[write](cluster)
        except Exception as error:
            if ending != "own logger":
                raise RuntimeError("no login") from error
            logging.getLogger("mine").exception("No login.")

    async def in_group(cluster):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(reconcile(cluster))

    op = webapps(in_group if ending == "group" else reconcile, owns=["secrets"])
    op.add("webapps", "shop")
    op.drain()
    tracker.check()


@pytest.mark.parametrize("write", WRITES)
def test_a_plain_handler_can_pass_an_error_to_a_tracker_without_logging_it(webapps, write):
    captured = []

    def reconcile(cluster):
        try:
            WRITES[write](cluster)
        except Exception as error:
            captured.append(leaks(frames_of(error)))

    op = webapps(reconcile, owns=["secrets"])
    op.add("webapps", "shop")
    op.drain()
    assert captured == [[]]


@pytest.mark.parametrize("write", WRITES)
def test_an_async_handler_can_pass_an_error_to_a_tracker_without_logging_it(webapps, write):
    captured = []

    async def reconcile(cluster):
        try:
            await WRITES[write](cluster)
        except Exception as error:
            captured.append(leaks(frames_of(error)))

    op = webapps(reconcile, owns=["secrets"])
    op.add("webapps", "shop")
    op.drain()
    assert captured == [[]]


def test_an_ambiguous_lookup_of_a_secret(webapps, registry):
    opkit.references("secrets", of="webapps", registry=registry)(lambda: [("east", "db"), ("west", "db")])
    captured = []

    async def reconcile(secondary):
        try:
            secondary("secrets", "db")
        except LookupError as error:
            captured.append(leaks(frames_of(error)))

    op = webapps(reconcile)
    for namespace in ("east", "west"):
        op.add("secrets", "db", namespace, data={"password": PASSWORD})
    op.add("webapps", "shop")
    op.drain()
    assert captured == [[]]


def test_a_secret_that_fails_validation(webapps, registry, tracker):
    class Data(pydantic.BaseModel):
        password: int

    @opkit.resource("secrets.v1", crd=False, registry=registry)
    class Login(opkit.Object):
        data: Data

    async def reconcile(cluster):
        assert (await cluster.get(Login, "db")).data

    op = webapps(reconcile)
    op.add(secret())
    op.add("webapps", "shop")
    op.drain()
    tracker.check()


def test_the_traceback_keeps_its_lines_and_the_handlers_variables(webapps, caplog):
    async def reconcile(name):
        raise RuntimeError("the vault is down")

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    (first,) = [record.exc_info[2] for record in caplog.records if record.exc_info]
    *ours, handler = traceback.StackSummary.extract(traceback.walk_tb(first), capture_locals=True)
    assert handler.locals == {"name": "'shop'"}
    assert ours
    assert all("await" in frame.line for frame in ours)
    assert [frame.line for frame in traceback.extract_tb(first)] == [frame.line for frame in (*ours, handler)]


def test_another_record_factory_keeps_working(webapps, caplog):
    previous = logging.getLogRecordFactory()

    def make(*args, **kwargs):
        record = logging.LogRecord(*args, **kwargs)
        record.team = "shop"
        return record

    logging.setLogRecordFactory(make)
    try:
        webapps(takes_all).drain()
        logging.getLogger("mine").warning("Hello.")
    finally:
        logging.setLogRecordFactory(previous)
    assert caplog.records[-1].team == "shop"
