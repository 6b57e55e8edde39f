"""Test authorizing status API requests with TokenReview and SubjectAccessReview."""

import asyncio
import datetime
import logging
import random
import types

import pytest

from opkit._endpoints.status.token_review import ReviewCache, Reviewer
from opkit.errors import Unreachable
from tests.support.internals import ClusterStore, SimulatedCluster


class Server:
    """Fake an API server's responses to both reviews."""

    def __init__(self, users=("ann", "bob"), allowed=("ann",), error=None):
        self.users, self.allowed, self.error = users, allowed, error
        self.asked = []

    async def create(self, resource, body):
        self.asked.append((resource.plural, body["spec"]))
        if self.error is not None:
            raise self.error
        if resource.plural == "tokenreviews":
            name = body["spec"]["token"].removeprefix("token-of-")
            user = {"username": name, "uid": "u", "groups": ["g"], "extra": {"scopes": ["s"]}}
            return {"status": {"authenticated": True, "user": user} if name in self.users else {"error": "unknown"}}
        return {"status": {"allowed": body["spec"]["user"] in self.allowed}}


def reviewer_for(cluster):
    return Reviewer(types.SimpleNamespace(cluster=cluster))


def review_once(cluster, token):
    return asyncio.run(reviewer_for(cluster)(token))


def test_access_review_includes_all_user_attributes():
    server = Server()
    assert review_once(server, "token-of-ann") is None
    assert server.asked == [
        ("tokenreviews", {"token": "token-of-ann"}),
        (
            "subjectaccessreviews",
            {
                "user": "ann",
                "uid": "u",
                "groups": ["g"],
                "extra": {"scopes": ["s"]},
                "nonResourceAttributes": {"path": "/opkit", "verb": "get"},
            },
        ),
    ]


def test_unknown_token_gets_401_and_unauthorized_user_403():
    assert review_once(Server(), "token-of-eve") == (401, "invalid token")
    assert review_once(Server(), "token-of-bob") == (
        403,
        "bob is not authorized: the user needs the RBAC verb get on the non-resource URL /opkit",
    )


@pytest.mark.parametrize("token", ["", "sécret"])
def test_malformed_token_is_rejected_without_a_review(token):
    """The server would reject the review request instead of the token."""
    server = Server()
    assert review_once(server, token)[0] == 401
    assert not server.asked


def test_unreachable_server_is_logged_once_per_outage(caplog):
    """The response reveals nothing about the cluster."""
    caplog.set_level(logging.WARNING, "opkit.http")
    server = Server(error=Unreachable("no response from 10.1.2.3"))
    review = reviewer_for(server)

    async def main():
        found = [await review("token-of-ann") for _ in range(3)]
        server.error = None
        assert await review("token-of-ann") is None
        server.error = Unreachable("no response from 10.1.2.3")
        return [*found, await review("token-of-ann")]

    assert {status for status, message in asyncio.run(main()) if "10.1.2.3" not in message} == {500}
    assert [record.getMessage() for record in caplog.records] == [
        "Cannot review a status API token with the API server: no response from 10.1.2.3"
    ] * 2


def test_missing_review_api_is_logged_with_an_alternative(caplog):
    store = ClusterStore(lambda: datetime.datetime.now(datetime.UTC), random.Random(0))
    assert review_once(SimulatedCluster(store), "any")[0] == 500
    (record,) = caplog.records
    assert record.getMessage().endswith(
        "the API server has no TokenReview or SubjectAccessReview API; use --ui-token FILE instead"
    )


def test_tokens_are_rejected_until_the_operator_is_connected():
    """The listener opens before the operator has logged in."""
    assert review_once(None, "token-of-ann") == (500, "the operator is not connected to the API server yet")


class Asked:
    """Record the reviewed tokens, and return a fixed result."""

    def __init__(self, refusal=None):
        self.refusal = refusal
        self.tokens = []

    async def __call__(self, token):
        self.tokens.append(token)
        await asyncio.sleep(0)
        return self.refusal


@pytest.mark.parametrize(("refusal", "seconds"), [(None, 60), ((401, "no"), 5), ((403, "no"), 5), ((500, "no"), 5)])
def test_success_is_cached_for_a_minute_and_failure_for_five_seconds(refusal, seconds):
    asked = Asked(refusal)
    reviews = ReviewCache(asked)

    async def main():
        return [await reviews("a", now) for now in (0.0, seconds - 0.1, seconds, seconds + 0.1)]

    assert asyncio.run(main()) == [refusal] * 4
    assert len(asked.tokens) == 2


def test_concurrent_requests_share_one_review():
    asked = Asked()
    reviews = ReviewCache(asked)

    async def main():
        await asyncio.gather(*(reviews(token, 0.0) for token in "aabab"))

    asyncio.run(main())
    assert sorted(asked.tokens) == ["a", "b"]


def test_review_cache_is_bounded():
    reviews = ReviewCache(Asked((401, "no")))

    async def main():
        for number in range(1100):
            await reviews(str(number), 0.0)

    asyncio.run(main())
    assert len(reviews._known) == 1000
