"""
Translate a libpq connection URL into arguments for asyncpg.

asyncpg splits URLs differently, and sends the parameters that it does not know to the server, which rejects them.
Errors never quote a value from the URL, because after a typo any value may contain part of the password.
"""

import configparser
import dataclasses
import os
import re
import socket
import ssl
from pathlib import Path
from urllib.parse import quote, unquote, urlencode

from opkit._files import reader
from opkit.errors import QueueBackendError

_URL = re.compile(
    # As in libpq, a password may contain ? and #.
    r"postgres(?:ql)?://(?:(?P<user>(?:(?!\?[a-z_]+=)[^@/])*)@)?"
    r"(?P<hosts>[^/?]*)(?:/(?P<dbname>[^?]*))?(?:\?(?P<query>.*))?",
    re.DOTALL,
)
_HOST = re.compile(r"(?:\[(?P<ipv6>[^\]]+)\]|(?P<name>[^:@\[\]]*))(?::(?P<port>[^:]*))?")

_FOR_ASYNCPG = (
    "user", "password", "dbname", "passfile", "sslmode", "sslcert", "sslkey", "sslpassword", "sslrootcert", "sslcrl",
    "sslnegotiation", "ssl_min_protocol_version", "ssl_max_protocol_version", "target_session_attrs", "krbsrvname",
    "gsslib",
)  # fmt: skip
_WITHOUT_EFFECT = (
    "client_encoding",
    "sslcompression",
    "sslkeylogfile",
    "gssdelegation",
    "min_protocol_version",
    "max_protocol_version",
)
_VERIFY = "use sslmode=verify-full with sslrootcert to authenticate the server"
# Parameters that asyncpg can't enforce: their harmless values, and the alternative.
_UNSUPPORTED = {
    "channel_binding": (("disable", "prefer"), _VERIFY),
    "gssencmode": (("disable", "prefer"), _VERIFY),
    "require_auth": ((), _VERIFY),
    "requirepeer": ((), "restrict access to the directory of PostgreSQL's Unix socket"),
    "sslcrldir": ((), "use sslcrl=FILE"),
    "sslcertmode": (("allow",), "require client certificates in pg_hba.conf"),
    "sslsni": (("1",), "connect to an IP address, so that TLS sends no server name (SNI)"),
    "replication": (("0", "false", "off", "no"), "use a regular connection"),
}
_CHOICES = {
    "sslmode": ("disable", "allow", "prefer", "require", "verify-ca", "verify-full"),
    "target_session_attrs": ("any", "read-write", "read-only", "primary", "standby", "prefer-standby"),
    "load_balance_hosts": ("disable", "random"),
}
_TCP_OPTIONS = {
    "keepalives_idle": "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE",
    "keepalives_interval": "TCP_KEEPINTVL",
    "keepalives_count": "TCP_KEEPCNT",
    "tcp_user_timeout": "TCP_USER_TIMEOUT",
}
# asyncpg reads the variables of the other parameters itself.
_VARIABLES = {
    "application_name": "PGAPPNAME",
    "connect_timeout": "PGCONNECT_TIMEOUT",
    **{
        name: f"PG{name.replace('_', '').upper()}"
        for name in ("host", "hostaddr", "port", "options", "sslrootcert", *_CHOICES, *_UNSUPPORTED)
    },
}


@dataclasses.dataclass(frozen=True, slots=True, repr=False)
class PostgresTarget:
    addresses: list[tuple[str | None, int]]
    """Hosts or socket directories with their ports. None stands for the default socket."""
    shuffle: bool
    dsn: str
    """The connection URL for asyncpg, with the parameters that it supports, including the password."""
    startup: dict[str, str]
    """The run-time parameters to send to the server when connecting."""
    connect_timeout: int
    """The connection timeout for each address, in seconds; 0 if not set."""
    socket_options: list[tuple[int, int, int]]
    name: str
    """A description of the servers for error messages, without credentials."""


def parse(url: str) -> PostgresTarget:
    """Parse a URL, with defaults from the service file and the environment. Raises `QueueBackendError`."""
    if (parts := _URL.fullmatch(url.strip())) is None:
        raise unreadable()
    given = _parameters(parts)
    defaults = {name: value for name, variable in _VARIABLES.items() if (value := os.environ.get(variable))}
    values = defaults | _service(given.pop("service", None) or os.environ.get("PGSERVICE")) | given
    _check(values)
    _use_system_roots(values)
    addresses = _addresses(values)
    if len(addresses) > 1 and values.get("target_session_attrs", "any") in ("any", "prefer-standby"):
        values["target_session_attrs"] = "read-write"  # the queue can't use a standby
    shuffle = values.pop("load_balance_hosts", "") == "random"
    timeout, options = _integer(values, "connect_timeout", 0), _socket_options(values)
    driver = {name: values.pop(name) for name in _FOR_ASYNCPG if name in values}
    application = values.pop("fallback_application_name", "opkit")
    # Other names are server settings, such as `timezone`.
    startup = {name: value for name, value in values.items() if name not in (*_WITHOUT_EFFECT, *_UNSUPPORTED)}
    if any(name.startswith(("ssl", "gss", "oauth_", "scram_")) for name in startup):
        raise QueueBackendError(
            "the queue's URL has an unknown or unsupported ssl, gss, oauth or scram parameter; correct or remove it"
        )
    shown = ",".join(f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in addresses if host)
    # With a later @, what was parsed as the host may be part of the password.
    is_safe = shown and "@" not in parts.string[parts.start("hosts") :]
    return PostgresTarget(
        addresses=addresses,
        shuffle=shuffle,
        dsn=f"postgresql://?{urlencode(driver, quote_via=quote)}",
        startup={"application_name": application, **startup},
        connect_timeout=timeout,
        socket_options=options,
        name=f"PostgreSQL at {shown}" if is_safe else "PostgreSQL",
    )


def unreadable() -> QueueBackendError:
    return QueueBackendError(
        "the queue's URL can't be read: use postgresql://user:password@host:5432/database, with %40 for "
        "an @ and %2F for a / in the password"
    )


def _parameters(parts: re.Match[str]) -> dict[str, str]:
    """Return the decoded, non-empty parameters of a URL. The query overrides the other parts."""
    if "@" in (parts["dbname"] or "") and parts["user"] is None and ":" in parts["hosts"]:
        raise unreadable()  # a password with a slash
    user, _, password = (parts["user"] or "").partition(":")
    values = {"user": user, "password": password, "dbname": parts["dbname"] or "", **_host_and_port(parts["hosts"])}
    values.update(map(_query_parameter, filter(None, (parts["query"] or "").split("&"))))
    decoded = {name: unquote(value) for name, value in values.items() if value}
    if any("\0" in value for value in decoded.values()):
        raise unreadable()
    return decoded


def _host_and_port(text: str) -> dict[str, str]:
    hosts = []
    ports = []
    for address in text.split(","):
        if (found := _HOST.fullmatch(address)) is None:
            raise unreadable()
        hosts.append(found["ipv6"] or found["name"])
        ports.append(found["port"] or "")
    return {"host": ",".join(hosts), "port": ",".join(ports) if any(ports) else ""}


def _query_parameter(pair: str) -> tuple[str, str]:
    """Return the standard name and the encoded value of one `name=value` in a URL's query."""
    name, equals, value = pair.partition("=")
    name = unquote(name)
    if not equals or not re.fullmatch(r"[\w.]+", name):
        raise unreadable()
    if (name, value) in (("ssl", "true"), ("requiressl", "1")):
        return "sslmode", "require"
    if (name, value) == ("requiressl", "0"):
        return "sslmode", "prefer"
    if name == "options" and "-c+" in value:
        return name, value.replace("+", " ")  # as urlencode() writes it; elsewhere, + is itself
    return "dbname" if name == "database" else name, value


def _service(name: str | None) -> dict[str, str]:
    """Return the parameters of a service in the connection service file."""
    if name is None:
        return {}
    path = Path(os.environ.get("PGSERVICEFILE") or os.path.expanduser("~/.pg_service.conf"))
    services = configparser.ConfigParser(interpolation=None, strict=False)
    try:
        services.read_string(reader.read_text(path))
        return {key: value for key, value in services.items(name) if value}
    except OSError, reader.FileError, configparser.Error:
        raise QueueBackendError(
            f"the queue's PostgreSQL service can't be read from {path}; define it there, or set PGSERVICEFILE"
        ) from None


def _check(values: dict[str, str]) -> None:
    for name, (harmless, alternative) in _UNSUPPORTED.items():
        if name in values and values[name] not in harmless:
            fix = f"set it to {harmless[0]}" if harmless else "remove it"
            raise QueueBackendError(f"the queue's driver, asyncpg, can't enforce this {name}; {fix}, and {alternative}")
    for name, choices in _CHOICES.items():
        if values.get(name, choices[0]).replace("_", "-") not in choices:
            raise QueueBackendError(f"{name} in the queue's URL must be one of {', '.join(choices)}")


def _use_system_roots(values: dict[str, str]) -> None:
    if values.get("sslrootcert") != "system":
        return
    if values.setdefault("sslmode", "verify-full") != "verify-full":
        raise QueueBackendError("sslrootcert=system in the queue's URL needs sslmode=verify-full")
    if not (file := ssl.get_default_verify_paths().cafile):
        raise QueueBackendError("sslrootcert=system finds no CA bundle; set SSL_CERT_FILE, or use sslrootcert=FILE")
    values["sslrootcert"] = file


def _addresses(values: dict[str, str]) -> list[tuple[str | None, int]]:
    """Remove the hosts and ports from the parameters, and return them in pairs."""
    hosts, numeric, ports = (values.pop(name, "").split(",") for name in ("host", "hostaddr", "port"))
    count = max(len(hosts), len(numeric))
    hosts, numeric = (names * count if names == [""] else names for names in (hosts, numeric))
    ports = ports * count if len(ports) == 1 else ports
    if not len(hosts) == len(numeric) == len(ports):
        raise QueueBackendError(
            "the queue's URL has different numbers of hosts and ports; specify one port, or one per host"
        )
    addresses = []
    for host, address, port in zip(hosts, numeric, ports, strict=True):
        if port and not (re.fullmatch("[0-9]{1,5}", port) and 0 < int(port) < 2**16):
            raise unreadable()
        if address and host not in ("", address) and values.get("sslmode", "").endswith("full"):
            raise QueueBackendError(
                "the queue's driver, asyncpg, can't verify a host name with hostaddr; remove hostaddr"
            )
        addresses.append((address or host or None, int(port or 5432)))
    return addresses


def _socket_options(values: dict[str, str]) -> list[tuple[int, int, int]]:
    """Remove the TCP parameters from `values`, and return `setsockopt` arguments for those this platform supports."""
    options: list[tuple[int, int, int]] = [
        (socket.SOL_SOCKET, socket.SO_KEEPALIVE, int(bool(_integer(values, "keepalives", 1))))
    ]
    for name, constant in _TCP_OPTIONS.items():
        if (number := _integer(values, name, 0)) and hasattr(socket, constant):
            options.append((socket.IPPROTO_TCP, getattr(socket, constant), number))
    return options


def _integer(values: dict[str, str], name: str, default: int) -> int:
    """Remove a parameter from `values` and return it as an integer. As in libpq, a negative number counts as 0."""
    text = values.pop(name, str(default)).strip()
    if not re.fullmatch("[-+]?[0-9]{1,9}", text):
        raise QueueBackendError(f"{name} in the queue's URL must be an integer")
    return max(0, int(text))
