"""Give the requests of an injected client the timeouts of `cluster`, unless the handler has passed its own."""

import urllib.parse
from typing import Any

import aiohttp

from opkit._client.injected.writes import is_connection
from opkit._client.timeouts import Timeouts
from opkit._core.config.settings import Settings


def add_timeouts(library: str, api: Any, settings: Settings) -> None:
    """Add timeouts to a library's client. pykube has a shorter one of its own."""
    if library == "pykube":
        return
    timeouts = Timeouts.of(settings.touched_kopf)
    plain = api.rest_client.request

    def request(method: str, url: str, *arguments: Any, **options: Any) -> Any:
        if options.get("_request_timeout") is None:
            is_endless = _is_stream(url, options.get("query_params") or ())
            total, read = (None, None) if is_endless else timeouts.total_and_read(is_list=method == "GET")
            if library == "kubernetes":
                options["_request_timeout"] = (timeouts.connect or None, read or total or None)
            else:
                options["_request_timeout"] = aiohttp.ClientTimeout(total, timeouts.connect, read)
        elif library == "kubernetes.aio" and isinstance(pair := options["_request_timeout"], tuple):
            # The library documents a pair, but passes it on as it is.
            options["_request_timeout"] = aiohttp.ClientTimeout(connect=pair[0], sock_read=pair[1])
        return plain(method, url, *arguments, **options)

    api.rest_client.request = request


def _is_stream(url: str, separate_query: Any) -> bool:
    """Return whether a response may be silent for any time, as a watch or a followed log may."""
    parts = urllib.parse.urlsplit(url)
    query = dict(urllib.parse.parse_qsl(parts.query)) | dict(separate_query)
    is_followed = any(str(query.get(name)).lower() in ("true", "1") for name in ("watch", "follow"))
    return is_followed or is_connection(parts.path)
