"""Test that generated RBAC rules are minimal. `tests/e2e/kube` checks that they are sufficient."""

import pytest

import opkit
from opkit import LeaderElectionMode
from opkit._generate.deployment_options.table import LEASE_NAMESPACE
from opkit._generate.rbac.rules import missing_rule_messages, rules_for
from opkit._generate.rbac.usage import Usage

WEBAPPS = ("example.com", "v1", "webapps")
FOLLOW = "get list watch"


def handler(body): ...


@pytest.fixture
def rules(registry, installed):
    """Return a function that computes the allowed verbs by namespace and resource."""

    def rules(usage=None, **options):
        found = rules_for(registry.compile(), installed(**options), usage)
        return {
            place: {f"{rule.resource}.{rule.group}".strip("."): " ".join(rule.verbs) for rule in rules}
            for place, rules in found.items()
        }

    return rules


def test_rules_cover_primary_owned_secondary_and_declared_resources(registry, rules):
    opkit.reconcile(*WEBAPPS, owns=["deployments", "services"], registry=registry)(handler)
    opkit.secondary("v1", "configmaps", of=WEBAPPS, registry=registry)(handler)
    opkit.rbac("secrets", verbs=["get"], registry=registry)
    assert rules() == {
        None: {
            "configmaps": FOLLOW,
            "customresourcedefinitions.apiextensions.k8s.io": FOLLOW,
            "deployments.apps": "create delete get list patch watch",
            "events": "create patch",
            "secrets": "get",
            "services": "create delete get list patch watch",
            "webapps.example.com": "get list patch watch",
            "webapps/finalizers.example.com": "update",
            "webapps/status.example.com": "get patch",
        }
    }


@pytest.mark.parametrize(
    ("options", "places"),
    [
        ({}, {None}),
        ({"served": ("b", "a")}, {"a", "b"}),
        ({"served": ("team-*", "a")}, {None}),
        ({"served": ("a",), "election": LeaderElectionMode.SINGLE}, {"a", "shop-system"}),
        ({"served": ("a",), "election": LeaderElectionMode.SHARDED, "options": {LEASE_NAMESPACE: "b"}}, {"a", "b"}),
    ],
    ids=["all namespaces", "some", "patterns", "an election", "its Lease elsewhere"],
)
def test_rules_are_granted_only_in_the_namespaces_that_need_them(registry, rules, options, places):
    opkit.reconcile(*WEBAPPS, registry=registry)(handler)
    assert set(rules(**options)) == places


def test_namespace_patterns_need_list_and_watch_on_namespaces(registry, rules):
    opkit.reconcile(*WEBAPPS, registry=registry)(handler)
    assert rules(served=("team-*",))[None]["namespaces"] == "list watch"
    assert "namespaces" not in rules()[None]


@pytest.mark.parametrize(
    ("mode", "verbs"), [("single", "create get list update watch"), ("sharded", "create delete get list update watch")]
)
def test_replicas_need_leases(registry, rules, mode, verbs):
    opkit.reconcile(*WEBAPPS, registry=registry)(handler)
    assert rules(election=LeaderElectionMode(mode))["shop-system"] == {"leases.coordination.k8s.io": verbs}


def test_cluster_scoped_resource_needs_cluster_wide_rules(registry, rules):
    """Its Events go to the `default` namespace."""
    opkit.reconcile("v1", "nodes", registry=registry)(handler)
    opkit.rbac("pods", verbs=["list"], registry=registry)
    assert rules(served=("a",)) == {
        None: {"nodes": "get list patch watch", "nodes/finalizers": "update", "nodes/status": "get patch"},
        "a": {"pods": "list"},
        "default": {"events": "create patch"},
    }


def test_kind_without_a_status_gets_no_status_rule(registry, rules):
    opkit.reconcile("cm", registry=registry)(handler)
    found = rules()[None]
    assert found["configmaps"] == "get list patch watch" and "configmaps/status" not in found


def test_rule_can_be_limited_to_a_namespace_and_to_names(registry, installed):
    opkit.reconcile(*WEBAPPS, registry=registry)(handler)
    opkit.rbac("secrets", verbs=["get"], names=["b", "a"], namespace="vault", registry=registry)
    (rule,) = rules_for(registry.compile(), installed())["vault"]
    assert (rule.resource, rule.names, rule.verbs) == ("secrets", ("a", "b"), ("get",))


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("webapps",), 'the API group of webapps is unknown; specify it, as in ("example.com", "v1", "webapps")'),
        (
            ("example.com", "v1", "WebApp"),
            "WebApp is a kind, but RBAC rules need the plural resource name that `kubectl api-resources` shows",
        ),
    ],
)
def test_missing_group_or_plural_is_reported_at_the_handler(registry, rules, words, message):
    opkit.reconcile(*words, registry=registry)(handler)
    with pytest.raises(opkit.RegistrationError) as caught:
        rules()
    (problem,) = caught.value.problems
    message += ", or pass its CRD with --crds"
    assert (problem.file, problem.line, problem.message) == (__file__, handler.__code__.co_firstlineno, message)


class TestObserved:
    """Test rules that are derived from recorded test usage."""

    @pytest.fixture(autouse=True)
    def declared(self, registry):
        opkit.reconcile(*WEBAPPS, owns=["configmaps"], registry=registry)(handler)

    def test_only_used_write_verbs_are_allowed(self, rules):
        usage = Usage({("", "configmaps"): {"create", "patch"}, ("example.com", "webapps/status"): {"patch"}})
        found = rules(usage)[None]
        assert found["configmaps"] == "create get list patch watch"
        assert (found["webapps.example.com"], found["webapps/status.example.com"]) == (FOLLOW, "get patch")

    def test_finalizer_gets_patch_even_if_tests_did_not_use_it(self, registry, rules):
        """Without it, the object could never be deleted."""
        opkit.finalizer(*WEBAPPS, registry=registry)(handler)
        assert rules(Usage({}))[None]["webapps.example.com"] == "get list patch watch"

    def test_usage_without_a_rule_is_reported_with_the_fix(self, registry, installed):
        used = {("apps", "deployments"): {"list"}, ("", "secrets"): {"get", "delete"}, ("", "events"): {"create"}}
        usage = Usage(used)
        assert list(missing_rule_messages(usage, rules_for(registry.compile(), installed(), usage))) == [
            "the tests use delete and get on secrets, which no RBAC rule allows: "
            'add opkit.rbac("secrets", verbs=["delete", "get"])',
            "the tests use list on deployments, which no RBAC rule allows: "
            'add opkit.rbac("deployments.apps", verbs=["list"])',
        ]


def test_external_protection_and_cross_namespace_children_get_rules_even_if_no_test_used_them(registry, rules):
    configs = ("example.com", "v1", "configs")
    opkit.reconcile(*WEBAPPS, owns=["configmaps"], cross_namespace=True, registry=registry)(lambda external: None)
    opkit.references(*configs, of=WEBAPPS, registry=registry)(handler)
    opkit.references("secrets", of=configs, protect=True, registry=registry)(handler)
    found = rules(Usage({}))[None]
    assert (found["configs.example.com"], found["secrets"]) == (FOLLOW, "get list patch watch")
    assert (found["webapps.example.com"], found["webapps/status.example.com"]) == ("get list patch watch", "patch")
    assert found["configmaps"] == "delete get list patch watch"
    assert found["controllerrevisions.apps"] == "create delete get list watch"
