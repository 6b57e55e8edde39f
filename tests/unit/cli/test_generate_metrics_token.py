"""Test `opkit generate --metrics-token`."""

import pytest
import yaml

REVIEWED = "--metrics-token=kubernetes"


@pytest.fixture
def generate(write, opkit_command):
    write(handlers='import opkit\n@opkit.reconcile("v1", "configmaps")\ndef reconcile(): ...\n')

    def generate(*words, status=0):
        result = opkit_command("generate", *words, "--name=shop")
        assert result.exit_code == status, result.output
        return result

    return generate


def of_kind(result, kind):
    return {body["metadata"]["name"]: body for body in yaml.safe_load_all(result.stdout) if body["kind"] == kind}


def pod_and_endpoint(result):
    (endpoint,) = of_kind(result, "ServiceMonitor")["shop"]["spec"]["endpoints"]
    return of_kind(result, "Deployment")["shop"]["spec"]["template"]["spec"], endpoint


@pytest.mark.parametrize("mount", [None, "/tls"])
def test_a_cluster_token_is_sent_only_over_tls(generate, mount):
    result = generate(REVIEWED, "--monitoring", *(["--metrics-tls", mount] if mount else []))
    pod, endpoint = pod_and_endpoint(result)
    assert {REVIEWED, f"--metrics-tls={mount or 'auto'}"} <= set(pod["containers"][0]["args"])
    assert endpoint["scheme"] == "https"
    assert set(endpoint["tlsConfig"]) == ({"ca", "serverName"} if mount else {"insecureSkipVerify"})
    assert ("can't verify" in result.stderr) == (mount is None)
    assert endpoint["authorization"]["credentials"]["name"] in of_kind(result, "Secret")


def test_a_namespaced_installation_gets_its_own_cluster_roles(generate):
    result = generate(REVIEWED, "-n", "blue", "--operator-namespace=blue")
    assert {name: role["rules"] for name, role in of_kind(result, "ClusterRole").items()} == {
        "shop.blue": [
            {"apiGroups": ["authentication.k8s.io"], "resources": ["tokenreviews"], "verbs": ["create"]},
            {"apiGroups": ["authorization.k8s.io"], "resources": ["subjectaccessreviews"], "verbs": ["create"]},
        ],
        "shop.blue:metrics-reader": [{"nonResourceURLs": ["/metrics"], "verbs": ["get"]}],
    }
    assert "needs ClusterRoles" in result.stderr
    assert not of_kind(result, "Secret")  # only the ServiceMonitor needs one


def test_the_operator_and_prometheus_share_the_secret_of_a_token_file(generate):
    result = generate("--metrics-token=/etc/scrape/bearer", "--monitoring", "-n", "blue")
    pod, endpoint = pod_and_endpoint(result)
    secret = {"secretName": "shop-metrics-token", "items": [{"key": "token", "path": "bearer"}]}
    assert pod["volumes"][-1] == {"name": "metrics-token", "secret": secret}
    assert pod["containers"][0]["volumeMounts"][-1]["mountPath"] == "/etc/scrape"
    assert endpoint["authorization"]["credentials"] == {"name": "shop-metrics-token", "key": "token"}
    assert not of_kind(result, "ClusterRole")


@pytest.mark.parametrize("path", ["Kubernetes", "a/token", "/token", "/etc/token", "/app/token", "/a/../b", "/tls/b"])
def test_a_path_that_cannot_be_mounted_is_rejected(generate, path):
    assert "Error: --metrics-token" in generate("--metrics-token", path, "--metrics-tls=/tls", status=2).stderr


def test_an_empty_value_overrides_the_project(generate, write):
    without = generate().stdout
    write({"pyproject.toml": '[tool.opkit]\nmetrics-token = "kubernetes"\n'})
    assert REVIEWED in generate().stdout
    assert generate("--metrics-token=").stdout == without


@pytest.mark.parametrize("part", ["all", "helm"])
def test_dropping_the_option_is_reported(generate, part):
    generate(part, "--out=out", "--monitoring", REVIEWED)
    notes = generate(part, "--out=out", "--monitoring").stderr
    assert "serves its metrics without authentication" in notes and REVIEWED in notes
    for leftover in ("secret shop-metrics-reader -n shop-system", "clusterrole shop:metrics-reader"):
        assert (f"kubectl delete {leftover}" in notes) == (part == "all")
