"""Test that a real CRD takes the place of a guessed one."""

import pytest
import yaml

import opkit
from opkit._apiserver.embedded.manifests import ManifestError

ANYTHING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
SPEC = {"type": "object", "properties": {"size": {"type": "integer", "default": 3}}}
CRDS = "customresourcedefinitions"

KOPF = """
    import kopf

    @kopf.on.create({})
    def greet(spec, namespace, **_):
        return {{"size": spec.get("size"), "namespace": str(namespace)}}
"""
OPKIT = """
    @opkit.reconcile({})
    def greet(spec, namespace, patch):
        patch.status["greet"] = {{"size": spec.get("size"), "namespace": str(namespace)}}
"""
EXACT = '"shop.io", "v2", "mice"'
GREETED = {"size": 3, "namespace": "None"}


def crd(scope="Cluster", version="v2", has_status=True, spec=SPEC):
    schema = {"type": "object", "properties": {"spec": spec, "status": ANYTHING}}
    served = {"name": version, "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "mice.shop.io"},
        "spec": {
            "group": "shop.io",
            "scope": scope,
            "names": {"plural": "mice", "singular": "mouse", "kind": "LabMouse", "shortNames": ["ms"]},
            "versions": [served | ({"subresources": {"status": {}}} if has_status else {})],
        },
    }


def greeting(op):
    mouse = op.add("mice", "new", spec={})
    op.settle()
    return op.get(mouse)["status"]["greet"]


def crd_names(op):
    return [one["metadata"]["name"] for one in op.list(CRDS)]


@pytest.fixture(params=["injector", "replicas"])
def make(request, event_injector, replicas):
    return event_injector if request.param == "injector" else lambda path: replicas(path, n=2)


@pytest.mark.parametrize("has_run", [False, True], ids=["at once", "later"])
@pytest.mark.parametrize("code", [KOPF, OPKIT], ids=["kopf", "opkit"])
@pytest.mark.full(keep=2)
def test_an_applied_crd_brings_its_scope_and_defaults(make, handlers, code, has_run):
    op = make(handlers(code.format(EXACT)))
    if has_run:
        op.settle()
    op.apply(crd(has_status=False))
    assert greeting(op) == GREETED
    with pytest.raises(opkit.ApiError, match="must be of type integer"):
        op.add("mice", "bad", spec={"size": "big"})


@pytest.mark.parametrize(
    ("code", "name"),
    [(KOPF, 'kind="LabMouse"'), (KOPF, '"shop.io", "mouse"'), (KOPF, 'shortcut="ms"'), (OPKIT, '"mice"')],
    ids=["kind", "singular", "short name", "no group"],
)
@pytest.mark.full(keep=2)
def test_a_guess_with_other_names_is_replaced(event_injector, handlers, code, name):
    op = event_injector(handlers(code.format(name)))
    op.settle()
    op.apply(crd())
    assert greeting(op) == GREETED and crd_names(op) == ["mice.shop.io"]


@pytest.mark.parametrize("way", ["file", "folder", "list", "add", "add by name"])
@pytest.mark.full(keep=2)
def test_each_way_of_creating_a_crd_replaces_the_guess(event_injector, handlers, tmp_path, way):
    op = event_injector(handlers(OPKIT.format(EXACT)))
    (tmp_path / "chart").mkdir()
    file = tmp_path / "chart/mice.yaml"
    file.write_text(yaml.safe_dump(crd()))
    if way == "add":
        op.add(crd() | {"status": {"acceptedNames": {"kind": "", "plural": ""}, "storedVersions": []}})
    elif way == "add by name":
        op.add(CRDS, "mice.shop.io", spec=crd()["spec"])
    else:
        op.apply({"folder": file.parent, "list": [crd()]}.get(way, str(file)))
    assert greeting(op) == GREETED


@pytest.mark.full
def test_a_startup_handler_can_install_the_crd(event_injector, handlers):
    install = f"""
    import kubernetes

    @kopf.on.startup()
    def install(**_):
        kubernetes.client.ApiextensionsV1Api().create_custom_resource_definition({crd()!r})
    """
    op = event_injector(handlers(KOPF.format(EXACT), install))
    assert greeting(op) == GREETED


def test_a_crd_can_be_applied_again_and_updated(event_injector, handlers, notes):
    op = event_injector(handlers(OPKIT.format(EXACT), "notes.append('loaded')"))
    op.apply(crd(), crd())
    assert greeting(op) == GREETED
    op.apply(crd(spec={"type": "object", "properties": {"size": {"type": "integer", "default": 5}}}))
    assert op.get(op.add("mice", "big", spec={}))["spec"] == {"size": 5}
    assert notes == ["loaded"]
    with pytest.raises(opkit.ApiError, match=r"spec\.scope.*immutable"):
        op.apply(crd("Namespaced"))


@pytest.mark.parametrize("scope", ["Cluster", "Namespaced"])
@pytest.mark.full(keep=2)
def test_objects_that_fit_are_kept_with_their_children(make, handlers, scope):
    code = """
    import kopf, kubernetes

    @kopf.on.create(kind="LabMouse")
    def feed(name, **_):
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        kopf.adopt(body)
        kubernetes.client.CoreV1Api().create_namespaced_config_map("default", body)

    @kopf.on.delete(kind="LabMouse")
    def bury(**_): ...
    """
    op = make(handlers(code))
    mouse = op.add("LabMouse", "old", spec={})
    op.settle()
    op.apply(crd(scope))
    op.settle()
    body = op.get(mouse)
    assert (body["apiVersion"], body["metadata"]["uid"], body["spec"]) == ("shop.io/v2", mouse.uid, {"size": 3})
    assert ("namespace" in body["metadata"]) == (scope == "Namespaced")
    assert op.get("configmaps", "old")["metadata"]["ownerReferences"][0]["apiVersion"] == "shop.io/v2"
    op.delete(mouse)
    op.settle()
    assert (len(op.calls("feed")), len(op.calls("bury"))) == (1, 1)
    assert not op.exists(mouse) and not op.exists("configmaps", "old")


def test_kept_objects_may_own_each_other(event_injector, handlers):
    op = event_injector(handlers(OPKIT.format(EXACT)))
    parent = op.add("mice", "z", spec={})
    owner = {"apiVersion": "shop.io/v2", "kind": op.get(parent)["kind"], "name": "z", "uid": parent.uid}
    child = op.add("mice", "a", spec={}, metadata={"ownerReferences": [owner]})
    op.apply(crd("Namespaced"))
    assert op.exists(child)
    op.delete(parent)
    assert not op.exists(child)


@pytest.mark.parametrize(
    ("spec", "real", "message"),
    [
        ({"size": "big"}, crd(), "can't replace the guessed one: .*must be of type integer.*crds="),
        ({"color": "grey"}, crd("Namespaced"), "would drop spec.color from default/old"),
        ({}, crd(), "two objects would be named old"),
        ({}, crd(version="v3"), "does not serve mice.v2.shop.io, which a handler uses; .* in v3"),
        ({}, crd("Everywhere"), "spec.scope"),
    ],
    ids=["invalid", "pruned", "same name", "version", "invalid CRD"],
)
@pytest.mark.full(keep=2)
def test_nothing_changes_if_the_crd_does_not_fit(event_injector, handlers, spec, real, message):
    op = event_injector(handlers(OPKIT.format(EXACT)))
    op.add("mice", "old", spec=spec)
    op.add("mice", "old", "other", spec={})
    before = op.list("mice"), op.list(CRDS)
    with pytest.raises(opkit.ApiError, match=message):
        op.apply(real)
    assert (op.list("mice"), op.list(CRDS)) == before


def test_a_guess_stays_beside_a_crd_of_another_group(event_injector, handlers):
    op = event_injector(handlers(OPKIT.format('"zoo.io", "v2", "LabMouse"')))
    op.apply(crd())
    assert crd_names(op) == ["labmouses.zoo.io", "mice.shop.io"]


@pytest.mark.parametrize("code", [KOPF, OPKIT], ids=["kopf", "opkit"])
@pytest.mark.full
def test_the_crd_outlasts_restarts_and_is_replayed(event_injector, handlers, code):
    op = event_injector(handlers(code.format('"mouse"')))
    op.apply(crd())
    old = op.add("mouse", "old", spec={"size": 1})
    op.restart()
    op.modify(old, {"metadata": {"labels": {"a": "b"}}})
    assert greeting(op) == GREETED
    op.check_converges()


def test_add_and_apply_take_manifests_and_drop_a_needless_namespace(event_injector, handlers):
    op = event_injector(handlers(OPKIT.format(EXACT)))
    mouse = {"apiVersion": "shop.io/v2", "kind": "LabMouse", "metadata": {"name": "a", "namespace": "x"}}
    op.apply([mouse, crd()])
    op.add("mice", "b", metadata={"namespace": "x"})
    assert [one["metadata"].get("namespace") for one in op.list("mice")] == [None, None]
    secret = op.add({"apiVersion": "v1", "kind": "Secret", "metadata": mouse["metadata"]}, labels={"a": "b"})
    assert (secret.namespace, op.get(secret)["metadata"]["labels"]) == ("x", {"a": "b"})
    with pytest.raises(ManifestError, match="has no apiVersion"):
        op.apply({"kind": "Secret"})
    with pytest.raises(TypeError, match="takes paths, manifests"):
        op.apply(3)


def test_a_handler_can_create_an_adopted_namespace(event_injector, handlers):
    code = """
    import kopf, kubernetes

    @kopf.on.create(*THINGS)
    def provision(name, **_):
        body = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        kopf.adopt(body)
        kubernetes.client.CoreV1Api().create_namespace(body)
    """
    op = event_injector(handlers(code))
    op.add("things", "red")
    op.settle()
    assert "namespace" not in op.get("namespaces", "red")["metadata"]
