"""Render generated charts with Helm, and compare the result with the manifests of `opkit generate`."""

import itertools
import json
import random
import re
import subprocess

import pytest
import yaml

from opkit._generate.helm import merging
from tests.e2e import requirements
from tests.support.sizes import cases

from .installation import SAMPLES, generate

TEXTS = [
    "{{ .Values.image }} {{- end }} {{{ }}} {{/* */}}",
    "first\n{{- if true }}\n---\n  nindent @\n# last",
    "<no value>",
    'a "quote", a \\ and a `',
    "ends with blank lines\n\n\n",
    " indented\nand ends with a line break\n",
    "\n",
    "é \N{ROCKET} \x07",
    "1e3",
]

EVERYTHING = f"""
import opkit
from pydantic import BaseModel, Field

class Spec(BaseModel):
    large: int = 2**62 + 1
    keys: dict[str, str] = {{text: text for text in {TEXTS!r}}}
{"".join(f"    text{n}: str = Field({text!r}, description={text!r}){chr(10)}" for n, text in enumerate(TEXTS))}

@opkit.resource("example.com", "v1", "shops")
class Shop(opkit.Object):
    spec: Spec

@opkit.resource("example.com", "v1alpha1", "shops", kind="Shop", storage=False)
class OldShop(opkit.Object):
    spec: Spec

@opkit.convert(from_=OldShop, to=Shop)
def up(body): return body

@opkit.convert(from_=Shop, to=OldShop)
def down(body): return body

@opkit.reconcile(Shop, owns=["secrets", "configmaps"])
def shop(): ...

@opkit.reconcile("v1", "nodes")
def node(): ...

@opkit.validate(Shop, namespace_selector="team", match=[{TEXTS[0]!r}, {TEXTS[1]!r}, {TEXTS[2]!r}])
def check(): ...

@opkit.mutate("pods", all_namespaces=True, on_failure="ignore")
def change(): ...

opkit.rbac("secrets", verbs=["get"], names=["a", "{{{{ b }}}}"], namespace="vault")
opkit.rbac("leases", group="coordination.k8s.io", verbs=["patch"])
"""

ONLY_WEBHOOKS = 'import opkit\n@opkit.validate("configmaps")\ndef check(): ...\n'

# Each choice has the options of `opkit generate`, and the values that mean the same.
CHOICES = [
    [
        ([], {}),
        (["-n", "ops,vault,default"], {"watchNamespaces": ["ops", "vault", "default"]}),
        (["-n", "2024"], {"watchNamespaces": ["2024"]}),
        (["-n", "a", "-n", "b-*,!b-test"], {"watchNamespaces": ["a", "b-*,!b-test"]}),
    ],
    [
        ([], {}),
        (["--leader-election", "single"], {"replicaCount": 2, "leaderElection": {"mode": "single"}}),
        (["--leader-election", "sharded"], {"replicaCount": 2, "leaderElection": {"mode": "sharded"}}),
        (
            ["--lease", "a.b", "--lease-namespace", "vault"],
            {"replicaCount": 2, "leaderElection": {"mode": "single", "leaseName": "a.b", "leaseNamespace": "vault"}},
        ),
    ],
    [([], {}), (["--webhook-certs", "cert-manager"], {"webhooks": {"certificates": "cert-manager"}})],
    [
        ([], {}),
        (["--monitoring"], {"monitoring": {"enabled": True}}),
        (["--monitoring", "--metrics-tls", "/etc/metrics-tls"], {"monitoring": {"enabled": True, "tls": True}}),
    ],
]


@pytest.fixture(scope="module", params=["helm", pytest.param("helm3", marks=pytest.mark.full)])
def helm(request):
    def helm(verb, *words, values=None, status=0):
        # The default version depends on how Helm was built. A later option overrides this one.
        command = [requirements.helm(request.param), verb, "--kube-version=1.34", *map(str, words), "--values", "-"]
        done = subprocess.run(command, input=json.dumps(values or {}), capture_output=True, text=True, timeout=60)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stderr if status else done.stdout

    return helm


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    (folder / "handlers.py").write_text(EVERYTHING)
    generate("helm", folder, "--out", folder / "chart")
    return folder


def by_name(text):
    objects = [one for one in yaml.safe_load_all(text) if one]
    found = {(one["kind"], one["metadata"].get("namespace"), one["metadata"]["name"]): one for one in objects}
    assert len(found) == len(objects)
    return found


def without_helms_marks(text):
    found = by_name(text)
    for one in found.values():
        one["metadata"].get("annotations", {}).pop("helm.sh/resource-policy", None)
        for metadata in (one["metadata"], one.get("spec", {}).get("template", {}).get("metadata", {})):
            for key in ("app.kubernetes.io/instance", "app.kubernetes.io/managed-by", "helm.sh/chart"):
                metadata.get("labels", {}).pop(key, None)
    return found


def generated(*words):
    return without_helms_marks(generate(*words, "--no-create-namespace", "--disruption-budget"))


def only(text, kind):
    (found,) = (one for one in by_name(text).values() if one["kind"] == kind)
    return found


@pytest.mark.parametrize(
    "words",
    [
        ["webapp"],
        ["versioned"],
        ["buckets", "--image", "example.com:5000/a:1.10", "--monitoring", "--metrics-tls", "/tls", "--lease", "a"],
        ["from_kopf/half_migrated.py", "-n", "shop-system,b", "--image", "a@sha256:0a", "--leader-election", "single"],
        ["versioned", "-n", "team-*", "--webhook-certs", "cert-manager", "--image", "shop"],
        [ONLY_WEBHOOKS],
    ],
)
@pytest.mark.full(keep=2)
def test_default_values_render_the_generated_manifests(helm, tmp_path, words):
    path = SAMPLES / words[0]
    if words[0] == ONLY_WEBHOOKS:
        (path := tmp_path / "handlers.py").write_text(ONLY_WEBHOOKS)
    words = [path, *words[1:], "--name", "shop"]
    generate("helm", *words, "--out", tmp_path / "chart")
    helm("lint", "--strict", tmp_path / "chart")
    assert without_helms_marks(helm("template", "shop", tmp_path / "chart", "-n", "shop-system")) == generated(*words)


@pytest.mark.full
def test_values_and_the_release_mean_the_same_as_the_options(helm, project):
    """The handlers' texts include template syntax, and their roles overlap with those for Leases and certificates."""
    releases = [
        ("shop-operator", "shop-operator-system", "shop-operator"),
        ("blue", "ops", "blue-shop-operator"),
        ("a.b", "2024", "a-b-shop-operator"),
        ("shop-operator-2", "kube-system", "shop-operator-2"),
        ("r" * 53, "default", "r" * 53 + "-shop-oper"),
    ]
    combinations = random.Random(0).sample(list(itertools.product(*CHOICES)), cases(40))
    for combination, (release, namespace, name) in zip(combinations, itertools.cycle(releases)):
        options = [word for words, _ in combination for word in words]
        values = {key: value for _, some in combination for key, value in some.items()}
        rendered = helm("template", release, project / "chart", "-n", namespace, values=values)
        place = ("--name", name, "--operator-namespace", namespace, "--image", "shop-operator:latest")
        assert without_helms_marks(rendered) == generated(project, *place, *options), (release, options)


@pytest.mark.parametrize("has_tls", [False, True])
@pytest.mark.parametrize("source", ["kubernetes", "/etc/scrape/bearer"])
@pytest.mark.full(keep=2)
def test_the_metrics_token_value_means_the_same_as_the_option(helm, project, source, has_tls):
    values = {"monitoring": {"enabled": True, "token": source, "tls": has_tls}, "watchNamespaces": ["a"]}
    rendered = helm("template", "shop-operator", project / "chart", "-n", "ops", values=values)
    options = ["--monitoring", "--metrics-token", source, *["--metrics-tls=/etc/metrics-tls"] * has_tls]
    assert without_helms_marks(rendered) == generated(project, "--operator-namespace=ops", "-n", "a", *options)


def test_the_metrics_reader_does_not_get_the_operators_cloud_identity(helm, project):
    values = {"monitoring": {"enabled": True, "token": "kubernetes"}, "serviceAccount": {"annotations": {"iam": "a"}}}
    objects = by_name(helm("template", "shop-operator", project / "chart", "-n", "ops", values=values))
    annotated = [key for key, body in objects.items() if "iam" in body["metadata"].get("annotations", {})]
    assert annotated == [("ServiceAccount", "ops", "shop-operator")]


@pytest.mark.parametrize("source", ["hunter2", "/etc/token", True])
def test_an_invalid_metrics_token_value_is_rejected(helm, project, source):
    assert "token" in helm("template", project / "chart", values={"monitoring": {"token": source}}, status=1)


def test_values_reach_the_pod(helm, project):
    same = {
        "imagePullSecrets": [{"name": "registry"}],
        "nodeSelector": {"pool": "1"},
        "affinity": {"nodeAffinity": {}},
        "tolerations": [{"operator": "Exists"}],
        "topologySpreadConstraints": [{"maxSkew": 1}],
        "priorityClassName": "high",
        "terminationGracePeriodSeconds": 2000000,
    }
    values = {
        **same,
        "replicaCount": 0,
        "leaderElection": {"mode": "none"},  # an election adds an affinity
        "fullnameOverride": "till",
        "image": {"repository": "example.com:5000/shop", "tag": "1.10", "pullPolicy": "Always"},
        "resources": {"limits": {"memory": "1Gi"}},
        "podAnnotations": {"note": "{{ text }}\nstays"},
        "podLabels": {"team": "a"},
        "podSecurityContext": {"fsGroup": 1000000},
        "extraEnv": [{"name": "A", "value": "1"}],
        "volumes": [{"name": "data", "emptyDir": {}}],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        "serviceAccount": {"name": "robot", "annotations": {"role": "b"}},
        "monitoring": {"enabled": True, "labels": {"release": "prometheus"}},
    }
    text = helm("template", "a", project / "chart", values=values)
    deployment, account = only(text, "Deployment"), only(text, "ServiceAccount")["metadata"]
    metadata, pod = deployment["spec"]["template"]["metadata"], deployment["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    assert (deployment["metadata"]["name"], deployment["spec"]["replicas"]) == ("till", 0)
    assert same.items() <= pod.items() and pod["securityContext"]["fsGroup"] == 1000000
    assert (container["image"], container["imagePullPolicy"]) == ("example.com:5000/shop:1.10", "Always")
    assert container["resources"] == {"limits": {"memory": "1Gi"}, "requests": {"cpu": "50m", "memory": "128Mi"}}
    assert (metadata["annotations"], metadata["labels"]["team"]) == (values["podAnnotations"], "a")
    for listed, key in ((container["env"], "extraEnv"), (pod["volumes"], "volumes")):
        assert len(listed) > 1 and listed[-1:] == values[key]
    assert container["volumeMounts"][1:] == values["volumeMounts"]
    assert account["name"] == pod["serviceAccountName"] == only(text, "ClusterRoleBinding")["subjects"][0]["name"]
    assert (account["name"], account["annotations"]) == ("robot", {"role": "b"})
    for kind in ("ServiceMonitor", "PrometheusRule"):
        assert only(text, kind)["metadata"]["labels"]["release"] == "prometheus"


def test_crds_and_the_service_account_can_be_switched_off(helm, project):
    values = {"crds": {"enabled": False}, "serviceAccount": {"create": False}}
    everything, fewer = (by_name(helm("template", project / "chart", values=one)) for one in ({}, values))
    assert {kind for kind, _, _ in everything.keys() - fewer} == {"CustomResourceDefinition", "ServiceAccount"}


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"replicaCount": 2, "leaderElection": {"mode": "none"}}, "leaderElection"),
        ({"replicaCount": 2, "leaderElection": None}, "leaderElection"),
        ({"replicaCount": "2"}, "replicaCount"),
        ({"replicas": 2}, "replicas"),
        ({"leaderElection": {"enabled": True}}, "enabled"),
        ({"image": {"tag": 1.10}}, "tag"),
        ({"image": {"repository": "shop:1.0"}}, "repository"),
        ({"watchNamespaces": "shop"}, "watchNamespaces"),
        ({"watchNamespaces": ["a,b"]}, "watchNamespaces"),
        ({"watchNamespaces": [""]}, "watchNamespaces"),
        ({"watchNamespaces": ['a"\n']}, "watchNamespaces"),
        ({"webhooks": {"certificates": "manual"}}, "certificates"),
        ({"crds": {"enabled": "false"}}, "enabled"),
        ({"extraEnv": [{"name": "A", "value": 1}]}, "extraEnv"),
        ({"resources": {"limit": {}}}, "limit"),
        ({"podLabels": {"app.kubernetes.io/name": "other"}}, "app.kubernetes.io/name"),
    ],
)
@pytest.mark.full(keep=2)
def test_the_schema_rejects_mistakes(helm, project, values, expected):
    error = helm("template", project / "chart", values=values, status=1)
    assert "schema" in error and expected in error


def test_kopf_handlers_cannot_be_sharded(helm, tmp_path):
    generate("helm", SAMPLES / "from_kopf/half_migrated.py", "--out", tmp_path)
    assert "single" in helm("template", tmp_path, values={"leaderElection": {"mode": "sharded"}}, status=1)


def test_the_users_values_and_templates_work_in_a_parent_chart(helm, tmp_path):
    chart = tmp_path / "charts/webapp-operator"
    generate("helm", SAMPLES / "webapp", "--out", chart)
    (chart / "values.yaml").write_text((chart / "values.yaml").read_text() + "greeting: hello\n")
    (chart / "templates/mine.yaml").write_text(
        'kind: ConfigMap\nmetadata: {name: {{ include "webapp-operator.fullname" . }}-{{ .Values.greeting }} }\n'
    )
    generate("helm", SAMPLES / "webapp", "--out", chart)
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: parent, version: 1.0.0}")
    text = helm("template", "a", tmp_path, values={"global": {"a": 1}, "webapp-operator": {"enabled": True}})
    assert only(text, "ConfigMap")["metadata"]["name"] == "a-webapp-operator-hello"


@pytest.mark.full
def test_any_variants_of_a_document_are_merged_into_one_template(helm, tmp_path):
    """The manifests don't need every kind of condition today, but a change of theirs may."""
    chance = random.Random(0)
    choices = {"$.Values.a": ["x", "y", "z"], "$.Values.b": [False, True]}

    def value(depth):
        if depth == 0 or chance.random() < 0.3:
            return chance.choice([1, "a\nb", {}, []])
        keys = chance.sample("kmn", chance.randint(1, 3))
        items = {key: value(depth - 1) for key in keys}
        return items if chance.random() < 0.5 else [{"name": key, "value": one} for key, one in items.items()]

    variants = {
        tuple(zip(choices, values, strict=True)): [
            {"kind": "Thing", "metadata": {"name": f"n{number}"}, "spec": value(3)} for number in range(20)
        ]
        for values in itertools.product(*choices.values())
    }
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates/things.yaml").write_text(merging.documents(variants))
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: things, version: 1.0.0}")
    for ((_, a), (_, b)), expected in variants.items():
        assert by_name(helm("template", tmp_path, values={"a": a, "b": b})) == by_name(yaml.safe_dump_all(expected))


ELECTED = {"replicaCount": 2, "leaderElection": {"mode": "single"}}


def container_of(text):
    return only(text, "Deployment")["spec"]["template"]["spec"]["containers"][0]


@pytest.mark.parametrize("items", [["team-*", "!*-test"], ["!*-test", "team-*"], ["shop", "!*-test"], ["!a", "!b"]])
@pytest.mark.full(keep=1)
def test_an_exclusion_in_its_own_item_is_rejected(helm, project, items):
    assert "team-*,!*-test" in helm("template", project / "chart", values={"watchNamespaces": items}, status=1)


def test_names_can_follow_an_exclusion(helm, project):
    text = helm("template", project / "chart", values={"watchNamespaces": ["!kube-*", "kube-system"]})
    assert "--watch-namespace=!kube-*" in container_of(text)["args"]


@pytest.mark.parametrize("pinned", ["shop:v2@sha256:0a", "shop@sha256:0a"])
@pytest.mark.full(keep=1)
def test_a_tag_replaces_a_pinned_image(helm, tmp_path, pinned):
    generate("helm", SAMPLES / "minimal", "--out", tmp_path, "--image", pinned)
    for image, expected in (
        ({}, pinned),
        ({"tag": "v1"}, "shop:v1"),
        ({"digest": "sha256:0b"}, pinned.replace("0a", "0b")),
        ({"tag": "v3", "digest": "sha256:0b"}, "shop:v3@sha256:0b"),
    ):
        assert container_of(helm("template", tmp_path, values={"image": image}))["image"] == expected


@pytest.mark.parametrize(
    ("name", "omitted"),
    [
        ("OPKIT_RUN_LOG_FORMAT", ["--log-format=json"]),
        ("OPKIT_RUN_UI", ["--ui=127.0.0.1:8091"]),
        ("OPKIT_RUN_WATCH_NAMESPACE", ["--all-namespaces"]),
        ("OPKIT_INSTALLATION", []),
    ],
)
@pytest.mark.full(keep=1)
def test_extra_env_overrides_the_charts_defaults(helm, project, name, omitted):
    variable = {"name": name, "value": "mine"}
    default = container_of(helm("template", project / "chart"))
    changed = container_of(helm("template", project / "chart", values={"extraEnv": [variable]}))
    assert [argument for argument in default["args"] if argument not in changed["args"]] == omitted
    assert changed["env"] == [*(item for item in default["env"] if item["name"] != name), variable]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, "Recreate"),
        ({"replicaCount": 2}, "RollingUpdate"),
        ({"leaderElection": {"recreate": None}}, "RollingUpdate"),  # as in the kept values of an earlier release
    ],
)
@pytest.mark.full(keep=1)
def test_only_the_default_election_stops_the_old_pod_first(helm, project, values, expected):
    text = helm("template", project / "chart", values=values)
    assert only(text, "Lease") and only(text, "Deployment")["spec"]["strategy"]["type"] == expected


def test_extra_env_cannot_switch_off_the_election_of_several_replicas(helm, project):
    values = {**ELECTED, "extraEnv": [{"name": "OPKIT_RUN_LEADER_ELECTION", "value": "none"}]}
    assert "set leaderElection.mode instead" in helm("template", project / "chart", values=values, status=1)


@pytest.mark.parametrize("certificates", ["auto", "cert-manager"])
@pytest.mark.full(keep=1)
def test_common_annotations_reach_every_object_and_replace_none(helm, project, certificates):
    values = {**ELECTED, "monitoring": {"enabled": True}, "webhooks": {"certificates": certificates}}
    values["serviceAccount"] = {"annotations": {"team": "b"}}
    common = {"team": "a", "helm.sh/resource-policy": "delete"}
    before = by_name(helm("template", project / "chart", values=values))
    after = by_name(helm("template", project / "chart", values={**values, "commonAnnotations": common}))
    for key, found in before.items():
        assert after[key]["metadata"]["annotations"] == common | found["metadata"].get("annotations", {}), key


@pytest.mark.parametrize(
    ("release", "alias", "name"),
    [("a", "shopOperator", "a-shop-operator"), ("a", "shop_2", "a-shop-2"), ("2" * 53, "shop", "2" * 53 + "-shop")],
)
@pytest.mark.full(keep=1)
def test_aliases_and_release_names_give_valid_names(helm, project, tmp_path, release, alias, name):
    generate("helm", project, "--out", tmp_path / "charts/shop-operator")
    dependency = {"name": "shop-operator", "version": "*", "alias": alias}
    parent = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    text = helm("template", release, tmp_path, values={alias: {"monitoring": {"enabled": True, "tls": True}}})
    services = {name for kind, _, name in by_name(text) if kind == "Service"}
    assert only(text, "Deployment")["metadata"]["name"] == name
    assert [bool(re.fullmatch("[a-z][-a-z0-9]{0,61}[a-z0-9]", service)) for service in services] == [True, True]
    assert only(text, "ValidatingWebhookConfiguration")["webhooks"][0]["clientConfig"]["service"]["name"] in services
    assert only(text, "ServiceMonitor")["spec"]["endpoints"][0]["tlsConfig"]["serverName"].split(".")[0] in services


@pytest.mark.parametrize(
    ("values", "version", "has_budget"),
    [
        ({}, "1.27.0-eks-1", True),
        ({"podDisruptionBudget": None}, "1.34", True),
        ({"podDisruptionBudget": {"enabled": False}}, "1.34", False),
        ({"replicaCount": 1}, "1.34", False),
        ({}, "1.26", False),
    ],
)
@pytest.mark.full(keep=2)
def test_several_replicas_get_a_budget_where_it_cannot_block_a_drain(helm, project, values, version, has_budget):
    text = helm("template", project / "chart", "--kube-version", version, values={**ELECTED, **values})
    assert ("kind: PodDisruptionBudget" in text) is has_budget


def test_the_users_affinity_is_merged_with_the_default(helm, project):
    def affinity(own):
        text = helm("template", project / "chart", values={**ELECTED, "affinity": own})
        return only(text, "Deployment")["spec"]["template"]["spec"]["affinity"]

    assert affinity({"nodeAffinity": {}}) == {"nodeAffinity": {}, "podAntiAffinity": affinity({})["podAntiAffinity"]}
    assert affinity({"podAntiAffinity": {}}) == {"podAntiAffinity": {}}
