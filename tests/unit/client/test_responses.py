"""What kopf's client raises, in words."""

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
def test_an_error_says_something(error, said):
    """Its class, where it has no words of its own."""
    assert error_message(error) == said
