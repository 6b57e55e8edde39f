"""Define the client's default timeouts in seconds, which the simulated network of `opkit.testing` also uses."""

from typing import Any, NamedTuple

# `settings.kopf.networking` overrides these two. `REQUEST_TIMEOUT` is also kopf's default.
REQUEST_TIMEOUT = 300.0
CONNECT_TIMEOUT = 30.0

# The API server ends a request after 60 s, so a response that takes longer is lost.
RESPONSE_TIMEOUT = 70.0

# For one discovery request, so that a hanging API does not block the others.
DISCOVERY_TIMEOUT = 15.0


class Timeouts(NamedTuple):
    request: float | None = REQUEST_TIMEOUT
    connect: float = CONNECT_TIMEOUT

    @classmethod
    def of(cls, kopf_settings: Any) -> Timeouts:
        """Read the timeouts from kopf's settings, which are `None` if the operator has not used them."""
        if (networking := getattr(kopf_settings, "networking", None)) is None:
            return cls()
        connect = networking.connect_timeout
        return cls(networking.request_timeout, CONNECT_TIMEOUT if connect is None else connect)

    def total_and_read(self, read: float | None = None, *, is_list: bool) -> tuple[float | None, float | None]:
        """Return the total and the read timeout of a request that has no total timeout of its own."""
        if self.request != REQUEST_TIMEOUT:
            return self.request, read
        if is_list:
            return self.request, read or RESPONSE_TIMEOUT
        return RESPONSE_TIMEOUT, read
