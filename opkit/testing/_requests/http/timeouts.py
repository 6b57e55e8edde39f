"""Tell the simulated network how long the sender of the current request waits for a response."""

from contextvars import ContextVar

from opkit._client.timeouts import RESPONSE_TIMEOUT

response_timeout: ContextVar[float] = ContextVar("response_timeout", default=RESPONSE_TIMEOUT)
"""The timeout in seconds. kopf and the handlers' own clients have another one than opkit's client."""
