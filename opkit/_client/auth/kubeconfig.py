"""
Read the credentials of a context from `KUBECONFIG` or `~/.kube/config`.

As in kubectl, files are merged with the first entry of each name winning, missing files are skipped, and relative paths
start at the file's directory. Errors are `CredentialsError` and name the file and field, but never a secret.
"""

import base64
import dataclasses
import datetime
import os
import ssl
import urllib.parse
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

from opkit._client.auth.connection_info import load_authorities
from opkit._client.auth.plugin import run_plugin
from opkit._client.auth.proxies import checked_proxy
from opkit._files.reader import FileError, decode_documents, read_bytes, read_text
from opkit.errors import CredentialsError

_Check = Callable[[Any, str, Path], Any]

# Type names for error messages.
_TYPES: dict[type, str] = {
    str: "a string",
    bool: "true or false",
    int: "a number",
    float: "a number",
    list: "a list",
    dict: "a mapping",
}


def read_fields(path: Path) -> dict[str, Any]:
    """Return the type-checked content of one kubeconfig, without null fields. Raises `CredentialsError`."""
    try:
        documents = decode_documents(read_bytes(path), path, allow_duplicate_keys=True, completes_last_line=False)
    except OSError as error:
        raise CredentialsError(f"the kubeconfig {path} can't be read: {error.strerror}") from None
    except FileError as error:
        raise CredentialsError(f"the kubeconfig {error}") from None
    content = documents[0] if documents else None  # kubectl reads only the first document
    if content is None:
        return {}
    if not isinstance(content, dict):
        raise CredentialsError(f"the kubeconfig {path} contains no configuration")
    checked: dict[str, Any] = _FILE(content, "", path)
    for field, wanted in (("kind", "Config"), ("apiVersion", "v1")):
        if checked.get(field, wanted) != wanted:
            _reject(path, field, f"has to be {wanted}")
    return checked


def _reject(path: Path, field: str, reason: str) -> NoReturn:
    raise CredentialsError(f"the kubeconfig {path}: {field} {reason}")


def _type_validator(wanted: type) -> _Check:
    def check(value: Any, field: str, path: Path) -> Any:
        # Check the exact type, because `bool` is a subclass of `int`.
        if type(value) is not wanted:
            _reject(path, field, f"has to be {_TYPES[wanted]}, not {_TYPES.get(type(value), 'something else')}")
        return value

    return check


_string, _boolean, _mapping = _type_validator(str), _type_validator(bool), _type_validator(dict)


def _list_of(item: _Check) -> _Check:
    def check(value: Any, field: str, path: Path) -> list[Any]:
        return [item(one, f"{field}[{at}]", path) for at, one in enumerate(_type_validator(list)(value, field, path))]

    return check


def _mapping_validator(known: Mapping[str, _Check]) -> _Check:
    """Return a validator for a kubeconfig mapping. It keeps unknown fields, which a newer kubectl may define."""

    def check(value: Any, field: str, path: Path) -> dict[str, Any]:
        found: dict[str, Any] = {}
        for key, one in _mapping(value, field, path).items():
            if one is not None:
                found[key] = known[key](one, f"{field}.{key}" if field else key, path) if key in known else one
        return found

    return check


def _lists_by_key(value: Any, field: str, path: Path) -> dict[str, Any]:
    checked: dict[str, Any] = _mapping_validator(dict.fromkeys(_mapping(value, field, path), _list_of(_string)))(
        value, field, path
    )
    return checked


def _named(key: str, known: Mapping[str, _Check]) -> _Check:
    """Return a validator for a kubeconfig's `clusters`, `users` or `contexts` list, whose names must be unique."""
    entry = _mapping_validator({"name": _string, key: _mapping_validator(known)})

    def check(value: Any, field: str, path: Path) -> dict[str, dict[str, Any]]:
        found: dict[str, dict[str, Any]] = {}
        for at, item in enumerate(_list_of(entry)(value, field, path)):
            name = item.get("name")
            if not name:
                _reject(path, f"{field}[{at}].name", "is missing")
            if name in found:
                _reject(
                    path,
                    f"{field}[{at}].name",
                    f"repeats the name {name!r}; names must be unique within one kubeconfig",
                )
            found[name] = item.get(key, {})
        return found

    return check


_EXTENSIONS = _list_of(_mapping_validator({"name": _string}))

_CLUSTER: dict[str, _Check] = {
    "server": _string,
    "tls-server-name": _string,
    "insecure-skip-tls-verify": _boolean,
    "certificate-authority": _string,
    "certificate-authority-data": _string,
    "proxy-url": _string,
    "disable-compression": _boolean,
    "extensions": _EXTENSIONS,
}

_PLUGIN: dict[str, _Check] = {
    "command": _string,
    "args": _list_of(_string),
    "env": _list_of(_mapping_validator({"name": _string, "value": _string})),
    "apiVersion": _string,
    "installHint": _string,
    "provideClusterInfo": _boolean,
    "interactiveMode": _string,
}

_USER: dict[str, _Check] = {
    "client-certificate": _string,
    "client-certificate-data": _string,
    "client-key": _string,
    "client-key-data": _string,
    "token": _string,
    "tokenFile": _string,
    "username": _string,
    "password": _string,
    "as": _string,
    "as-uid": _string,
    "as-groups": _list_of(_string),
    "as-user-extra": _lists_by_key,
    "auth-provider": _mapping,
    "exec": _mapping_validator(_PLUGIN),
}

_CONTEXT: dict[str, _Check] = {"cluster": _string, "user": _string, "namespace": _string}

_FILE = _mapping_validator(
    {
        "apiVersion": _string,
        "kind": _string,
        "current-context": _string,
        "clusters": _named("cluster", _CLUSTER),
        "users": _named("user", _USER),
        "contexts": _named("context", _CONTEXT),
    }
)


_KINDS = ("clusters", "users", "contexts")

# Fields that hold paths. A plugin's command is a path only if it contains a slash; otherwise it is found in PATH.
_FILES = ("certificate-authority", "client-certificate", "client-key", "tokenFile")


@dataclasses.dataclass(frozen=True, repr=False, slots=True)
class Credentials:
    """Store the server and credentials of a kubeconfig context. The repr shows only the server."""

    server: str
    namespace: str | None = None
    ca_path: str | None = None
    ca_data: str | None = None
    insecure: bool = False
    proxy_url: str | None = None
    token: str | None = None
    username: str | None = None
    password: str | None = None
    certificate_path: str | None = None
    certificate_data: str | None = None
    key_path: str | None = None
    key_data: str | None = None
    token_path: str | None = None
    context: str | None = None
    from_plugin: bool = False
    expiration: datetime.datetime | None = None
    tls_server_name: str | None = None
    impersonation: tuple[tuple[str, str], ...] = ()

    def __repr__(self) -> str:
        # Omit the user and path: the URL of a proxy or the embedded server may contain a secret.
        parts = urllib.parse.urlsplit(self.server)
        return f"<credentials for {parts.scheme}://{parts.netloc.rpartition('@')[2]}>"


def paths() -> list[Path]:
    """Return the kubeconfig paths to search, whether or not they exist."""
    named = os.environ.get("KUBECONFIG")
    if named:
        return [Path(part).expanduser() for part in named.split(os.pathsep) if part.strip()]
    return [Path("~/.kube/config").expanduser()]


def exists() -> bool:
    """Return whether `KUBECONFIG` is set or `~/.kube/config` exists."""
    return bool(os.environ.get("KUBECONFIG")) or paths()[0].exists()


def is_selected() -> bool:
    """Return whether `KUBECONFIG` names a file with a cluster or a context. Raises `CredentialsError`."""
    found = (read_fields(path) for path in paths() if _file_exists(path)) if os.environ.get("KUBECONFIG") else ()
    return any(content.get("clusters") or content.get("current-context") for content in found)


def check(*, path: str | Path | None = None, context: str | None = None) -> None:
    """Check that the context, its cluster and its user exist, without running a plugin. Raises `CredentialsError`."""
    _MergedKubeconfig(path, context)


def uses_auth_provider(*, path: str | Path | None = None, context: str | None = None) -> bool:
    """Return whether the kubeconfig's user has an `auth-provider`, which opkit can use only through kopf's logins."""
    return bool(_MergedKubeconfig(path, context).user.get("auth-provider"))


def overrides() -> dict[str, Any]:
    """
    Return the current context's TLS server name and impersonation settings, which kopf's login functions ignore.

    Raises `CredentialsError`.
    """
    return _overrides(_MergedKubeconfig(None, None))


def load(*, path: str | Path | None = None, context: str | None = None) -> Credentials:
    """
    Return the credentials of a context, running its credential plugin if needed. Raises `CredentialsError`.

    `path` and `context` default to the standard files and the current context.
    """
    merged = _MergedKubeconfig(path, context)
    cluster, user, origin = merged.cluster, merged.user, merged.file_of(merged.user)
    connection = _connection_fields(cluster, merged.file_of(cluster))
    identity, given = _token_or_password(user, origin), {}
    # Static credentials take precedence over a plugin.
    if user.get("exec") and not identity:
        given = run_plugin(user["exec"], cluster, origin)
        identity = {"token": given.get("token"), "expiration": given.get("expiration"), "from_plugin": True}
    return Credentials(
        namespace=merged.context.get("namespace"),
        context=merged.name,
        **connection,
        **identity,
        **_overrides(merged),
        **_certificate({**user, **given}, origin, is_checked="client-certificate-data" not in given),
    )


def _overrides(merged: _MergedKubeconfig) -> dict[str, Any]:
    return {
        "tls_server_name": merged.cluster.get("tls-server-name") or None,
        "impersonation": _impersonation(merged.user, merged.file_of(merged.user)),
    }


def _impersonation(user: Mapping[str, Any], origin: str) -> tuple[tuple[str, str], ...]:
    """Return the `Impersonate-*` headers for the `as` fields of a kubeconfig's user entry."""
    headers = [("Impersonate-Uid", user["as-uid"])] if user.get("as-uid") else []
    headers += [("Impersonate-Group", group) for group in user.get("as-groups", ())]
    for key, values in user.get("as-user-extra", {}).items():
        headers += [(f"Impersonate-Extra-{urllib.parse.quote(str(key), safe='')}", value) for value in values]
    if user.get("as"):
        return (("Impersonate-User", user["as"]), *headers)
    if headers:
        raise CredentialsError(f"{origin}: as-uid, as-groups and as-user-extra need a user to impersonate: set `as`")
    return ()


def _connection_fields(cluster: Mapping[str, Any], origin: str) -> dict[str, Any]:
    """Return the server, proxy and certificate authority of a cluster entry."""
    if not cluster.get("server"):
        raise CredentialsError(f"{origin} names no server for its current context")
    insecure = cluster.get("insecure-skip-tls-verify", False)
    ca_path, ca_data = _file_or_data(cluster, "certificate-authority", origin)
    if insecure and (ca_path or ca_data):
        raise CredentialsError(
            f"{origin}: insecure-skip-tls-verify and certificate-authority contradict each other; remove one of them"
        )
    if ca_path or ca_data:
        _check_authority(ca_path, ca_data, origin)
    proxy = cluster.get("proxy-url") or None
    return {
        "server": _server(cluster, origin),
        "insecure": insecure,
        "ca_path": ca_path,
        "ca_data": ca_data,
        "proxy_url": checked_proxy(proxy, f"{origin}: proxy-url") if proxy else None,
    }


def _server(cluster: Mapping[str, Any], origin: str) -> str:
    """Return the server URL. As in kubectl, a missing scheme means HTTPS only if a TLS option is set."""
    server: str = cluster["server"].strip()
    try:
        if "://" not in server:
            secure = any(
                cluster.get(key)
                for key in ("insecure-skip-tls-verify", "certificate-authority", "certificate-authority-data")
            )
            server = f"{'https' if secure else 'http'}://{server}"
        parts = urllib.parse.urlsplit(server)
        if parts.scheme in ("http", "https") and parts.hostname and (parts.port is None or parts.port):
            return server
    except ValueError:
        pass
    raise CredentialsError(f"{origin}: the server field is not a valid URL; write it as https://HOST:PORT")


def _token_or_password(user: Mapping[str, Any], origin: str) -> dict[str, Any]:
    """Return a kubeconfig user's token, preferring `tokenFile`, or else that user's username and password."""
    path = user.get("tokenFile")
    token = user.get("token", "").strip()
    if path:
        try:
            token = read_text(path).strip() or token
        except (OSError, ValueError) as error:
            if not token:
                raise CredentialsError(
                    f"the token file {path} can't be read ({origin}: tokenFile): {_read_error_reason(error)}"
                ) from None
        if not token:
            raise CredentialsError(f"the token file {path} is empty ({origin}: tokenFile)")
    if token:
        return {"token": token, "token_path": path}
    if user.get("username"):
        return {"username": user["username"], "password": user.get("password", "")}
    return {}


def _certificate(user: Mapping[str, Any], origin: str, *, is_checked: bool) -> dict[str, Any]:
    """
    Return a kubeconfig user's client certificate and key. A key without a certificate is ignored.

    With `is_checked`, inline data must be base64-encoded PEM; a credential plugin prints plain PEM instead.
    """
    path, data = _file_or_data(user, "client-certificate", origin, is_checked=is_checked)
    if not path and not data:
        return {}
    key_path, key_data = _file_or_data(user, "client-key", origin, is_checked=is_checked)
    if not key_path and not key_data:
        raise CredentialsError(f"{origin}: client-certificate is set, but client-key (or client-key-data) is missing")
    _reject_encrypted(key_path, key_data, origin, in_base64=is_checked)
    return {"certificate_path": path, "certificate_data": data, "key_path": key_path, "key_data": key_data}


def _reject_encrypted(path: str | None, data: str | None, origin: str, *, in_base64: bool) -> None:
    """Reject an encrypted key, because OpenSSL would block on a password prompt."""
    if path:
        content, field = Path(path).read_bytes(), f"client-key: {path}"
    else:
        raw, field = (data or "").encode(), "client-key-data"
        content = base64.b64decode(raw) if in_base64 else raw
    if b"ENCRYPTED" in content:
        raise CredentialsError(
            f"{origin}: {field} is encrypted, and opkit can't ask for its password: use a key without one"
        )


def _file_or_data(
    values: Mapping[str, Any], field: str, origin: str, *, is_checked: bool = True
) -> tuple[str | None, str | None]:
    """Return a kubeconfig's PEM field as (path, inline data), with at most one set. Inline data takes precedence."""
    if data := values.get(f"{field}-data"):
        if is_checked:
            _check_data(data, f"{origin}: {field}-data")
        return None, data
    path: str | None = values.get(field) or None
    if path:
        try:
            with open(path, "rb"):
                pass
        except (OSError, ValueError) as error:
            raise CredentialsError(f"{origin}: {field}: {path} can't be read: {_read_error_reason(error)}") from None
    return path, None


def _check_data(data: str, field: str) -> None:
    try:
        content = base64.b64decode(data.replace("\n", "").replace("\r", ""), validate=True)
    except ValueError:
        raise CredentialsError(f"{field} is not base64") from None
    if b"-----BEGIN " not in content:
        raise CredentialsError(f"{field} is not PEM data encoded in base64")


def _check_authority(path: str | None, data: str | None, origin: str) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    field = "certificate-authority-data" if data else f"certificate-authority: {path}"
    try:
        load_authorities(context, path, data)
    except ssl.SSLError, OSError, ValueError:
        raise CredentialsError(f"{origin}: {field} contains no usable certificate") from None


def _read_error_reason(error: Exception) -> str:
    return (error.strerror if isinstance(error, OSError) else None) or "the file is not a text file"


def _file_exists(path: Path) -> bool:
    """Return whether a file exists. An inaccessible path counts, so that reading it reports the error."""
    try:
        return path.exists()
    except OSError:
        return True


class _MergedKubeconfig:
    """Merge the kubeconfig files and select a context with its cluster and user."""

    def __init__(self, path: str | Path | None, context: str | None) -> None:
        candidates = [Path(path)] if path is not None else paths()
        self.names = os.pathsep.join(str(one) for one in candidates)
        self.origin = f"the kubeconfig {self.names}"
        self._found: dict[str, dict[str, dict[str, Any]]] = {kind: {} for kind in _KINDS}
        self._files: dict[int, Path] = {}
        self.name = context
        self._read(candidates)
        if not self.name:
            raise CredentialsError(f"{self.origin} has no current-context; set one: kubectl config use-context NAME")
        self.context = self._named("contexts", self.name)
        self.cluster = self._named("clusters", self._required_name("cluster"))
        self.user = self._named("users", self.context["user"]) if self.context.get("user") else {}

    def _read(self, candidates: Sequence[Path]) -> None:
        read = [path for path in candidates if _file_exists(path)]
        if not read:
            raise CredentialsError(f"{self.origin} does not exist")
        for path in read:
            self._add(path)

    def _add(self, path: Path) -> None:
        content = read_fields(path)
        self.name = self.name or content.get("current-context")
        folder = path.absolute().parent
        for kind in _KINDS:
            for name, values in content.get(kind, {}).items():
                for key in _FILES:
                    if values.get(key):
                        values[key] = str(folder / values[key])
                plugin = values.get("exec", {})
                if os.sep in plugin.get("command", ""):
                    plugin["command"] = str(folder / plugin["command"])
                if name not in self._found[kind]:
                    self._found[kind][name] = values
                    self._files[id(values)] = path

    def file_of(self, entry: Mapping[str, Any]) -> str:
        """Return the phrase that names, in error messages, the kubeconfig file that defines a cluster or user."""
        path = self._files.get(id(entry))
        return f"the kubeconfig {path}" if path is not None else self.origin

    def _required_name(self, field: str) -> str:
        name: str = self.context.get(field, "")
        if not name:
            raise CredentialsError(f"{self.origin} names no {field} in its context {self.name!r}")
        return name

    def _named(self, kind: str, name: str) -> dict[str, Any]:
        found = self._found[kind].get(name)
        if found is None:
            raise CredentialsError(f"{self.origin} has no {kind.removesuffix('s')} named {name!r}")
        return found
