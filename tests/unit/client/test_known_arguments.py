"""Test that login handlers receive only the arguments that they declare."""

import asyncio

import pytest

from opkit._client.transport.kopf_logins import dropping_unknown_arguments


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_wrapper_passes_only_declared_arguments_and_keeps_the_name(is_async):

    async def asynchronous(logger, memo=None):
        return logger, memo

    def plain(logger, memo=None):
        return logger, memo

    function = dropping_unknown_arguments(asynchronous if is_async else plain)
    given = {"logger": "l", "settings": "s"}
    found = asyncio.run(function(**given)) if is_async else function(**given)
    assert found == ("l", None) and function.__name__ in ("asynchronous", "plain")


def test_function_with_kwargs_is_not_wrapped():

    def login(**given):
        return given

    assert dropping_unknown_arguments(login) is login
