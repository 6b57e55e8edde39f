"""Test that the supervisor, which has no API server connection, delegates token reviews to its workers."""

import asyncio
import socket
import types

from opkit._cli.supervisor.child import Child
from opkit._cli.supervisor.endpoints import MergedRoutes
from opkit._cli.supervisor.link import accept
from opkit._cli.supervisor.worker import WorkerInfo
from opkit._endpoints.server.listeners import serving
from opkit._endpoints.status.token_review import internal_route_group


class Server:
    """Fake an API server with one valid token, whose user is authorized."""

    async def create(self, resource, body):
        if resource.plural == "tokenreviews":
            return {"status": {"authenticated": body["spec"]["token"] == "right", "user": {"username": "ann"}}}
        return {"status": {"allowed": True}}


def child(number):
    return Child(WorkerInfo(number, f"place/{number}", -1, -1), lambda progress: None)


def test_first_responding_worker_reviews_the_token():

    async def main():
        ours, theirs = socket.socketpair()
        silent, working = child(1), child(2)
        judge = MergedRoutes([silent, working]).token_reviewer("/opkit")
        with ours, theirs:
            assert (await judge("early", 0.0))[0] == 500
            working._link = ours
            async with serving([internal_route_group(types.SimpleNamespace(cluster=Server()))]) as runner:

                async def answer(token):
                    asking = asyncio.create_task(judge(token, 0.0))
                    connection = await asyncio.to_thread(accept, theirs)
                    await asyncio.get_running_loop().connect_accepted_socket(runner.server, connection)
                    return await asking

                assert await answer("right") is None
                assert await answer("wrong") == (401, "invalid token")

    asyncio.run(main())
