"""Create the pykube client that handlers receive."""

from typing import Any

import pykube
from pykube.http import KubernetesHTTPAdapter

from opkit._client.auth.connection_info import ConnectionInfo, without_userinfo
from opkit._client.injected import pools
from opkit._client.injected.configuration import proxy_of
from opkit._client.injected.credentials import ClientCredentials
from opkit._client.injected.writes import OnWrite, parse_write, send_and_report_write
from opkit._core.api.secret_errors import is_secret_path, redacted_response


def new_client(credentials: ClientCredentials, on_write: OnWrite) -> Any:
    """Return a `pykube.HTTPClient` that sends its requests with the operator's connection settings."""

    class Adapter(KubernetesHTTPAdapter):  # type: ignore[misc]  # pykube has no types
        poolmanager: Any

        def reconnect(self, info: ConnectionInfo) -> None:
            old, self.poolmanager = self.poolmanager, pools.pool_manager(info, maxsize=self._pool_maxsize)
            old.clear()

        def get_connection(self, url: str, proxies: Any = None) -> Any:
            return self.poolmanager.connection_from_url(url)

        def get_connection_with_tls_context(self, request: Any, *arguments: Any, **options: Any) -> Any:
            return self.get_connection(request.url)

        def cert_verify(self, *arguments: Any) -> None:
            """Skip the certificate setup of `requests`, because the pool's TLS context already has the certificates."""

        def send(self, request: Any, **options: Any) -> Any:
            def send(info: ConnectionInfo) -> Any:
                again = request.copy()
                again.headers = pools.request_headers(again.headers, info)
                return super(Adapter, self).send(again, **options)

            response = send_and_report_write(
                parse_write(info.server, request.method, request.url, request.body),
                on_write,
                lambda: credentials.send(
                    request.method, request.url, send, lambda response: response.status_code == 401
                ),
                lambda response: response.status_code,
                lambda response: response.content,
            )
            credentials.warnings.log([response.headers.get("Warning", "")])
            if response.status_code >= 400 and is_secret_path(request.url):
                # requests has no public way to replace the body from which pykube builds its error.
                response._content = redacted_response(response.content, request.body).encode()
            return response

    info = credentials.info
    user: dict[str, Any] = {}
    if info.token:
        user["token"] = info.token
    elif info.username:
        user["username"], user["password"] = info.username, info.password
    if credentials.certificate and credentials.key:
        user["client-certificate"], user["client-key"] = credentials.certificate, credentials.key
    cluster: dict[str, Any] = {"server": without_userinfo(info.server)}
    if info.insecure:
        cluster["insecure-skip-tls-verify"] = True
    elif credentials.authority:
        cluster["certificate-authority"] = credentials.authority
    context = {"cluster": "self", "user": "self", "namespace": info.default_namespace or "default"}
    config = pykube.KubeConfig(
        {
            "current-context": "self",
            "clusters": [{"name": "self", "cluster": cluster}],
            "users": [{"name": "self", "user": user}],
            "contexts": [{"name": "self", "context": context}],
        }
    )
    adapter = Adapter(config)
    api = pykube.HTTPClient(config, http_adapter=adapter)
    # The operator's connection has already taken what it should from the environment.
    api.session.trust_env = False
    if proxy := proxy_of(info):
        api.session.proxies = {"http": proxy, "https": proxy}
    credentials.reconnect = adapter.reconnect
    adapter.reconnect(info)
    return api
