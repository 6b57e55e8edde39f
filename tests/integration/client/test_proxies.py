"""Test proxy URL validation and the proxy environment variables."""

import asyncio

import kopf
import pytest
import yaml

from opkit import Resource
from opkit._client.auth import kubeconfig, logins
from opkit._client.auth.proxies import checked_proxy, proxy_of_environment
from opkit._client.remote import RemoteCluster
from opkit.errors import CredentialsError
from tests.integration.client.scripted import ScriptedServer, json_answer


@pytest.mark.parametrize("url", ["http://p", "https://p:3128", "http://user:secret@p:1/", "http://[::1]:1"])
def test_http_and_https_proxies_are_accepted(url):
    assert checked_proxy(url, "it") == url


@pytest.mark.parametrize(
    "url, expected",
    [
        ("socks5://u:secret@p:1", "names a socks5 proxy, which is not supported"),
        ("socks5h://p", "names a socks5h proxy, which is not supported"),
        ("SOCKS4://p", "names a socks4 proxy, which is not supported"),
        ("ftp://p", "an unknown kind"),
        ("p:3128", "an unknown kind"),
        ("p", "an unknown kind"),
        ("http:p", "an unknown kind"),
        ("http://", "names no host"),
        ("http://:1", "names no host"),
        ("http://p:secret", "is not the address of a proxy"),
        ("http://p:99999", "is not the address of a proxy"),
        ("http://[::1", "is not the address of a proxy"),
        ("http://a b:1", "is not the address of a proxy"),
        ("http://p:1\n", "is not the address of a proxy"),
    ],
)
def test_unsupported_proxy_is_rejected_without_its_password(url, expected):
    with pytest.raises(CredentialsError, match=expected) as caught:
        checked_proxy(url, "it")
    assert str(caught.value).startswith("it ") and "secret" not in str(caught.value)


@pytest.mark.parametrize("url", ["socks5://127.0.0.1:1080", "localhost:3128"])
def test_kubeconfig_proxy_is_validated_on_load(tmp_path, url):
    cluster = {"server": "https://one", "proxy-url": url}
    config = {
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": cluster}],
    }
    (tmp_path / "config").write_text(yaml.safe_dump(config))
    with pytest.raises(CredentialsError, match=r"config: proxy-url names a (socks5 proxy|proxy of an unknown kind)"):
        kubeconfig.load(path=tmp_path / "config")


def test_login_handler_proxy_is_validated():

    async def main():
        info = kopf.ConnectionInfo(server="https://one", proxy_url="socks5://p")
        with pytest.raises(CredentialsError, match="names a socks5 proxy, which is not supported"):
            await RemoteCluster(logins=[lambda **_: info]).open()

    asyncio.run(main())


@pytest.mark.parametrize(
    "server, environment, expected",
    [
        ("https://api:6443", {}, None),
        ("https://api:6443", {"HTTPS_PROXY": "http://p:1"}, "http://p:1"),
        ("https://api:6443", {"https_proxy": "http://p:1"}, "http://p:1"),
        ("https://api:6443", {"https_proxy": "http://low:1", "HTTPS_PROXY": "http://p:1"}, "http://p:1"),
        ("https://api:6443", {"HTTPS_PROXY": "p:1"}, "http://p:1"),
        ("https://api:6443", {"HTTPS_PROXY": ""}, None),
        ("https://api:6443", {"HTTP_PROXY": "http://p:1", "ALL_PROXY": "http://p:1"}, None),
        ("http://api", {"HTTP_PROXY": "http://p:1"}, "http://p:1"),
        ("https://localhost:1", {"HTTPS_PROXY": "http://p:1"}, None),
        ("https://127.0.0.2:1", {"HTTPS_PROXY": "http://p:1"}, None),
        ("https://[::1]:1", {"HTTPS_PROXY": "http://p:1"}, None),
    ],
)
def test_proxy_variable_is_chosen_by_scheme_and_skipped_for_loopback(server, environment, expected):
    """This matches Go."""
    assert proxy_of_environment(server, environment) == expected


@pytest.mark.parametrize(
    "left_out, is_meant",
    [
        ("*", True),
        ("api.example.com", True),
        ("example.com", True),
        (".example.com", True),
        ("*.example.com", True),
        ("other.com, EXAMPLE.com", True),
        ("api.example.com:6443", True),
        ("api.example.com:443", False),
        ("ple.com", False),
        (".api.example.com", False),
        ("", False),
        (" , ", False),
        ("10.0.0.0/8", False),
    ],
)
def test_no_proxy_matches_domains_subdomains_and_ports(left_out, is_meant):
    environment = {"HTTPS_PROXY": "http://p:1", "NO_PROXY": left_out}
    assert (proxy_of_environment("https://api.example.com:6443", environment) is None) == is_meant


@pytest.mark.parametrize(
    "server, left_out, is_meant",
    [
        ("https://10.1.2.3:6443", "10.0.0.0/8", True),
        ("https://10.1.2.3:6443", "10.1.2.3", True),
        ("https://10.1.2.3:6443", "10.1.2.3:6443", True),
        ("https://10.1.2.3:6443", "10.1.2.3:1", False),
        ("https://10.1.2.3:6443", "11.0.0.0/8", False),
        ("https://10.1.2.3:6443", "10.1.2.3/33", False),
        ("https://[fd00::1]:6443", "fd00::/8", True),
        ("https://[fd00::1]:6443", "fd00::1", True),
        ("https://[fd00::1]:6443", "[fd00::1]:6443", True),
        ("https://[fd00::1]:6443", "10.0.0.0/8", False),
        ("https://api", "443:443", False),
    ],
)
def test_no_proxy_matches_addresses_and_networks(server, left_out, is_meant):
    environment = {"HTTPS_PROXY": "http://p:1", "no_proxy": left_out}
    assert (proxy_of_environment(server, environment) is None) == is_meant


def test_unsupported_proxy_variable_is_named_in_the_error():
    with pytest.raises(CredentialsError, match="the variable HTTPS_PROXY names a socks5 proxy"):
        proxy_of_environment("https://api", {"HTTPS_PROXY": "socks5://p"})


@pytest.mark.parametrize("is_trusted", [True, False])
def test_proxy_variables_apply_only_with_trust_env(monkeypatch, is_trusted):
    monkeypatch.setenv("HTTPS_PROXY", "http://p:1")
    monkeypatch.setenv("NO_PROXY", "10.0.0.0/8")

    def proxy(**given):
        return logins.connection_info(kubeconfig.Credentials(**given), is_trusted).proxy_url

    assert proxy(server="https://api") == ("http://p:1" if is_trusted else None)
    assert proxy(server="https://10.0.0.1") is None
    assert proxy(server="https://api", proxy_url="http://own:1") == "http://own:1"


def test_requests_go_through_the_proxy():

    async def main():
        async with asyncio.timeout(20), ScriptedServer() as proxy:
            proxy.on("GET", "/api/v1/namespaces/n/pods/a", json_answer({"kind": "Pod"}))
            info = kopf.ConnectionInfo(server="http://api.invalid:1", proxy_url=proxy.url)
            cluster = await proxy.cluster([lambda **_: info])
            await cluster.get(Resource("", "v1", "pods", kind="Pod"), "a", "n")
            return proxy.asked[0].headers["Host"]

    assert asyncio.run(main()) == "api.invalid:1"
