"""Tokens of Kubernetes: the API server says whose they are, and whether these users may see the state."""

import asyncio
import datetime
import logging
import random
import types

import pytest

from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import Store
from opkit._endpoints.status.token_review import Reviewer, Reviews
from opkit.errors import Unreachable


class Server:
    """What an API server answers to the two questions."""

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


def asker(cluster):
    return Reviewer(types.SimpleNamespace(cluster=cluster))


def ask(cluster, token):
    return asyncio.run(asker(cluster)(token))


def test_the_server_says_who_may_see_it():
    """Who is known and has the right; it is asked about the user as a whole."""
    server = Server()
    assert ask(server, "token-of-ann") is None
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


def test_who_is_refused_reads_what_is_missing():
    """A token that nobody has, and a user without the right."""
    assert ask(Server(), "token-of-eve") == (401, "invalid token")
    assert ask(Server(), "token-of-bob") == (403, "bob is not authorized: it needs the verb get on the path /opkit")


@pytest.mark.parametrize("token", ["", "sécret"])
def test_what_can_be_no_token_is_not_asked_about(token):
    """The server would call the question wrong, not the token."""
    server = Server()
    assert ask(server, token)[0] == 401
    assert not server.asked


def test_a_server_that_gives_no_answer_is_told_of_once(caplog):
    """In one line; and again when it is about something else. Who asks learns nothing of the cluster."""
    caplog.set_level(logging.WARNING, "opkit.doors")
    server = Server(error=Unreachable("no response from 10.1.2.3"))
    review = asker(server)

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


def test_a_server_that_does_not_know_reviews_is_told_of_plainly(caplog):
    """As the simulated one, and one without this API."""
    store = Store(lambda: datetime.datetime.now(datetime.UTC), random.Random(0))
    assert ask(SimulatedCluster(store), "any")[0] == 500
    (record,) = caplog.records
    assert record.getMessage().endswith(
        "the review APIs are not served, as on the embedded server; use --page-token FILE"
    )


def test_before_there_is_a_connection_nobody_is_let_in():
    """The door opens before the operator has logged in."""
    assert ask(None, "token-of-ann") == (500, "the operator is not connected yet")


class Asked:
    """Counts the questions."""

    def __init__(self, refusal=None):
        self.refusal = refusal
        self.tokens = []

    async def __call__(self, token):
        self.tokens.append(token)
        await asyncio.sleep(0)
        return self.refusal


@pytest.mark.rule("16.5")
@pytest.mark.parametrize(("refusal", "seconds"), [(None, 60), ((401, "no"), 5), ((403, "no"), 5), ((500, "no"), 5)])
def test_verdicts_are_remembered(refusal, seconds):
    """Those that let in for a minute, others for as long as it takes to try again."""
    asked = Asked(refusal)
    reviews = Reviews(asked)

    async def main():
        return [await reviews("a", now) for now in (0.0, seconds - 0.1, seconds, seconds + 0.1)]

    assert asyncio.run(main()) == [refusal] * 4
    assert len(asked.tokens) == 2


def test_requests_that_come_together_are_one_question():
    """A page begins with several of them."""
    asked = Asked()
    reviews = Reviews(asked)

    async def main():
        await asyncio.gather(*(reviews(token, 0.0) for token in "aabab"))

    asyncio.run(main())
    assert sorted(asked.tokens) == ["a", "b"]


def test_verdicts_are_not_remembered_for_ever():
    """Or those who guess would fill the memory."""
    reviews = Reviews(Asked((401, "no")))

    async def main():
        for number in range(1100):
            await reviews(str(number), 0.0)

    asyncio.run(main())
    assert len(reviews._known) == 1000
