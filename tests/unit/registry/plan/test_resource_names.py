"""Test which parameter names receive the object, and which cause a warning."""

import pytest

import opkit

WEB = ("example.com", "v1", "webapps")


def plan_of(resource, name, declare=opkit.reconcile):
    """Return the plan of one handler with a parameter of this name."""
    registry = opkit.Registry()
    scope = {}
    exec(f"async def handle({name}): ...\ndef plain({name}): ...", scope)
    if declare is opkit.reconcile:
        opkit.reconcile(*resource, registry=registry)(scope["handle"])
    else:
        opkit.reconcile(*resource, registry=registry)(opkit_handler)
        declare(registry, resource, scope)
    return registry.compile()


async def opkit_handler(body): ...


def problems(resource, name, **options):
    with pytest.raises(opkit.RegistrationError) as caught:
        plan_of(resource, name, **options)
    return [problem.message for problem in caught.value.problems]


@pytest.mark.parametrize(
    ("resource", "name"),
    [
        (WEB, "webapp"),
        (WEB, "webapps"),
        (WEB, "web_app"),
        (WEB, "WebApp"),
        (("WebApp",), "webapp"),
        (("WebApp",), "web_apps"),
        (("webapp",), "webapps"),
        (("networkpolicies",), "network_policy"),
        (("networking.k8s.io", "v1", "networkpolicies"), "netpol"),
        (("NetworkPolicy",), "networkpolicies"),
        (("ingresses",), "ingress"),
        (("example.com", "v1", "boxes"), "box"),
        (("example.com", "v1", "caches"), "cache"),
        (("example.com", "v1", "indices"), "index"),
        (("example.com", "v1", "matrices"), "matrix"),
        (("example.com", "v1", "knives"), "knife"),
        (("example.com", "v1", "shelves"), "shelf"),
        (("example.com", "v1", "movies"), "movie"),
        (("example.com", "v1", "buses"), "bus"),
        (("example.com", "v1", "analyses"), "analysis"),
        (("example.com", "v1", "sheep"), "sheep"),
        (("v1", "configmaps"), "cm"),
        (("v1", "secrets"), "cm"),
        (("v1", "configmaps"), "config_map"),
        (("pods",), "po"),
        (("svc",), "service"),
        (("Service",), "svc"),
        (("secrets",), "secret"),
        (("deployments.apps",), "deploy"),
        (("apps", "v1", "statefulsets"), "stateful_set"),
        (("cronjobs.batch",), "cronjob"),
    ],
)
def test_resource_names_receive_the_object_without_a_warning(resource, name, caplog):
    (found,) = plan_of(resource, f"body, {name}").resources
    assert not caplog.messages
    assert found.controllers[0].reconcile.object_argument == name


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("pathc", "'patch'"),
        ("sepc", "'spec'"),
        ("statsu", "'status'"),
        ("loger", "'logger'"),
        ("annotation", "'annotations'"),
        ("param", "functools.partial"),
        ("started", "'attempt'"),
        ("runtime", "'attempt'"),
        ("dryrun", "admission"),
        ("stopped", "'stopping'"),
        ("api", "'cluster'"),
    ],
)
def test_likely_misspelled_parameter_gets_a_suggestion(name, said, caplog):
    """It is an error beside another object parameter; alone, it receives the object with a warning."""
    (message,) = problems(WEB, f"webapp, {name}")
    assert f"'{name}'" in message and said in message and "\n" not in message
    assert plan_of(WEB, name).resources[0].controllers[0].reconcile.object_argument == name
    (warning,) = caplog.messages
    assert f"'{name}'" in warning and said in warning


@pytest.mark.parametrize("name", ["obj", "object", "app", "cr", "db", "item", "batch", "x", "_"])
def test_the_object_parameter_may_have_any_name(name, caplog):
    assert plan_of(WEB, name).resources[0].controllers[0].reconcile.object_argument == name
    assert not caplog.messages
    plan_of(WEB, f"body, {name}")
    assert f"object as {name!r}" in caplog.text


@pytest.mark.parametrize(
    ("declare", "right", "wrong"),
    [
        (lambda r, res, s: opkit.finalizer(*res, registry=r)(s["handle"]), "webapp", "pathc"),
        (lambda r, res, s: opkit.delete(*res, registry=r)(s["handle"]), "webapp", "pathc"),
        (lambda r, res, s: opkit.secondary("secrets", of=res, registry=r)(s["plain"]), "secret", "webapp"),
        (lambda r, res, s: opkit.poll(of=res, interval=5, each=True, registry=r)(s["handle"]), "webapp", "secret"),
    ],
    ids=["finalizer", "delete", "secondary", "poll"],
)
def test_every_decorator_allows_one_object_parameter(declare, right, wrong):
    plan_of(WEB, right, declare=declare)
    plan_of(WEB, "obj", declare=declare)
    (message,) = problems(WEB, f"{wrong}, {right}", declare=declare)
    assert f"asks for {wrong!r}" in message


def test_invalid_resource_causes_no_extra_parameter_error():
    (message,) = problems(("example.com", "webapps", "v1"), "x")
    assert "swapped" in message


def test_parameters_with_defaults_never_receive_the_object():
    (found,) = plan_of(WEB, "pathc=None, started=1").resources
    assert found.controllers[0].reconcile.object_argument is None
