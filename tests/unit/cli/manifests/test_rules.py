"""The rules: as much as an operator needs, and no more. That it really is enough is shown in `tests/e2e/kube`."""

import pytest

import opkit
from opkit._cli.manifests.rules import not_allowed, rules_for
from opkit._cli.manifests.usage import Usage
from opkit._core.config.settings import LeaderElectionMode

WEBAPPS = ("example.com", "v1", "webapps")
FOLLOW = "get list watch"


def handler(body): ...


@pytest.fixture
def rules(registry, installed):
    """The rules of the declarations, as a line of verbs by place and resource."""

    def rules(usage=None, **options):
        found = rules_for(registry.compile(), installed(**options), usage)
        return {
            place: {f"{rule.resource}.{rule.group}".strip("."): " ".join(rule.verbs) for rule in rules}
            for place, rules in found.items()
        }

    return rules


def test_all_that_a_plan_tells(registry, rules):
    """What is reconciled, what that owns, what is only watched, and what the author adds."""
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
        ({"served": ("a",), "election": LeaderElectionMode.SCOPED, "lease_namespace": "b"}, {"a", "b"}),
    ],
    ids=["all namespaces", "some", "patterns", "an election", "its Lease elsewhere"],
)
def test_rights_are_where_they_are_needed(registry, rules, options, places):
    opkit.reconcile(*WEBAPPS, registry=registry)(handler)
    assert set(rules(**options)) == places


def test_patterns_need_to_see_namespaces(registry, rules):
    """Plain names don't: then no right of the whole cluster is needed."""
    opkit.reconcile(*WEBAPPS, registry=registry)(handler)
    assert rules(served=("team-*",))[None]["namespaces"] == "list watch"
    assert "namespaces" not in rules()[None]


@pytest.mark.parametrize(
    ("mode", "verbs"), [("single", "create get list update watch"), ("scoped", "create delete get list update watch")]
)
def test_replicas_need_leases(registry, rules, mode, verbs):
    opkit.reconcile(*WEBAPPS, registry=registry)(handler)
    assert rules(election=LeaderElectionMode(mode))["shop-system"] == {"leases.coordination.k8s.io": verbs}


def test_what_has_no_namespace_needs_rights_of_the_cluster(registry, rules):
    """Whatever is served; Events about it are in the namespace `default`."""
    opkit.reconcile("v1", "nodes", registry=registry)(handler)
    opkit.rbac("pods", verbs=["list"], registry=registry)
    assert rules(served=("a",)) == {
        None: {"nodes": "get list patch watch", "nodes/finalizers": "update", "nodes/status": "get patch"},
        "a": {"pods": "list"},
        "default": {"events": "create patch"},
    }


def test_a_kind_without_a_status_gets_no_right_on_it(registry, rules):
    opkit.reconcile("cm", registry=registry)(handler)
    found = rules()[None]
    assert found["configmaps"] == "get list patch watch" and "configmaps/status" not in found


def test_a_right_may_be_limited_to_a_namespace_and_to_names(registry, installed):
    opkit.reconcile(*WEBAPPS, registry=registry)(handler)
    opkit.rbac("secrets", verbs=["get"], names=["b", "a"], namespace="vault", registry=registry)
    (rule,) = rules_for(registry.compile(), installed())["vault"]
    assert (rule.resource, rule.names, rule.verbs) == ("secrets", ("a", "b"), ("get",))


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("webapps",), 'name the group of webapps, as in ("example.com", "v1", "webapps")'),
        (("example.com", "v1", "WebApp"), "WebApp is a kind: rules need its plural, as in `kubectl api-resources`"),
    ],
)
def test_a_name_that_no_rule_can_have_is_a_problem(registry, rules, words, message):
    """At the line of the handler."""
    opkit.reconcile(*words, registry=registry)(handler)
    with pytest.raises(opkit.RegistrationError) as caught:
        rules()
    (problem,) = caught.value.problems
    assert (problem.file, problem.line, problem.message) == (__file__, handler.__code__.co_firstlineno, message)


class TestObserved:
    """What tests have used stands in for guesses."""

    @pytest.fixture(autouse=True)
    def declared(self, registry):
        opkit.reconcile(*WEBAPPS, owns=["configmaps"], registry=registry)(handler)

    def test_only_what_was_used_is_allowed(self, rules):
        usage = Usage({("", "configmaps"): {"create", "patch"}, ("example.com", "webapps/status"): {"patch"}})
        found = rules(usage)[None]
        assert found["configmaps"] == "create get list patch watch"
        assert (found["webapps.example.com"], found["webapps/status.example.com"]) == (FOLLOW, "get patch")

    def test_finalizers_are_patched_whatever_was_used(self, registry, rules):
        """A test of them may be missing; an object that can't be released would stay for ever."""
        opkit.finalizer(*WEBAPPS, registry=registry)(handler)
        assert rules(Usage({}))[None]["webapps.example.com"] == "get list patch watch"

    def test_what_nothing_allows_is_told(self, registry, installed):
        used = {("apps", "deployments"): {"list"}, ("", "secrets"): {"get", "delete"}, ("", "events"): {"create"}}
        usage = Usage(used)
        assert list(not_allowed(usage, rules_for(registry.compile(), installed(), usage))) == [
            'tests delete and get secrets, which no rule allows: add opkit.rbac("secrets", verbs=["delete", "get"])',
            'tests list deployments, which no rule allows: add opkit.rbac("deployments", verbs=["list"], group="apps")',
        ]
