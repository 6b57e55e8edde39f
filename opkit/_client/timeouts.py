"""Define the client's default timeouts in seconds, which the simulated network of `opkit.testing` also uses."""

# `settings.kopf.networking` overrides these two. `REQUEST_TIMEOUT` is also kopf's default.
REQUEST_TIMEOUT = 300.0
CONNECT_TIMEOUT = 30.0

# The API server ends a request after 60 s, so a response that takes longer is lost.
RESPONSE_TIMEOUT = 70.0

# For one discovery request, so that a hanging API does not block the others.
DISCOVERY_TIMEOUT = 15.0
