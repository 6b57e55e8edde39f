"""Test the permissions that `@opkit.rbac` declares, and its validation errors."""

import inspect

import pytest

import opkit
from opkit._registry.plan.parts import Permission
from opkit._registry.plan.resource_names import rbac_name


def handler(webapp): ...


@pytest.fixture
def registry():
    registry = opkit.Registry()
    opkit.reconcile("example.com", "v1", "webapps", registry=registry)(handler)
    return registry


@pytest.mark.parametrize(
    ("name", "group", "resource"),
    [
        ("deployments.apps", "apps", "deployments"),
        ("deployments.apps/scale", "apps", "deployments/scale"),
        ("webapps.v1.example.com/status", "example.com", "webapps/status"),
        ("pods.v1/log", "", "pods/log"),
        (rbac_name("v1.example.com", "webapps/status"), "v1.example.com", "webapps/status"),
    ],
)
def test_a_name_includes_its_group(registry, name, group, resource):
    opkit.rbac(name, verbs=["get"], registry=registry)
    opkit.rbac(resource, group=group, verbs=["get"], registry=registry)
    assert registry.compile().permissions == (Permission(resource, ("get",), group),)


def test_permissions_are_deduplicated_into_the_plan(registry):
    opkit.rbac("secrets", verbs=["list", "get"], names=["b", "a"], namespace="vault", registry=registry)
    assert opkit.rbac("pods/eviction", verbs=("create",), registry=registry)(handler) is handler
    opkit.rbac("pods/eviction", verbs={"create"}, registry=registry)
    plan = registry.compile()
    assert plan.permissions == (
        Permission("secrets", ("get", "list"), names=("a", "b"), namespace="vault"),
        Permission("pods/eviction", ("create",)),
    )
    assert "rbac: get, list secrets a, b in vault\nrbac: create pods/eviction\n" in str(plan)
    assert plan.as_dict()["permissions"][1]["resource"] == "pods/eviction"


@pytest.mark.parametrize(
    ("words", "options", "message"),
    [
        ((), {"verbs": ["get"]}, "rbac needs the plural of a resource"),
        (("apps", "deployments"), {"verbs": ["get"]}, 'as in opkit.rbac("deployments.apps", verbs=["get"])'),
        (("Secret",), {"verbs": ["get"]}, "not 'Secret'"),
        (("deployments",), {"verbs": ["get"]}, 'deployments are not in the core group: write "deployments.apps"'),
        (("deployments.apps",), {"verbs": ["get"], "group": "batch"}, "is in the group apps, not 'batch'"),
        (("deployments.Apps",), {"verbs": ["get"]}, "'Apps' is not a valid API group"),
        (("secrets",), {"verbs": ["get"], "group": "v1/x"}, 'group must be an API group, as in "apps"'),
        (("secrets",), {}, "verbs must be a list of strings, not ()"),
        (("secrets",), {"verbs": "get"}, "verbs must be a list of strings, not 'get'"),
        (("secrets",), {"verbs": ["read"]}, "'read' is not a Kubernetes verb: use get, list or watch"),
        (("secrets",), {"verbs": ["*"]}, "'*' is not a verb: list each one"),
        (("secrets",), {"verbs": ["create"], "names": ["a"]}, "create can't be limited to names"),
        (
            ("secrets",),
            {"verbs": ["get"], "namespace": "team-*"},
            "namespace must be a valid namespace name, not 'team-*'",
        ),
        (("secrets",), {"verbs": ["get"], "name": "a"}, "@opkit.rbac has no option 'name'; did you mean 'names'?"),
    ],
)
def test_invalid_permission_is_reported_at_its_line(registry, words, options, message):
    line = inspect.currentframe().f_lineno + 1
    opkit.rbac(*words, **options, registry=registry)
    with pytest.raises(opkit.RegistrationError) as caught:
        registry.compile()
    (problem,) = [one for one in caught.value.problems if message in one.message]
    assert (problem.file, problem.line) == (__file__, line)


def test_parentheses_are_needed(registry):
    with registry.as_default():
        opkit.rbac(handler)
    with pytest.raises(opkit.RegistrationError, match=r"needs parentheses: @opkit.rbac\('secrets', verbs=\['get'\]\)"):
        registry.compile()
