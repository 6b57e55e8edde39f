"""Test what unusual arguments of `cluster` mean. The conformance suite checks that they mean the same over HTTP."""

import enum

import pytest

import opkit

Word = enum.Enum("Word", {"WEB": "web", "DEFAULT": "default"}, type=str)
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "new"}}


class SelectorBuilder:
    def __str__(self):
        return "app=web"


@pytest.fixture
def run(event_injector):
    """Return a function that runs a reconcile handler once, and raises its error."""

    def run(handler):
        registry = opkit.Registry()
        opkit.reconcile("configmaps", registry=registry)(handler)
        op = event_injector(registry)
        op.add("secrets", "web", labels={"app": "web"})
        op.add("secrets", "db")
        op.add("configmaps", "handled")
        op.drain()
        (call,) = op.calls()
        if call.error:
            raise call.error
        return op

    return run


def test_values_with_one_meaning_are_converted(run):
    async def reconcile(cluster):
        web = await cluster.get("secrets", Word.WEB, Word.DEFAULT)
        for labels in ({"app": "web"}, {"app": Word.WEB}, b"app=web", SelectorBuilder()):
            assert await cluster.list("secrets", Word.DEFAULT, labels) == [web]
        for fields in ({"metadata.name": Word.WEB}, "metadata.name = web", "metadata.name=web, "):
            assert await cluster.list("secrets", "default", field_selector=fields) == [web]
        assert await cluster.list("namespaces", "ignored")

    run(reconcile)


def test_a_url_has_the_value_of_an_enum():
    name = enum.Enum("Name", {"A": "only-an-enum"}, type=str).A
    assert opkit.Resource("", "v1", "pods").path("a", name) == "/api/v1/namespaces/a/pods/only-an-enum"


def test_an_enum_keeps_the_field_manager_that_stored_objects_have(run):
    async def reconcile(cluster):
        stored = await cluster.apply({**SECRET, "stringData": {"a": "b"}}, manager=Word.WEB)
        assert stored.metadata["managedFields"][0]["manager"] == "Word.WEB"

    run(reconcile)


def test_mistakes_name_their_cause(run):
    async def reconcile(cluster):
        for request, error, text in [
            (cluster.list("secrets", ""), ValueError, "can't be the namespace"),
            (cluster.list("secrets", "default", ["app=web"]), opkit.ApiError, "400 .* must be a string"),
            (cluster.delete("secrets", "web", uid=1, missing_ok=True), opkit.ApiError, "400 .* metadata.uid"),
            (cluster.patch("secrets", "web", None, {}, "apply"), ValueError, "one of merge, json, strategic"),
            (cluster.patch("secrets", "web", None, None), opkit.ApiError, "415 .* pass a dict"),
            (cluster.apply(SECRET, manager="a" * 129), opkit.Invalid, "fieldManager"),
            (cluster.apply(SECRET, owner="handled"), TypeError, "pass the handler's body"),
        ]:
            with pytest.raises(error, match=text):
                await request

    run(reconcile)


def test_an_event_in_an_impossible_namespace_is_logged_and_delays_no_other(run, caplog):
    async def reconcile(event):
        event("First", "lost", about={"kind": "Secret", "metadata": {"name": "a", "namespace": "a/b"}})
        event("Second", "posted")

    caplog.set_level("DEBUG", "opkit")
    assert [event["reason"] for event in run(reconcile).list("events")] == ["Second"]
    assert "can't be the namespace" in caplog.text
