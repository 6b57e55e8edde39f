"""Test client annotations, given as classes or strings, with and without the library imported."""

import typing
from typing import Annotated, Any, Optional

import kubernetes.client
import pykube
import pytest

from opkit._registry.declarations.signature import HandlerRole, read_signature


def annotated(annotation, **names):
    """Return a handler whose parameter `api` has this annotation, in a module with these globals."""
    namespace = dict(names)
    exec("def f(logger, api): ...", namespace)
    namespace["f"].__annotations__["api"] = annotation
    return namespace["f"]


@pytest.mark.parametrize(
    "annotation, names, library",
    [
        pytest.param(kubernetes.client.ApiClient, {}, "kubernetes", id="kubernetes-class"),
        pytest.param(pykube.HTTPClient, {}, "pykube", id="pykube-class"),
        pytest.param("kubernetes.client.ApiClient", {"kubernetes": kubernetes}, "kubernetes", id="dotted-text"),
        pytest.param("k8s.ApiClient", {"k8s": kubernetes.client}, "kubernetes", id="text-with-alias"),
        pytest.param("Client", {"Client": pykube.HTTPClient}, "pykube", id="renamed-import"),
        pytest.param("kubernetes.client.ApiClient", {}, "kubernetes", id="for-type-checkers-only-dotted"),
        pytest.param("ApiClient", {}, "kubernetes", id="for-type-checkers-only-bare"),
        pytest.param("pykube.HTTPClient", {}, "pykube", id="for-type-checkers-only-pykube"),
        pytest.param("HTTPClient | None", {}, "pykube", id="text-of-a-union"),
        pytest.param(Optional[pykube.HTTPClient], {}, "pykube", id="optional"),  # noqa: UP045 - users write this form
        pytest.param(pykube.HTTPClient | None, {}, "pykube", id="union"),
        pytest.param(Annotated[pykube.HTTPClient, "x"], {}, "pykube", id="annotated"),
        pytest.param(typing.ForwardRef("pykube.HTTPClient"), {}, "pykube", id="forward-reference"),
    ],
)
def test_client_annotation_injects_that_librarys_client(annotation, names, library):
    signature = read_signature(annotated(annotation, **names), HandlerRole.RECONCILE)
    assert (signature.clients, signature.object_argument, signature.problems) == (
        (("api", library),),
        None,
        (),
    )


@pytest.mark.parametrize(
    "annotation, names",
    [
        pytest.param(dict[str, Any], {}, id="generic-alias"),
        pytest.param(dict, {}, id="class"),
        pytest.param("Body", {}, id="unknown-text"),
        pytest.param("Any", {"Any": Any}, id="any"),
        pytest.param("not an expression", {}, id="nonsense"),
        pytest.param("ApiClient", {"ApiClient": dict}, id="another-class-of-that-name"),
    ],
)
def test_parameter_with_another_annotation_receives_the_object(annotation, names):
    signature = read_signature(annotated(annotation, **names), HandlerRole.RECONCILE)
    assert (signature.clients, signature.object_argument, signature.problems) == ((), "api", ())


@pytest.mark.parametrize(
    "annotation, message",
    [
        pytest.param(kubernetes.client.CoreV1Api, "kubernetes.client.ApiClient", id="kubernetes"),
        pytest.param("kubernetes.client.CoreV1Api", "kubernetes.client.ApiClient", id="kubernetes-text"),
        pytest.param(pykube.Pod, "pykube.HTTPClient", id="pykube"),
    ],
)
def test_other_classes_of_a_client_library_are_rejected(annotation, message):
    (problem,) = read_signature(annotated(annotation), HandlerRole.RECONCILE).problems
    assert f"the available client is {message}" in problem


@pytest.mark.parametrize("role", [HandlerRole.ACTIVITY, HandlerRole.SECONDARY])
def test_activities_and_mappers_cannot_take_a_client(role):
    (problem,) = read_signature(annotated("ApiClient"), role).problems
    assert "asks for a kubernetes client" in problem


ASYNC_CLIENT = "kubernetes_asyncio.client.ApiClient"


def library_class(name):
    """Stand in for a class of `kubernetes_asyncio`, which this tier does not install."""
    return type(name, (), {"__module__": "kubernetes_asyncio.client"})


@pytest.mark.parametrize("annotation", [ASYNC_CLIENT, library_class("ApiClient")])
def test_only_an_async_handler_gets_the_async_client(annotation):
    async def handler(api: annotation): ...

    assert read_signature(handler, HandlerRole.RECONCILE).clients == (("api", "kubernetes_asyncio"),)
    (problem,) = read_signature(annotated(annotation), HandlerRole.RECONCILE).problems
    assert "is not async; define it with `async def`" in problem


@pytest.mark.parametrize("is_text", [False, True])
def test_the_official_async_client_is_not_taken_for_the_blocking_one(is_text):
    client = pytest.importorskip("kubernetes.aio.client")
    annotation = "kubernetes.aio.client.ApiClient" if is_text else client.ApiClient

    async def handler(api: annotation): ...

    assert read_signature(handler, HandlerRole.RECONCILE).clients == (("api", "kubernetes.aio"),)
    (problem,) = read_signature(annotated(annotation), HandlerRole.RECONCILE).problems
    assert "asks for a kubernetes.aio client, but is not async" in problem
    (problem,) = read_signature(annotated(client.CoreV1Api), HandlerRole.RECONCILE).problems
    assert "the available client is kubernetes.aio.client.ApiClient" in problem


def test_an_api_class_of_the_async_client_is_rejected():
    (problem,) = read_signature(annotated(library_class("CoreV1Api")), HandlerRole.RECONCILE).problems
    assert f"the available client is {ASYNC_CLIENT}" in problem


def test_a_model_of_the_async_client_is_rejected():
    client = pytest.importorskip("kubernetes_asyncio.client")

    async def handler(pod: client.V1Pod): ...

    (problem,) = read_signature(handler, HandlerRole.RECONCILE).problems
    assert "import it from kubernetes.client" in problem
