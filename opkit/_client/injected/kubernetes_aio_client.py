"""Create the `kubernetes.aio` client that handlers receive."""

import functools

from kubernetes.aio import client

from opkit._client.injected import async_client

new_client = functools.partial(async_client.new_client, client)
