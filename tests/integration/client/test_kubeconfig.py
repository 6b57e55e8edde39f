"""Test that kubeconfig files are merged, resolved and read as kubectl does."""

import asyncio
import base64
import datetime
import json
import os
import stat
import sys
from types import SimpleNamespace

import pytest
import yaml

import opkit
from opkit._client.auth import kubeconfig
from opkit._client.auth import plugin as credential_plugin
from opkit.errors import CredentialsError


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Return a function that writes kubeconfig files and lists them in KUBECONFIG in order."""

    def write(**files):
        paths = []
        for name, content in files.items():
            path = tmp_path / name / "config"
            path.parent.mkdir()
            if content is not None:
                path.write_text(content if isinstance(content, str) else yaml.safe_dump(content))
            paths.append(str(path))
        monkeypatch.setenv("KUBECONFIG", os.pathsep.join(paths))
        return tmp_path

    return write


# Self-signed; the private key was discarded.
AUTHORITY = """-----BEGIN CERTIFICATE-----
MIIBdTCCARugAwIBAgIUBippaWFvfov4akuXNLPsSB7D1MUwCgYIKoZIzj0EAwIw
DzENMAsGA1UEAwwEdGVzdDAgFw0yNjEyMDEwMjM5MTlaGA8yMTI2MTEwNzAyMzkx
OVowDzENMAsGA1UEAwwEdGVzdDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABBh4
4X6eBgEgK4rRW7n3R8nq63YLBt5vyu7zQcMhe4se0C61VRbknhB3CjnT8+uw/5jd
TjUG5nz/k2Pc6HVXsayjUzBRMB0GA1UdDgQWBBTOkw3px+21PiEGF4hYK2q25nWw
7DAfBgNVHSMEGDAWgBTOkw3px+21PiEGF4hYK2q25nWw7DAPBgNVHRMBAf8EBTAD
AQH/MAoGCCqGSM49BAMCA0gAMEUCIQDGnGVMPsZcl6prg7woYm4ttt+dtIIT/Fc6
mw1mz0vMYwIgV1/RU/RJsX18v3PC0X34L2bQgUGLlK2Ig27EeCp66TY=
-----END CERTIFICATE-----
"""
IN_BASE64 = base64.b64encode(AUTHORITY.encode()).decode()


def config(user=None, cluster=None, context="c"):
    return {
        "current-context": context,
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u", "namespace": "ns"}}],
        "clusters": [{"name": "c", "cluster": {"server": "https://one", **(cluster or {})}}],
        "users": [{"name": "u", "user": user if user is not None else {"token": "secret-token"}}],
    }


@pytest.mark.rule("20.4")
def test_files_are_merged_and_the_first_value_of_a_name_wins(write):
    second = config(cluster={"server": "https://two"})
    write(a={"current-context": "c", "clusters": None}, missing=None, b=config(), c=second)
    found = kubeconfig.load()
    assert (found.server, found.token, found.namespace) == ("https://one", "secret-token", "ns")


@pytest.mark.rule("20.4")
def test_relative_paths_resolve_against_their_own_file(write):
    folder = write(
        a={"current-context": "c"},
        b=config({"client-certificate": "me.crt", "client-key": "keys/me.key"}, {"certificate-authority": "ca.crt"}),
    )
    (folder / "b" / "keys").mkdir()
    for name in ("ca.crt", "me.crt", "keys/me.key"):
        (folder / "b" / name).write_text(AUTHORITY)
    found = kubeconfig.load()
    assert found.ca_path == str(folder / "b" / "ca.crt")
    assert found.certificate_path == str(folder / "b" / "me.crt")
    assert found.key_path == str(folder / "b" / "keys/me.key")


@pytest.mark.rule("21.1")
def test_token_takes_precedence_over_basic_auth(write):
    write(a=config({"token": "t", "username": "u", "password": "p"}))
    found = kubeconfig.load()
    assert (found.token, found.username, found.password) == ("t", None, None)


@pytest.mark.rule("21.1")
def test_empty_user_entry_is_anonymous(write):
    write(a=config({}))
    found = kubeconfig.load()
    assert (found.token, found.username) == (None, None)


def test_a_token_file_is_read_each_time(write):
    folder = write(a=config({"tokenFile": "token"}))
    for token in ("one", "two"):
        (folder / "a" / "token").write_text(f"{token}\n")
        assert kubeconfig.load().token == token


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        pytest.param(None, "does not exist", id="missing"),
        pytest.param("{a: [secret-token", "not YAML", id="not-yaml"),
        pytest.param("just text", "contains no configuration", id="no-mapping"),
        pytest.param({**config(), "current-context": ""}, "has no current-context", id="no-context"),
        pytest.param(config(context="other"), "has no context named 'other'", id="unknown-context"),
        pytest.param({**config(), "clusters": []}, "has no cluster named 'c'", id="unknown-cluster"),
        pytest.param(config(cluster={"server": ""}), "names no server", id="no-server"),
        pytest.param(config({"tokenFile": "nowhere"}), "can't be read", id="no-token-file"),
    ],
)
def test_error_names_the_file_without_showing_its_content(write, content, expected):
    folder = write(a=content)
    with pytest.raises(CredentialsError, match=expected) as caught:
        kubeconfig.load()
    assert str(folder) in str(caught.value)
    assert "secret" not in str(caught.value)


def test_no_secret_in_the_repr(write):
    write(a=config())
    assert repr(kubeconfig.load()) == "<credentials for https://one>"


def plugin(tmp_path, body):
    """Return the exec entry of a credential plugin that runs `body`."""
    script = tmp_path / "plugin.py"
    script.write_text(f"import os, json\n{body}\n")
    script.chmod(script.stat().st_mode | stat.S_IXUSR)
    return {"command": sys.executable, "args": [str(script)], "env": [{"name": "EXTRA", "value": "given"}]}


@pytest.mark.rule("20.3")
def test_credential_plugin_provides_a_certificate_and_its_expiry(write, tmp_path):
    """The credentials are treated as expired slightly early."""
    status = {"clientCertificateData": "CERT", "clientKeyData": "KEY", "expirationTimestamp": "2030-01-01T00:00:10Z"}
    body = (
        "assert json.loads(os.environ['KUBERNETES_EXEC_INFO'])['kind'] == 'ExecCredential'\n"
        f"assert os.environ['EXTRA'] == 'given'\nprint({json.dumps(json.dumps({'status': status}))})"
    )
    write(a=config({"exec": plugin(tmp_path, body)}))
    found = kubeconfig.load()
    assert (found.certificate_data, found.key_data) == ("CERT", "KEY")
    assert found.expiration == datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)


@pytest.mark.rule("20.3")
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        pytest.param("print('secret-token'); raise SystemExit(3)", "failed with exit status 3", id="fails"),
        pytest.param("print('secret-token')", "did not print an ExecCredential", id="nonsense"),
        pytest.param("print('[]')", "did not print an ExecCredential", id="other-json"),
    ],
)
def test_failed_plugin_is_named_but_its_output_is_hidden(write, tmp_path, body, expected):
    """The output may contain the secret."""
    write(a=config({"exec": plugin(tmp_path, body)}))
    with pytest.raises(CredentialsError, match=expected) as caught:
        kubeconfig.load()
    assert "secret" not in str(caught.value)
    assert sys.executable in str(caught.value)


@pytest.mark.parametrize("user", [{"as-uid": "1"}, {"as-groups": ["a"]}, {"as-user-extra": {"a": ["b"]}}], ids=str)
def test_impersonation_needs_a_user(write, user):
    write(a=config({"token": "t", **user}))
    with pytest.raises(CredentialsError, match="need a user to impersonate"):
        kubeconfig.load()


@pytest.mark.rule("20.3")
def test_missing_plugin_is_named_in_the_error(write):
    write(a=config({"exec": {"command": "no-such-plugin"}}))
    with pytest.raises(CredentialsError, match="no-such-plugin can't be run"):
        kubeconfig.load()


def test_an_auth_provider_is_left_to_the_client_libraries(write):
    write(a=config({"auth-provider": {"name": "oidc"}}))
    assert kubeconfig.uses_auth_provider()


def with_top(**fields):
    return {**config(), **fields}


def with_plugin(**fields):
    version = "client.authentication.k8s.io/v1"
    return config({"exec": {"apiVersion": version, "command": "plug", "interactiveMode": "Never", **fields}})


@pytest.mark.rule("20.4")
@pytest.mark.parametrize(
    ("content", "expected"),
    [
        pytest.param(
            config(cluster={"insecure-skip-tls-verify": "false"}),
            r"clusters\[0\].cluster.insecure-skip-tls-verify has to be true or false, not a string",
            id="truth",
        ),
        pytest.param(
            config(cluster={"server": ["https://x"]}),
            r"clusters\[0\].cluster.server has to be a string, not a list",
            id="server",
        ),
        pytest.param(config(cluster={"proxy-url": 1}), "proxy-url has to be a string, not a number", id="proxy"),
        pytest.param(
            config(cluster=None) | {"clusters": [{"name": "c", "cluster": "secret"}]},
            r"clusters\[0\].cluster has to be a mapping, not a string",
            id="cluster",
        ),
        pytest.param(config({"token": 123}), r"users\[0\].user.token has to be a string, not a number", id="token"),
        pytest.param(config({"token": ["secret"]}), "user.token has to be a string, not a list", id="token-list"),
        pytest.param(config({"token": True}), "user.token has to be a string, not true or false", id="token-true"),
        pytest.param(config({"tokenFile": {"secret": 1}}), "user.tokenFile has to be a string", id="token-file"),
        pytest.param(config({"username": 1, "password": "p"}), "user.username has to be a string", id="user-name"),
        pytest.param(config({"as-groups": "secret"}), "user.as-groups has to be a list, not a string", id="groups"),
        pytest.param(
            with_top(contexts={"c": {"cluster": "c"}}), "contexts has to be a list, not a mapping", id="contexts"
        ),
        pytest.param(
            with_top(contexts=[{"name": "c", "context": {"cluster": "c", "namespace": 5}}]),
            r"contexts\[0\].context.namespace has to be a string",
            id="namespace",
        ),
        pytest.param(with_top(users="secret"), "users has to be a list, not a string", id="users"),
        pytest.param(with_top(users=["secret"]), r"users\[0\] has to be a mapping, not a string", id="user"),
        pytest.param(with_top(users=[{"user": {"token": "secret"}}]), r"users\[0\].name is missing", id="no-name"),
        pytest.param(with_top(users=config()["users"] * 2), r"users\[1\].name repeats the name 'u'", id="twice"),
        pytest.param(with_top(**{"current-context": ["c"]}), "current-context has to be a string", id="current"),
        pytest.param(with_top(kind="Pod"), "kind has to be Config", id="kind"),
        pytest.param(with_top(apiVersion="v2"), "apiVersion has to be v1", id="version"),
        pytest.param(with_plugin(args="secret"), "exec.args has to be a list, not a string", id="args"),
        pytest.param(with_plugin(args=[1]), r"exec.args\[0\] has to be a string, not a number", id="argument"),
        pytest.param(with_plugin(env=[{"name": "A", "value": 1}]), r"exec.env\[0\].value has to be a string", id="env"),
        pytest.param(
            with_plugin(provideClusterInfo="yes"), "exec.provideClusterInfo has to be true or false", id="info"
        ),
    ],
)
def test_field_of_the_wrong_type_is_rejected(write, content, expected):
    """Values aren't coerced, because the string "false" would become true."""
    folder = write(a=content)
    with pytest.raises(CredentialsError, match=expected) as caught:
        kubeconfig.load()
    assert str(folder / "a" / "config") in str(caught.value)
    assert "secret" not in str(caught.value) and "\n" not in str(caught.value)


@pytest.mark.rule("20.4")
@pytest.mark.parametrize(
    ("content", "expected"),
    [
        pytest.param(
            config(cluster={"certificate-authority": "/nope"}),
            "certificate-authority: /nope can't be read",
            id="no-authority",
        ),
        pytest.param(config(cluster={"certificate-authority": "~/nope"}), "a/~/nope can't be read", id="tilde"),
        pytest.param(config(cluster={"certificate-authority": "."}), "can't be read: Is a directory", id="folder"),
        pytest.param(config(cluster={"certificate-authority": "config"}), "no usable certificate", id="no-certificate"),
        pytest.param(
            config(cluster={"certificate-authority-data": "%%%"}),
            "certificate-authority-data is not base64",
            id="no-base64",
        ),
        pytest.param(
            config(cluster={"certificate-authority-data": "c2VjcmV0"}),
            "certificate-authority-data is not PEM",
            id="no-pem",
        ),
        pytest.param(
            config(
                cluster={
                    "certificate-authority-data": base64.b64encode(b"-----BEGIN CERTIFICATE-----\nMIIB\n").decode()
                }
            ),
            "certificate-authority-data contains no usable certificate",
            id="broken",
        ),
        pytest.param(
            config(cluster={"insecure-skip-tls-verify": True, "certificate-authority-data": IN_BASE64}),
            "contradict each other",
            id="insecure-with-authority",
        ),
        pytest.param(
            config({"client-certificate": "/nope", "client-key": "config"}),
            "client-certificate: /nope can't be read",
            id="no-certificate-file",
        ),
        pytest.param(
            config({"client-certificate": "config", "client-key": "/nope"}),
            "client-key: /nope can't be read",
            id="no-key-file",
        ),
        pytest.param(config({"client-certificate-data": IN_BASE64}), "client-key .* is missing", id="no-key"),
        pytest.param(
            config({"client-certificate-data": "%", "client-key-data": IN_BASE64}),
            "client-certificate-data is not base64",
            id="certificate-no-base64",
        ),
        pytest.param(
            config({"client-certificate-data": IN_BASE64, "client-key-data": "c2VjcmV0"}),
            "client-key-data is not PEM",
            id="key-no-pem",
        ),
        pytest.param(config({"tokenFile": "/dev/null"}), "token file /dev/null is empty", id="empty-token-file"),
        pytest.param(config({"tokenFile": "."}), "can't be read", id="token-folder"),
        pytest.param(config(cluster={"server": "ftp://x"}), "the server field is not a valid URL", id="ftp"),
        pytest.param(config(cluster={"server": "https://"}), "the server field is not a valid URL", id="no-host"),
        pytest.param(config(cluster={"server": "https://x:port"}), "the server field is not a valid URL", id="no-port"),
        pytest.param(with_top(contexts=[{"name": "c"}]), "names no cluster in its context 'c'", id="empty-context"),
        pytest.param(
            with_top(contexts=[{"name": "c", "context": {"cluster": "c", "user": "x"}}]),
            "has no user named 'x'",
            id="unknown-user",
        ),
        pytest.param("", "has no current-context", id="empty"),
    ],
)
def test_unusable_entry_is_named_in_the_error(write, content, expected):
    write(a=content)
    with pytest.raises(CredentialsError, match=expected) as caught:
        kubeconfig.load()
    assert "c2VjcmV0" not in str(caught.value) and "\n" not in str(caught.value)


@pytest.mark.rule("20.4")
def test_error_names_the_file_that_has_the_bad_entry(write):
    folder = write(a={"current-context": "c"}, b=config({"client-certificate": "/nope"}))
    with pytest.raises(CredentialsError, match="client-certificate") as caught:
        kubeconfig.load()
    assert str(folder / "b" / "config") in str(caught.value) and str(folder / "a") not in str(caught.value)


@pytest.mark.parametrize(
    "cluster, expected",
    [
        ({"server": "api:6443"}, "http://api:6443"),
        ({"server": "api:6443", "certificate-authority-data": IN_BASE64}, "https://api:6443"),
        ({"server": "api", "insecure-skip-tls-verify": True}, "https://api"),
        ({"server": "https://[fd00::1]:6443/path"}, "https://[fd00::1]:6443/path"),
    ],
    ids=["plain", "authority", "insecure", "address"],
)
def test_server_without_a_scheme_uses_https_if_tls_is_configured(write, cluster, expected):
    write(a=config(cluster=cluster))
    assert kubeconfig.load().server == expected


def test_inline_data_takes_precedence_over_a_file(write):
    cut = IN_BASE64[:40] + "\n" + IN_BASE64[40:]
    write(
        a=config(
            {
                "client-certificate": "/nope",
                "client-certificate-data": cut,
                "client-key": "/nope",
                "client-key-data": cut,
            },
            {"certificate-authority": "/nope", "certificate-authority-data": cut},
        )
    )
    found = kubeconfig.load()
    assert (found.ca_path, found.certificate_path, found.key_path) == (None, None, None)
    assert (found.ca_data, found.certificate_data, found.key_data) == (cut, cut, cut)


def test_token_file_takes_precedence_over_an_inline_token(write):
    """The file is the one that rotates."""
    folder = write(a=config({"tokenFile": "token", "token": "stale"}))
    assert kubeconfig.load().token == "stale"
    (folder / "a" / "token").write_text("fresh\n")
    assert kubeconfig.load().token == "fresh"


def test_json_kubeconfig_is_read(write):
    write(a=json.dumps(config()))
    assert kubeconfig.load().token == "secret-token"


@pytest.mark.parametrize(
    "change", [lambda text: "\ufeff" + text, lambda text: f"{text}---\na: b\n"], ids=["mark", "two"]
)
def test_byte_order_mark_and_extra_documents_are_ignored(write, change):
    write(a=change(yaml.safe_dump(config())))
    assert kubeconfig.load().token == "secret-token"


def test_explicit_path_and_context_override_the_defaults(write, monkeypatch):
    folder = write(a=config(), b=config(cluster={"server": "https://two"}, context="other"))
    monkeypatch.setenv("KUBECONFIG", str(folder / "a" / "config"))
    assert kubeconfig.load(path=folder / "b" / "config", context="c").server == "https://two"
    assert kubeconfig.load(context="c").server == "https://one"
    assert not kubeconfig.uses_auth_provider(path=str(folder / "b" / "config"), context="c")
    for path, context, expected in (
        (folder / "b" / "config", None, "has no context named 'other'"),
        (folder / "none", "c", "none does not exist"),
    ):
        with pytest.raises(CredentialsError, match=expected):
            kubeconfig.load(path=path, context=context)


def test_operator_accepts_a_kubeconfig_and_a_context(write, monkeypatch):
    folder = write(a=config(), b=config(context="other"))
    monkeypatch.setenv("KUBECONFIG", str(folder / "a" / "config"))
    registry = opkit.Registry()

    @opkit.reconcile("v1", "pods", registry=registry)
    async def reconcile(): ...

    for named, expected in (
        ({"kubeconfig": folder / "none"}, "none does not exist"),
        ({"kubeconfig": folder / "b" / "config"}, "no context named 'other'"),
        ({"context": "x"}, "no context named 'x'"),
    ):
        operator = opkit.Operator(registry=registry, **named)
        with pytest.raises(CredentialsError, match=expected):
            asyncio.run(operator.run())


# Credential plugins.

V1, V1BETA1 = "client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"


@pytest.fixture
def load_with_plugin(write, tmp_path):
    """Return a function that loads credentials through a plugin, and returns the plugin's input and the result."""

    def load_with_plugin(status=None, cluster=None, version=V1, answer=None, **fields):
        exec_info = tmp_path / "exec-info"
        printed = {"apiVersion": version, "kind": "ExecCredential", "status": status or {"token": "t"}}
        body = (
            f"open({str(exec_info)!r}, 'w').write(os.environ['KUBERNETES_EXEC_INFO'])\n"
            f"print({json.dumps(json.dumps(answer or printed))})"
        )
        entry = {**plugin(tmp_path, body), "apiVersion": version, "interactiveMode": "Never", **fields}
        write(a=config({"exec": entry}, cluster))
        found = kubeconfig.load()
        return json.loads(exec_info.read_text()), found

    return load_with_plugin


@pytest.mark.rule("20.3")
def test_provide_cluster_info_passes_the_cluster_to_the_plugin(load_with_plugin):
    exec_info, _ = load_with_plugin(
        provideClusterInfo=True,
        cluster={
            "certificate-authority-data": IN_BASE64,
            "tls-server-name": "name",
            "proxy-url": "http://p:1",
            "extensions": [
                {"name": "client.authentication.k8s.io/exec", "extension": {"audience": "x"}},
                {"name": "other", "extension": {"a": 1}},
            ],
        },
    )
    assert exec_info == {
        "apiVersion": V1,
        "kind": "ExecCredential",
        "spec": {
            "interactive": False,
            "cluster": {
                "server": "https://one",
                "certificate-authority-data": IN_BASE64,
                "tls-server-name": "name",
                "proxy-url": "http://p:1",
                "config": {"audience": "x"},
            },
        },
    }


def test_plugin_receives_the_ca_file_as_data(load_with_plugin, tmp_path):
    (tmp_path / "ca.crt").write_text(AUTHORITY)
    exec_info, _ = load_with_plugin(provideClusterInfo=True, cluster={"certificate-authority": "../ca.crt"})
    assert exec_info["spec"]["cluster"]["certificate-authority-data"] == IN_BASE64


def test_plugin_receives_insecure_skip_tls_verify(load_with_plugin):
    exec_info, _ = load_with_plugin(
        provideClusterInfo=True, cluster={"insecure-skip-tls-verify": True}, version=V1BETA1
    )
    assert exec_info["spec"]["cluster"]["insecure-skip-tls-verify"] is True and exec_info["apiVersion"] == V1BETA1


def test_plugin_receives_no_cluster_info_by_default(load_with_plugin):
    exec_info, found = load_with_plugin()
    assert exec_info["spec"] == {"interactive": False}
    assert (found.token, found.from_plugin) == ("t", True)


@pytest.mark.rule("20.3")
@pytest.mark.parametrize("command, found", [("./plug", True), ("sub/../plug", True), ("plug", False)])
def test_plugin_path_is_relative_to_the_kubeconfig_and_a_name_uses_path(write, monkeypatch, command, found):
    folder = write(a=with_plugin(command=command))
    (folder / "a" / "sub").mkdir()
    script = folder / "a" / "plug"
    script.write_text('#!/bin/sh\necho \'{"status": {"token": "t"}}\'\n')
    script.chmod(0o755)
    monkeypatch.chdir("/")
    if found:
        assert kubeconfig.load().token == "t"
    else:
        with pytest.raises(CredentialsError, match="plugin plug can't be run"):
            kubeconfig.load()
        monkeypatch.setenv("PATH", str(script.parent), prepend=os.pathsep)
        assert kubeconfig.load().token == "t"


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        pytest.param(
            {"apiVersion": "client.authentication.k8s.io/v1alpha1"}, "exec.apiVersion is .*v1alpha1", id="old"
        ),
        pytest.param({"apiVersion": "v1"}, "exec.apiVersion is 'v1'", id="other"),
        pytest.param({"interactiveMode": None}, "exec.interactiveMode is missing", id="no-mode"),
        pytest.param({"interactiveMode": "Sometimes"}, "exec.interactiveMode is 'Sometimes'", id="odd-mode"),
        pytest.param({"interactiveMode": "Always"}, "there is no terminal", id="no-terminal"),
        pytest.param({"command": ""}, "exec.command is missing", id="no-command"),
        pytest.param({"env": [{"value": "v"}]}, "exec.env has no name", id="no-name"),
        pytest.param(
            {"command": "nope", "installHint": "Do this:\n  that"}, "nope can't be run: .*; Do this: that$", id="hint"
        ),
        pytest.param({"command": "./nope"}, "a/nope can't be run", id="no-file"),
        pytest.param({"command": "nul\0"}, "can't be run", id="nul"),
    ],
)
def test_plugin_that_cannot_run_is_reported_in_one_line(write, monkeypatch, fields, expected):
    monkeypatch.setattr(credential_plugin.sys, "stdin", SimpleNamespace(isatty=lambda: False, closed=False))
    write(a=with_plugin(**fields))
    with pytest.raises(CredentialsError, match=expected) as caught:
        kubeconfig.load()
    assert "\n" not in str(caught.value)


def test_v1beta1_plugin_needs_no_interactive_mode(load_with_plugin):
    _, found = load_with_plugin(version=V1BETA1, interactiveMode=None)
    assert found.token == "t"


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        pytest.param({"status": {"token": 1}}, "did not print an ExecCredential", id="number"),
        pytest.param({"status": {"token": "secret", "expirationTimestamp": "soon"}}, "did not print", id="stamp"),
        pytest.param({"status": {}}, "neither a token nor a certificate", id="nothing"),
        pytest.param({"status": None}, "did not print an ExecCredential", id="null"),
        pytest.param({"status": {"clientKeyData": "secret"}}, "printed only one", id="key-alone"),
        pytest.param(
            {"apiVersion": V1BETA1, "status": {"token": "secret"}}, "did not respond in version", id="version"
        ),
    ],
)
def test_invalid_plugin_output_is_rejected_without_being_shown(load_with_plugin, answer, expected):
    with pytest.raises(CredentialsError, match=expected) as caught:
        load_with_plugin(answer=answer)
    assert "secret" not in str(caught.value)


def test_recursive_extension_is_rejected(write):
    text = yaml.safe_dump(with_plugin(provideClusterInfo=True))
    extension = "extensions: [{name: client.authentication.k8s.io/exec, extension: &x {y: *x}}]"
    write(a=text.replace("    server: https://one", f"    server: https://one\n    {extension}"))
    with pytest.raises(CredentialsError, match="contains itself"):
        kubeconfig.load()


@pytest.mark.parametrize("text", ["[" * 5000, "a: 2020-13-45", "\0", "a: !!python/object:os.system x", "? [a]\n: b"])
def test_malformed_yaml_is_reported_in_one_line(write, text):
    write(a=text)
    with pytest.raises(CredentialsError, match=r"^the kubeconfig \S+/config[^\n]+$"):
        kubeconfig.load()


@pytest.mark.parametrize("own", [{"token": "mine"}, {"username": "me", "password": "p"}], ids=["token", "name"])
def test_plugin_is_not_run_if_the_user_has_static_credentials(write, own):
    """This matches kubectl."""
    write(a=config({**own, "exec": {"command": "no-such-plugin"}}))
    found = kubeconfig.load()
    assert (found.token, found.username) == (own.get("token"), own.get("username"))


def test_naive_expiration_timestamp_is_utc(load_with_plugin):
    _, found = load_with_plugin(status={"token": "t", "expirationTimestamp": "2030-01-01T00:00:10.123456789"})
    assert found.expiration.utcoffset() == datetime.timedelta(0)


ENCRYPTED = ["-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB", "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n"]


@pytest.mark.rule("20.4")
@pytest.mark.parametrize("key", ENCRYPTED, ids=["pkcs8", "traditional"])
@pytest.mark.parametrize("place", ["file", "data", "plugin"])
def test_encrypted_private_key_is_rejected(write, tmp_path, place, key):
    """Otherwise the operator would block on a password prompt."""
    (tmp_path / "key").write_text(key)
    user = {"client-certificate-data": IN_BASE64}
    if place == "file":
        user["client-key"] = str(tmp_path / "key")
    elif place == "data":
        user["client-key-data"] = base64.b64encode(key.encode()).decode()
    else:
        status = {"clientCertificateData": AUTHORITY, "clientKeyData": key}
        user = {"exec": plugin(tmp_path, f"print({json.dumps(json.dumps({'status': status}))})")}
    write(a=config(user))
    with pytest.raises(CredentialsError, match=r"client-key.* is encrypted") as caught:
        kubeconfig.load()
    assert "BEGIN" not in str(caught.value)
