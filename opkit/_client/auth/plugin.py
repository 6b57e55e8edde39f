"""
Run a kubeconfig's `exec` credential plugin to get a token or certificate.

Running a plugin blocks, so do it in a thread. Errors never include the plugin's output, which may be secret.
"""

import base64
import datetime
import json
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from opkit.errors import CredentialsError

_GROUP = "client.authentication.k8s.io"
_VERSIONS = (f"{_GROUP}/v1", f"{_GROUP}/v1beta1")
_MODES = ("Never", "IfAvailable", "Always")

# The plugin timeout in seconds. It is long because some plugins open a browser.
_TIMEOUT = 120.0

# Credentials are refreshed this many seconds before they expire.
_EXPIRY_MARGIN = 10.0


def run_plugin(plugin: Mapping[str, Any], cluster: Mapping[str, Any], origin: str) -> dict[str, Any]:
    """
    Run a kubeconfig's credential plugin, and return its token or certificate as the fields of a kubeconfig user.

    `origin` names the kubeconfig in errors.
    """
    command = plugin.get("command")
    if not command:
        raise CredentialsError(f"{origin}: exec.command is missing: there is no credential plugin to run")
    version, interactive = _validate_exec_config(plugin, command, origin)
    spec: dict[str, Any] = {"interactive": interactive}
    if plugin.get("provideClusterInfo"):
        spec["cluster"] = _cluster_info(cluster)
    try:
        request = json.dumps({"apiVersion": version, "kind": "ExecCredential", "spec": spec}, default=str)
    except TypeError, ValueError, RecursionError:
        raise CredentialsError(
            f"{origin}: the cluster's {_GROUP}/exec extension can't be encoded as JSON for the credential plugin"
        ) from None
    extra = {}
    for entry in plugin.get("env", ()):
        if not entry.get("name"):
            raise CredentialsError(f"{origin}: an entry of exec.env has no name")
        extra[entry["name"]] = entry.get("value", "")
    # This variable gives the plugin the API version to use, and whether it may prompt the user.
    environment = {**os.environ, **extra, "KUBERNETES_EXEC_INFO": request}
    output = _run_command([command, *plugin.get("args", ())], environment, interactive, plugin.get("installHint", ""))
    return _parse_exec_credential(output, command, version)


def _validate_exec_config(plugin: Mapping[str, Any], command: str, origin: str) -> tuple[str, bool]:
    """Validate the `exec` entry, and return its API version and whether the plugin may prompt the user."""
    version, mode = plugin.get("apiVersion", _VERSIONS[0]), plugin.get("interactiveMode")
    if version not in _VERSIONS:
        raise CredentialsError(
            f"{origin}: exec.apiVersion is {version!r}, which is no longer supported: use "
            f"{' or '.join(_VERSIONS)}, as newer versions of {Path(command).name} do"
        )
    if mode is None and plugin.get("apiVersion") == _VERSIONS[0]:
        raise CredentialsError(
            f"{origin}: exec.interactiveMode is missing, but {version} requires it; set it to one of "
            f"{', '.join(_MODES)}"
        )
    if mode is not None and mode not in _MODES:
        raise CredentialsError(f"{origin}: exec.interactiveMode is {mode!r}, not one of {', '.join(_MODES)}")
    interactive = mode != "Never" and sys.stdin is not None and not sys.stdin.closed and sys.stdin.isatty()
    if mode == "Always" and not interactive:
        raise CredentialsError(
            f"the credential plugin {command} needs user input (interactiveMode: Always), but there is no terminal: "
            "use non-interactive credentials, such as those of a service account"
        )
    return version, interactive


def _cluster_info(cluster: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `spec.cluster` of the ExecCredential that a credential plugin receives, with the CA file inlined."""
    info = {
        key: cluster[key]
        for key in (
            "server",
            "tls-server-name",
            "insecure-skip-tls-verify",
            "certificate-authority-data",
            "proxy-url",
            "disable-compression",
        )
        if cluster.get(key)
    }
    if "certificate-authority-data" not in info and cluster.get("certificate-authority"):
        content = Path(cluster["certificate-authority"]).read_bytes()
        info["certificate-authority-data"] = base64.b64encode(content).decode()
    named = {item.get("name"): item.get("extension") for item in cluster.get("extensions", ())}
    info["config"] = named.get(f"{_GROUP}/exec")
    return info


def _run_command(command: list[str], environment: dict[str, str], interactive: bool, hint: str) -> bytes:
    # Interactive plugins need the terminal. Otherwise, hide stderr, which may contain secrets.
    streams: dict[str, Any] = {} if interactive else {"stdin": subprocess.DEVNULL, "stderr": subprocess.PIPE}
    try:
        done: subprocess.CompletedProcess[bytes] = subprocess.run(
            command, env=environment, stdout=subprocess.PIPE, timeout=_TIMEOUT, check=False, **streams
        )
    except (OSError, ValueError) as error:
        reason = (
            error.strerror
            if isinstance(error, OSError)
            else ("exec.command, exec.args or exec.env contains an invalid character")
        )
        install_hint = f"; {' '.join(hint.split())}" if hint.strip() else ""
        raise CredentialsError(f"the credential plugin {command[0]} can't be run: {reason}{install_hint}") from None
    except subprocess.TimeoutExpired:
        raise CredentialsError(f"the credential plugin {command[0]} did not respond within {_TIMEOUT:g} s") from None
    if done.returncode != 0:
        raise CredentialsError(f"the credential plugin {command[0]} failed with exit status {done.returncode}")
    return done.stdout


def _parse_exec_credential(output: bytes, command: str, version: str) -> dict[str, Any]:
    try:
        credential = json.loads(output)
        status = credential["status"]
        returned_version = credential.get("apiVersion", version)
        texts = {name: status.get(name) or "" for name in ("token", "clientCertificateData", "clientKeyData")}
        expiration = _expiration(status.get("expirationTimestamp"))
        if not all(isinstance(text, str) for text in texts.values()):
            raise TypeError
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        # Omit the output and the parser's error, because both may contain the secret.
        raise CredentialsError(f"the credential plugin {command} did not print an ExecCredential") from None
    if returned_version != version:
        raise CredentialsError(
            f"the credential plugin {command} did not respond in version {version}, which the "
            "kubeconfig's exec.apiVersion requires"
        )
    token, certificate, key = texts.values()
    if bool(certificate) != bool(key):
        raise CredentialsError(
            f"the credential plugin {command} must print both clientCertificateData and clientKeyData, but "
            "printed only one"
        )
    if not token and not certificate:
        raise CredentialsError(f"the credential plugin {command} printed neither a token nor a certificate")
    given = {
        "token": token.strip(),
        "client-certificate-data": certificate,
        "client-key-data": key,
        "expiration": expiration,
    }
    return {field: value for field, value in given.items() if value}


def _expiration(stamp: str | None) -> datetime.datetime | None:
    if not stamp:
        return None
    found = datetime.datetime.fromisoformat(stamp)
    return (found if found.tzinfo else found.replace(tzinfo=datetime.UTC)) - datetime.timedelta(seconds=_EXPIRY_MARGIN)
