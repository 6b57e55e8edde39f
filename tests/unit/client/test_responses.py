"""Test the messages for exceptions from the HTTP client."""

import aiohttp
import pytest
from yarl import URL

from opkit._client.transport.responses import error_message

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
