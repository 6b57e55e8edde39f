"""Test the messages for exceptions from the HTTP client, and which responses are retried."""

import aiohttp
import pytest
from yarl import URL

from opkit._client.transport.responses import error_message, is_transient
from opkit._client.transport.retries import has_unknown_outcome
from opkit.errors import ApiError

REQUEST = aiohttp.RequestInfo(URL("http://a/"), "GET", {}, URL("http://a/"))


@pytest.mark.parametrize(
    ("error", "said"),
    [
        (OSError("refused"), "refused"),
        (TimeoutError(), "TimeoutError"),
        (aiohttp.TooManyRedirects(REQUEST, ()), "TooManyRedirects"),
        (aiohttp.ClientResponseError(REQUEST, (), message="no proxy"), "no proxy"),
    ],
    ids=["text", "none", "fields without text", "fields with text"],
)
def test_error_message_falls_back_to_the_class_name(error, said):
    assert error_message(error) == said


@pytest.mark.rule("7.14")
@pytest.mark.parametrize(
    ("message", "is_retried"),
    [
        ("failed to create typed patch object: .spec.x: field not declared in schema", False),
        ("failed to convert to unversioned: unable to convert unstructured object to /v1, Kind=Secret", False),
        ("map: map[value:1] does not contain declared merge key: name", False),
        ("etcdserver: request timed out", True),
        ("failed to convert new object to proper version: conversion webhook for a.io/v1, Kind=A failed", True),
        ('Internal error occurred: failed calling webhook "a": failed to create typed patch object', True),
    ],
)
def test_a_500_is_retried_unless_the_body_is_unparsable(message, is_retried):
    error = ApiError.of(500, message=message)
    assert (is_transient(error), has_unknown_outcome(error)) == (is_retried, is_retried)
