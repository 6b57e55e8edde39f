"""
Choose the source of the operator's credentials.

The order is: a kubeconfig or context given as an option, login handlers, `KUBECONFIG`, the pod's service account,
`~/.kube/config`, and kopf's built-in logins.
"""

import base64
import dataclasses
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from opkit._client.auth import kubeconfig as kubeconfigs
from opkit._client.auth.connection_info import ConnectionInfo, Infos
from opkit._client.auth.credential_cache import LoadedCredentials
from opkit._client.auth.proxies import proxy_of_environment
from opkit.errors import CredentialsError

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
"""The directory in which the kubelet mounts and rotates a pod's credentials."""

# Used only if the kubelet's variables are missing, because it depends on cluster DNS.
_SERVICE = "https://kubernetes.default.svc"


class Login(msgspec.Struct, frozen=True):
    """
    Describe a source of credentials, which `read` loads.

    `works_without_loop` is false if `read` needs the event loop to be running, as login handlers do.
    """

    read: Callable[[], LoadedCredentials[Infos]]
    works_without_loop: bool = True


def login(
    from_kopf: Callable[[], LoadedCredentials[Infos]],
    *,
    has_handlers: bool,
    path: str | Path | None,
    context: str | None,
    trust_env: bool,
) -> Login:
    """
    Choose where to load the credentials from: login handlers, a kubeconfig or the pod's service account.

    `from_kopf` calls the login handlers, or kopf's built-in logins if there are none. Raises `CredentialsError` if
    `path` or `context` selects a kubeconfig user with an `auth-provider`.
    """
    is_named = path is not None or context is not None
    if has_handlers and not is_named:
        return Login(from_kopf, works_without_loop=False)
    if not is_named and (SERVICE_ACCOUNT / "token").exists() and not kubeconfigs.is_selected():
        return Login(lambda: read_service_account(trust_env))
    if is_named or kubeconfigs.exists():
        if not kubeconfigs.uses_auth_provider(path=path, context=context):
            return Login(_KubeconfigLogin(trust_env, path, context).read)
        if is_named:
            raise CredentialsError(
                "the user of this kubeconfig logs in with an auth-provider, which only works with the current context "
                "of KUBECONFIG: use a credential plugin (exec) instead"
            )
        return Login(lambda: _with_overrides(from_kopf()), works_without_loop=False)
    return Login(from_kopf, works_without_loop=False)


def _with_overrides(reading: LoadedCredentials[Infos]) -> LoadedCredentials[Infos]:
    """Add the kubeconfig's TLS server name and impersonation settings to the credentials that kopf has loaded."""
    overrides = kubeconfigs.overrides()
    if not any(overrides.values()):
        return reading
    return dataclasses.replace(reading, value=tuple(ConnectionInfo(**vars(one), **overrides) for one in reading.value))


def read_service_account(trust_env: bool = False) -> LoadedCredentials[Infos]:
    token, authority = SERVICE_ACCOUNT / "token", SERVICE_ACCOUNT / "ca.crt"
    server = _in_cluster_server()
    info = ConnectionInfo(
        server=server,
        ca_path=str(authority) if authority.exists() else None,
        token=_read_optional_file(token),
        default_namespace=_read_optional_file(SERVICE_ACCOUNT / "namespace"),
        proxy_url=_proxy(server, trust_env),
    )
    return LoadedCredentials((info,), files=(str(token),), is_cheap=True)


def _in_cluster_server() -> str:
    host = os.environ.get("KUBERNETES_SERVICE_HOST", "").strip("[]")
    port = os.environ.get("KUBERNETES_SERVICE_PORT") or "443"
    if not host:
        return _SERVICE
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"


def _read_optional_file(file: Path) -> str | None:
    try:
        return file.read_text(encoding="utf-8").strip() or None
    except FileNotFoundError:
        return None


class _KubeconfigLogin:
    """Reload credentials from a kubeconfig, keeping the initial context and server."""

    def __init__(self, trust_env: bool, path: str | Path | None, context: str | None) -> None:
        self._trust_env, self._path, self._context = trust_env, path, context
        self._server: str | None = None

    def read(self) -> LoadedCredentials[Infos]:
        found = kubeconfigs.load(path=self._path, context=self._context)
        if self._server is not None and found.server != self._server:
            raise CredentialsError("the kubeconfig now points to another server: restart the operator to use it")
        # Pin the context, so that `kubectl config use-context` does not affect the operator.
        self._server, self._context = found.server, found.context
        files = (found.token_path, found.certificate_path, found.key_path)
        return LoadedCredentials(
            (connection_info(found, self._trust_env),),
            files=tuple(file for file in files if file),
            is_cheap=not found.from_plugin,
            expiration=found.expiration,
            # The CA matters only for new connections; the other files are checked before each request.
            slow_files=(found.ca_path,) if found.ca_path else (),
        )


def connection_info(found: kubeconfigs.Credentials, trust_env: bool = False) -> ConnectionInfo:
    """
    Convert a kubeconfig's credentials to a `ConnectionInfo`.

    With `trust_env`, the proxy environment variables apply unless the kubeconfig sets `proxy-url`.
    """
    identity: dict[str, Any] = {"username": found.username, "password": found.password, "token": found.token}
    if found.username and not found.password:  # an empty password would otherwise omit the header
        identity = {"scheme": "Basic", "token": base64.b64encode(f"{found.username}:".encode()).decode()}
    return ConnectionInfo(
        server=found.server,
        ca_path=found.ca_path,
        ca_data=found.ca_data,
        insecure=found.insecure,
        certificate_path=found.certificate_path,
        certificate_data=found.certificate_data,
        private_key_path=found.key_path,
        private_key_data=found.key_data,
        default_namespace=found.namespace,
        proxy_url=found.proxy_url or _proxy(found.server, trust_env),
        tls_server_name=found.tls_server_name,
        impersonation=found.impersonation,
        **identity,
    )


def _proxy(server: str, trust_env: bool) -> str | None:
    """
    Return the proxy URL from the environment variables if `trust_env` is set.

    aiohttp's own lookup is not used, because it does not support CIDRs in `NO_PROXY`.
    """
    return proxy_of_environment(server, os.environ) if trust_env else None
