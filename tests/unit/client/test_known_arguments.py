"""Login handlers are called with what they ask for."""

import asyncio

import pytest

from opkit._client.transport.kopf_logins import taking_only_known


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_a_function_gets_what_it_has_parameters_for(is_async):
    """And stays what it is, async or not, with its name."""

    async def asynchronous(logger, memo=None):
        return logger, memo

    def plain(logger, memo=None):
        return logger, memo

    function = taking_only_known(asynchronous if is_async else plain)
    given = {"logger": "l", "settings": "s"}
    found = asyncio.run(function(**given)) if is_async else function(**given)
    assert found == ("l", None) and function.__name__ in ("asynchronous", "plain")


def test_one_that_takes_all_is_left_alone():
    """It may want just what it does not name."""

    def login(**given):
        return given

    assert taking_only_known(login) is login
