"""Test when the cache takes the place of reading a create-only child."""

import base64
import itertools

import pytest

import opkit
from tests.support.internals import ProcessConnection

APP = ("apps", "a")
SECRET = ("secrets", "s0")


class Scene:
    """Run a handler that lists ten create-only Secrets, with a new password in each run."""

    def __init__(self, registry, event_injector, mocker, wrap, owns="secrets"):
        self.passwords = []
        self.before = None
        numbers = itertools.count()

        @opkit.reconcile("apps.v1.example.com", owns=[owns], registry=registry)
        async def reconcile(cluster):
            if self.before is not None:
                await self.before(cluster)
            common = {"apiVersion": "v1", "kind": "Secret", "stringData": {"password": str(next(numbers))}}
            secrets = [{**common, "metadata": {"name": f"s{number}"}} for number in range(10)]
            first, *_ = await cluster.sync([wrap(opkit.create_only(secret)) for secret in secrets])
            self.passwords.append(base64.b64decode(first["data"].pop("password")).decode())

        self.op = event_injector(registry)
        self.op.add(*APP)
        self.op.drain()
        self._get = mocker.spy(self.op.store, "get")

    @property
    def reads(self):
        return sum(call.args[0].kind.plural == "secrets" for call in self._get.call_args_list)


@pytest.fixture(params=[lambda child: child, opkit.retain], ids=["owned", "retained"])
def scene(request, registry, event_injector, mocker):
    return Scene(registry, event_injector, mocker, request.param)


@pytest.fixture
def lag(scene, monkeypatch):
    """Make the watch of Secrets lag as on a cluster, where opkit can't know about it."""
    monkeypatch.setattr(ProcessConnection, "has_injected_fault", lambda *_: False)
    scene.op.watch("secrets").hold()


def test_unchanged_children_are_not_read_even_after_a_restart(scene):
    scene.op.fail("get", "secrets").delay(1, n=100)
    scene.op.trigger(APP)
    scene.op.trigger(APP)
    scene.op.restart()
    scene.op.drain()
    assert scene.passwords == ["0"] * 4 and scene.reads == 0 and len(scene.op.writes()) == 10


def test_a_metadata_only_watch_does_not_replace_the_read(registry, event_injector, mocker):
    scene = Scene(registry, event_injector, mocker, opkit.retain, opkit.watch("secrets", metadata_only=True))
    scene.op.trigger(APP)
    assert scene.passwords == ["0", "0"] and scene.reads == 10


def test_an_injected_error_still_reaches_the_read(scene):
    scene.op.fail("get", "secrets").once(403)
    scene.op.trigger(APP)
    assert isinstance(scene.op.calls()[-1].error, opkit.Forbidden)


def test_a_rotated_password_is_not_overwritten_and_reaches_the_handler(scene, lag):
    scene.op.modify(SECRET, {"stringData": {"password": "rotated"}})
    scene.op.trigger(APP)
    scene.op.watch("secrets").release()
    scene.op.drain()
    assert scene.passwords[-1] == "rotated" and len(scene.op.writes()) == 10


@pytest.mark.parametrize("change", ["deleted", "rotated"])
def test_an_old_password_does_not_return_after_a_run_has_seen_a_newer_one(scene, lag, change):
    if change == "deleted":
        scene.op.delete(SECRET)
    else:
        scene.op.modify(SECRET, {"stringData": {"password": "1"}})
    scene.before = lambda cluster: cluster.get(*SECRET, missing_ok=True)
    scene.op.trigger(APP)
    scene.before = None
    scene.op.trigger(APP)
    assert set(scene.passwords[1:]) == {"1"}
    scene.op.watch("secrets").release()
    scene.op.drain()
    reads = scene.reads
    scene.op.trigger(APP)
    assert scene.passwords[-1] == "1" and scene.reads == reads
