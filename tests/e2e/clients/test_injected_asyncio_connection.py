"""Repeat the connection tests of the other injected clients with the async ones."""

import inspect

import pytest

from tests.integration.client import test_like_kubectl
from tests.integration.client.test_like_kubectl import connect, no_retries

__all__ = ["connect", "no_retries"]

globals().update(
    (name, test)
    for name, test in vars(test_like_kubectl).items()
    if name.startswith("test_") and "connect" in inspect.signature(test).parameters
)


@pytest.fixture(params=["kubernetes.aio", "kubernetes_asyncio"])
def client(request):
    pytest.importorskip(request.param)
    return request.param
