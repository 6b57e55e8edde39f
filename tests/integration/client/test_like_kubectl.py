"""Test that the operator and its injected clients connect in the same way as kubectl."""

import asyncio
import base64
import contextlib
import datetime
import http.server
import importlib
import ipaddress
import json
import select
import socket
import threading
import types

import kopf
import pytest
import urllib3
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from kubernetes.client import CoreV1Api

from opkit import Resource
from opkit._client import connection
from opkit._client.auth import logins
from opkit._client.auth.proxies import ignored_proxy_hint
from opkit._client.injected.clients import close_clients, make_client
from opkit._client.remote import RemoteCluster
from opkit.errors import Unreachable
from tests.integration.client.scripted import ScriptedServer, pod_list

PODS = Resource("", "v1", "pods", kind="Pod")
PATH = "/api/v1/namespaces/default/pods"
LOOPBACK = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))


def certificate(name, issuer=None, host=None):
    """Return a certificate without key identifiers, as older clusters have them. Without `host`, it is a CA's."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(
        issuer.subject if issuer else subject, subject, key.public_key(), 1, now - day, now + day
    ).add_extension(x509.SubjectAlternativeName([host]) if host else x509.BasicConstraints(True, None), False)
    pem = serialization.Encoding.PEM
    return types.SimpleNamespace(
        key=key,
        subject=subject,
        pem=builder.sign(issuer.key if issuer else key, hashes.SHA256()).public_bytes(pem),
        key_pem=key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()),
    )


def kubeconfig(path, cluster, user=None):
    config = {
        "current-context": "c",
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": user or {"token": "secret"}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
    }
    path.write_text(json.dumps(config))
    return path


@contextlib.contextmanager
def closing_connections(api):
    """Close a `kubernetes` client's connections, which older versions leave to the garbage collector."""
    try:
        yield
    finally:
        pools = api.rest_client.pool_manager.pools
        for key in pools.keys():  # noqa: SIM118
            pools[key].close()


async def list_pods(cluster, client):
    """List Pods with the operator's connection or an injected client."""
    if client == "operator":
        await cluster.list(PODS, "default")
        return
    api = make_client(client, cluster.credentials(), warnings=cluster.warnings)
    if client == "kubernetes":
        with closing_connections(api):
            await asyncio.to_thread(CoreV1Api(api).list_namespaced_pod, "default")
    elif client in ("kubernetes.aio", "kubernetes_asyncio"):
        try:
            await importlib.import_module(f"{client}.client").CoreV1Api(api).list_namespaced_pod("default")
        finally:
            await close_clients({client: api})
    else:
        with api.session:
            (await asyncio.to_thread(api.get, url="pods", namespace="default")).raise_for_status()


@pytest.fixture(params=["operator", "kubernetes", "pykube"])
def client(request):
    """Return the client to test. The e2e tier, which has `kubernetes_asyncio`, overrides this."""
    return request.param


@pytest.fixture
def connect(client, tmp_path):
    """Return a function that lists Pods through a kubeconfig, and returns the headers that the server received."""

    def run(serving=None, cluster=None, user=None, suffix="", headers=(), times=1):
        received = []

        async def answer(incoming):
            received.append(incoming.headers)
            response = await pod_list()(incoming)
            response.headers.extend(headers)
            return response

        async def main():
            if serving:
                (tmp_path / "tls.crt").write_bytes(serving.pem)
                (tmp_path / "tls.key").write_bytes(serving.key_pem)
            async with ScriptedServer(tmp_path if serving else None) as server:
                server.on("GET", PATH, answer)
                entry = {"server": server.url + suffix, **(cluster(server) if callable(cluster) else cluster or {})}
                connected = await server.cluster(kubeconfig=kubeconfig(tmp_path / "config", entry, user))
                for _ in range(times):
                    await list_pods(connected, client)
            # A TLS shutdown through a proxy thread can outlast the server. One socket is the loop's own.
            async with asyncio.timeout(10):
                while len(asyncio.get_running_loop()._selector.get_map()) > 1:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)

        asyncio.run(main())
        return received[-1]

    return run


@pytest.fixture
def no_retries(monkeypatch):
    monkeypatch.setattr("opkit._client.remote.RemoteCluster._pages.__defaults__", ((),))


def trusting(pem):
    return {"certificate-authority-data": base64.b64encode(pem).decode()}


def test_a_ca_without_key_identifiers_is_accepted(connect):
    authority = certificate("kubernetes")
    assert connect(certificate("api", authority, LOOPBACK), trusting(authority.pem))["Authorization"] == "Bearer secret"


def test_an_intermediate_ca_is_a_trust_anchor(connect):
    authority = certificate("kubernetes", certificate("root"))
    assert connect(certificate("api", authority, LOOPBACK), trusting(authority.pem))


@pytest.mark.parametrize("as_file", [False, True])
def test_everything_else_in_a_ca_bundle_is_skipped(connect, tmp_path, as_file):
    authority = certificate("kubernetes")
    broken = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    bundle = ("# Zürich\n".encode() + broken + "# Genève\n".encode("latin-1") + authority.pem).replace(b"\n", b"\r\n")
    (tmp_path / "ca.crt").write_bytes(bundle)
    cluster = {"certificate-authority": "ca.crt"} if as_file else trusting(bundle)
    assert connect(certificate("api", authority, LOOPBACK), cluster)


def test_the_certificate_is_checked_against_tls_server_name(connect):
    authority = certificate("kubernetes")
    serving = certificate("api", authority, x509.DNSName("api.internal"))
    assert connect(serving, {**trusting(authority.pem), "tls-server-name": "api.internal"})


@pytest.mark.usefixtures("no_retries")
@pytest.mark.parametrize("fault", ["other CA", "other host", "other server name"])
def test_verification_stays_on(connect, fault):
    authority = certificate("kubernetes")
    serving = certificate("api", authority, x509.DNSName("elsewhere") if fault == "other host" else LOOPBACK)
    cluster = trusting(certificate("kubernetes").pem if fault == "other CA" else authority.pem)
    if fault == "other server name":
        cluster["tls-server-name"] = "api.internal"
    with pytest.raises((Unreachable, OSError, urllib3.exceptions.HTTPError), match="certificate verify failed"):
        connect(serving, cluster)


@pytest.mark.rule("20.4")
def test_impersonation_headers_are_sent(connect):
    user = {"token": "t", "as": "ops", "as-uid": "7", "as-groups": ["a", "ü€"], "as-user-extra": {"x.io/k": ["1", "2"]}}
    headers = connect(user=user)
    assert [(name.lower(), value) for name, value in headers.items() if name.lower().startswith("impersonate")] == [
        ("impersonate-user", "ops"),
        ("impersonate-uid", "7"),
        ("impersonate-group", "a"),
        ("impersonate-group", "ü€"),
        ("impersonate-extra-x.io%2fk", "1"),
        ("impersonate-extra-x.io%2fk", "2"),
    ]


@pytest.mark.rule("20.4")
def test_websockets_get_no_credentials_that_would_bypass_impersonation(tmp_path):
    async def main():
        config = kubeconfig(tmp_path / "config", {"server": "http://127.0.0.1:1"}, {"token": "t", "as": "ops"})
        cluster = RemoteCluster(kubeconfig=config)
        await cluster.open()
        await cluster.close()
        return make_client("kubernetes", cluster.credentials()).configuration.auth_settings()

    assert asyncio.run(main()) == {}


def test_a_password_is_sent(connect):
    assert connect(user={"username": "u", "password": "p"})["Authorization"] == "Basic dTpw"


def test_the_server_url_may_end_with_a_slash(connect):
    assert connect(suffix="/")


def test_proxy_variables_are_ignored_by_default(connect, monkeypatch):
    for name in ("HTTP_PROXY", "http_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    for name in ("NO_PROXY", "no_proxy"):
        monkeypatch.setenv(name, "")
    assert connect()


PROXY_USER, PROXY_AUTHORIZATION = "//u:p%40%E2%82%AC@", "Basic dTpwQOKCrA=="


def test_the_proxy_of_the_kubeconfig_gets_its_password(connect):
    headers = connect(
        cluster=lambda server: {"server": "http://127.0.0.1:1", "proxy-url": server.url.replace("//", PROXY_USER)}
    )
    assert (headers["Host"], headers["Proxy-Authorization"]) == ("127.0.0.1:1", PROXY_AUTHORIZATION)


def test_a_tunnel_keeps_the_credentials_of_proxy_and_server_apart(connect):
    heads = []

    class Tunnel(http.server.BaseHTTPRequestHandler):
        def do_CONNECT(self):
            heads.append(self.headers)
            with socket.create_connection(("127.0.0.1", int(self.path.rpartition(":")[2]))) as upstream:
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                peers = {self.connection: upstream, upstream: self.connection}
                with contextlib.suppress(OSError):
                    while data := (ready := select.select(peers, [], [])[0][0]).recv(65536):
                        peers[ready].sendall(data)

    authority = certificate("kubernetes")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Tunnel) as proxy:
        threading.Thread(target=proxy.handle_request, daemon=True).start()
        url = f"http:{PROXY_USER}127.0.0.1:{proxy.server_port}"
        cluster = {**trusting(authority.pem), "proxy-url": url, "tls-server-name": "api.internal"}
        headers = connect(certificate("api", authority, x509.DNSName("api.internal")), cluster)
    assert (heads[0]["Proxy-Authorization"], heads[0]["Authorization"]) == (PROXY_AUTHORIZATION, None)
    assert "Proxy-Authorization" not in headers and headers["Authorization"] == "Bearer secret"


def test_connections_use_tcp_keepalive(connect, monkeypatch):
    options, close = [], socket.socket.close

    def record(sock):
        with contextlib.suppress(OSError):
            if sock.family == socket.AF_INET and sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE):
                options.append(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL))
        close(sock)

    monkeypatch.setattr(socket.socket, "close", record)
    connect()
    assert 5 in options


def test_each_warning_is_logged_once(connect, caplog):
    warnings = ['299 - "v1 is \\"old\\", use v2"', '299 - "second"', '110 cache "stale"']
    connect(headers=[("Warning", one) for one in warnings], times=2)
    assert [one.getMessage() for one in caplog.records if one.name == "opkit.cluster"] == [
        'API server warning: v1 is "old", use v2',
        "API server warning: second",
    ]


def test_a_login_handler_may_return_a_ca_bundle_with_comments(tmp_path):
    authority = certificate("kubernetes", certificate("root"))
    serving = certificate("api", authority, LOOPBACK)
    (tmp_path / "tls.crt").write_bytes(serving.pem)
    (tmp_path / "tls.key").write_bytes(serving.key_pem)

    async def main():
        async with ScriptedServer(tmp_path) as server:
            server.on("GET", PATH, pod_list("a"))
            info = kopf.ConnectionInfo(server=server.url, ca_data="# Zürich\n" + authority.pem.decode())
            return await (await server.cluster(logins=[lambda **_: info])).list(PODS, "default")

    assert len(asyncio.run(main())) == 1


@pytest.fixture
def pod(tmp_path, monkeypatch):
    """Mount a service account. Return a function that returns the server that the operator would connect to."""
    (tmp_path / "token").write_text("of the pod")
    monkeypatch.setattr(logins, "SERVICE_ACCOUNT", tmp_path)
    monkeypatch.delenv("KUBECONFIG", raising=False)
    return lambda: (
        logins.login(None, has_handlers=False, path=None, context=None, trust_env=False).read().value[0].server
    )


@pytest.mark.rule("20.4")
@pytest.mark.parametrize(
    ("host", "server"),
    [("10.96.0.1", "https://10.96.0.1:6443"), ("fd00::1", "https://[fd00::1]:6443"), ("", logins._SERVICE)],
)
def test_a_pod_connects_to_the_service_host(pod, monkeypatch, host, server):
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", host)
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "6443")
    assert pod() == server


@pytest.mark.rule("20.4")
def test_an_explicit_kubeconfig_wins_in_a_pod_unless_it_is_missing_or_empty(pod, monkeypatch, tmp_path):
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    assert pod() == logins._SERVICE
    (tmp_path / "config").touch()
    assert pod() == logins._SERVICE
    kubeconfig(tmp_path / "config", {"server": "https://workload.example"})
    assert pod() == "https://workload.example"


@pytest.mark.rule("20.4")
def test_an_auth_provider_does_not_bypass_impersonation(monkeypatch, tmp_path):
    user = {"auth-provider": {"name": "oidc"}, "as": "ops"}
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(tmp_path / "config", {"server": "https://one"}, user)))
    reading = logins.LoadedCredentials((kopf.ConnectionInfo(server="https://one", token="t"),))
    (info,) = logins.login(lambda: reading, has_handlers=False, path=None, context=None, trust_env=False).read().value
    assert (info.token, info.impersonation) == ("t", (("Impersonate-User", "ops"),))


@pytest.mark.parametrize(("no_proxy", "count"), [("", 1), ("127.0.0.0/8", 0)])
def test_a_failed_connection_names_the_ignored_proxy_variable(tmp_path, monkeypatch, caplog, no_proxy, count):
    monkeypatch.setenv("HTTP_PROXY", "http://u:secret@127.0.0.1:2")
    monkeypatch.setenv("NO_PROXY", no_proxy)
    monkeypatch.delenv("no_proxy", raising=False)

    async def main():
        config = kubeconfig(tmp_path / "config", {"server": "http://127.0.0.1:1"})
        cluster = RemoteCluster(kubeconfig=config, retries=(0, 0))
        await cluster.open()
        with pytest.raises(Unreachable):
            await cluster.get(PODS, "a", "default")
        await cluster.close()

    asyncio.run(main())
    assert caplog.text.count("HTTP_PROXY is ignored") == count and "secret" not in caplog.text


@pytest.mark.parametrize(
    ("given", "no_proxy", "has_hint"),
    [({}, "", True), ({}, ".example", False), ({"proxy_url": "http://other"}, "", False)],
)
def test_the_hint_for_a_remote_server_names_the_setting(given, no_proxy, has_hint):
    info = kopf.ConnectionInfo(server="https://api.example", **given)
    hint = ignored_proxy_hint(info, {"https_proxy": "http://proxy", "NO_PROXY": no_proxy})
    assert ("https_proxy is set" in hint and "trust_env" in hint) if has_hint else hint is None


def test_a_first_request_that_hangs_names_the_ignored_proxy_variable(monkeypatch, caplog):
    monkeypatch.setattr(connection, "_HANGING", 0.0)
    monkeypatch.setenv("HTTP_PROXY", "http://127.0.0.1:2")
    for name in ("NO_PROXY", "no_proxy"):
        monkeypatch.delenv(name, raising=False)

    async def main():
        async with ScriptedServer() as server:
            server.on("GET", f"{PATH}/a", lambda request: asyncio.Event().wait())
            cluster = await server.cluster()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(cluster.get(PODS, "a", "default"), 0.1)

    asyncio.run(main())
    assert "HTTP_PROXY is ignored" in caplog.text
