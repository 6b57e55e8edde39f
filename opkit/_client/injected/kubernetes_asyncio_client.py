"""Create the `kubernetes_asyncio` client that handlers receive."""

import functools

from kubernetes_asyncio import client

from opkit._client.injected import async_client

new_configuration = functools.partial(async_client.new_configuration, client)
new_client = functools.partial(async_client.new_client, client)
