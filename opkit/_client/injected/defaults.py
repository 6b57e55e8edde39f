"""Configure the default clients of Kubernetes libraries for hosted kopf handlers, as kopf's built-in login does."""

from __future__ import annotations

import contextlib
import sys

from opkit._client.injected.clients import CredentialSource, make_client
from opkit.errors import CredentialsError


def configure_defaults(source: CredentialSource, *, replace: bool) -> None:
    """
    Make `kubernetes.client.CoreV1Api()` and the like use the operator's credentials, if the library is imported.

    Without `replace`, a default configuration that the user's code has loaded is kept.
    """
    client = getattr(sys.modules.get("kubernetes"), "client", None)
    if client is not None and (replace or client.Configuration._default is None):
        with contextlib.suppress(CredentialsError):  # a login handler's aiohttp session is of no use to the library
            client.Configuration.set_default(make_client("kubernetes", source).configuration)
