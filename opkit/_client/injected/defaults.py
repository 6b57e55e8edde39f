"""Configure the default clients of Kubernetes libraries for hosted kopf handlers, as kopf's built-in login does."""

import importlib
import sys
import urllib.parse

from opkit._client.injected.credentials import ClientCredentials, CredentialSource
from opkit._client.transport.responses import ServerWarnings
from opkit._logging import get_logger
from opkit.errors import CredentialsError

logger = get_logger("opkit.cluster")


def configure_defaults(source: CredentialSource, *, replace: bool) -> None:
    """
    Make `CoreV1Api()` and the like use the operator's credentials, in `kubernetes` and `kubernetes_asyncio`.

    kopf has imported each library that is installed. Without `replace`, a default configuration that the user's code
    has loaded is kept.
    """
    credentials = None
    for library in ("kubernetes", "kubernetes_asyncio"):
        client = getattr(sys.modules.get(library), "client", None)
        if client is None or (not replace and client.Configuration._default is not None):
            continue
        try:
            credentials = credentials or ClientCredentials(source, None, ServerWarnings())
        except CredentialsError:
            return  # a login handler's aiohttp session is of no use to the libraries
        except OSError as error:
            logger.warning(
                "The default %s client has no credentials, because it needs them as files: %s", library, error
            )
            continue
        module = importlib.import_module(f"{__package__}.{library}_client")
        loaded, own = client.Configuration._default, module.new_configuration(credentials)
        if loaded is not None and _address(loaded.host) != _address(own.host):
            logger.warning(
                "The handlers have configured the %s library for %s, but the operator connects to %s. Clients that "
                "they have already created still use the other cluster; create them in handlers, or select the "
                "cluster with the current context of KUBECONFIG.",
                *(library, _address(loaded.host), _address(own.host)),
            )
        client.Configuration.set_default(own)


def _address(url: str) -> str:
    """Return a server's host and port, without a user or a path, which may be secret."""
    return urllib.parse.urlsplit(url).netloc.rpartition("@")[2].lower().removesuffix(":443")
