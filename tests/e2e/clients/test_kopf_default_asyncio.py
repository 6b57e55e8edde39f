"""Repeat the tests of hosted kopf handlers' default clients with `kubernetes_asyncio`, which only this tier has."""

import pytest

from tests.integration.cli.test_kopf_default_clients import (
    run,
    test_the_default_client_follows_the_context_and_a_rotated_token,
    test_with_a_login_handler_a_configured_default_is_kept,
)

__all__ = [
    "run",
    "test_the_default_client_follows_the_context_and_a_rotated_token",
    "test_with_a_login_handler_a_configured_default_is_kept",
]


@pytest.fixture
def library():
    return "kubernetes_asyncio"
