"""Test CRD generation from typed classes, and the validation of classes and annotations."""

import dataclasses
from typing import Annotated, ClassVar, Generic, TypedDict, TypeVar

import pytest
from pydantic import BaseModel, Field, create_model

import opkit
from opkit._generate.crds.crd_validation import checked_plan
from opkit._registry.plan import crds
from opkit.errors import RegistrationError

V1 = ("example.com", "v1", "webapps")


class Spec(BaseModel):
    image: str
    replicas: Annotated[int, Field(ge=0)] = 1


class Status(BaseModel):
    ready: int = 0
    selector: str | None = None


@pytest.fixture
def registry():
    with opkit.Registry().as_default() as registry:
        yield registry


def declared(*words, of=Spec, **options):
    """Declare a typed class with these options and a handler for it, and return the class."""

    @opkit.resource(*words or V1, **options)
    class WebApp(opkit.Object):
        """A web application.

        With more to say of it.
        """

        spec: of
        status: Status | None = None

    opkit.reconcile(WebApp, controller="web")(lambda: None)
    return WebApp


def problems(registry):
    with pytest.raises(RegistrationError) as caught:
        registry.compile()
    return [problem.message for problem in caught.value.problems]


def version_of(registry):
    (body,) = registry.compile().definitions
    (version,) = body["spec"]["versions"]
    return version


def test_typed_class_generates_a_complete_crd(registry):
    declared()
    (body,) = registry.compile().definitions
    schema = body["spec"]["versions"][0].pop("schema")["openAPIV3Schema"]
    assert body == {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "webapps.example.com"},
        "spec": {
            "group": "example.com",
            "names": {"kind": "WebApp", "listKind": "WebAppList", "plural": "webapps", "singular": "webapp"},
            "scope": "Namespaced",
            "versions": [{"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}],
        },
    }
    assert list(schema["properties"]) == ["apiVersion", "kind", "metadata", "spec", "status"]
    assert (schema["description"], schema["required"]) == ("A web application.", ["spec"])


def test_decorator_options_appear_in_the_crd(registry):
    declared(
        "example.com/v1",
        "webapps",
        kind="App",
        short_names=["wa"],
        categories=["all"],
        namespaced=False,
        columns=[opkit.column("Image", ".spec.image", description="What runs.", priority=1)],
        scale=opkit.scale(".spec.replicas", ".status.ready", ".status.selector"),
        deprecated="use v2",
        selectable=[".spec.image"],
    )
    (body,) = registry.compile().definitions
    assert body["spec"]["names"] == {
        "kind": "App",
        "listKind": "AppList",
        "plural": "webapps",
        "singular": "app",
        "shortNames": ["wa"],
        "categories": ["all"],
    }
    assert body["spec"]["scope"] == "Cluster"
    (version,) = body["spec"]["versions"]
    assert version["additionalPrinterColumns"] == [
        {"description": "What runs.", "jsonPath": ".spec.image", "name": "Image", "priority": 1, "type": "string"},
        {"jsonPath": ".metadata.creationTimestamp", "name": "Age", "type": "date"},
    ]
    assert version["subresources"]["scale"] == {
        "labelSelectorPath": ".status.selector",
        "specReplicasPath": ".spec.replicas",
        "statusReplicasPath": ".status.ready",
    }
    assert (version["deprecated"], version["deprecationWarning"]) == (True, "use v2")
    assert version["selectableFields"] == [{"jsonPath": ".spec.image"}]


def test_column_paths_into_lists_and_free_form_fields_cause_no_warning(registry):
    paths = ['.status.conditions[?(@.type=="Ready")].status', ".metadata.labels.app", ".spec.free.any.thing"]

    class Free(BaseModel):
        free: dict = {}

    class Conditions(BaseModel):
        conditions: Annotated[list[opkit.Condition], opkit.schema.conditions()] = []

    @opkit.resource(*V1, columns=[opkit.column("X", path) for path in paths])
    class WebApp(opkit.Object):
        spec: Free
        status: Conditions | None = None

    opkit.reconcile(WebApp)(lambda: None)
    assert registry.compile().notes == ()


def test_paths_to_missing_fields_cause_a_warning(registry):
    """The API server accepts such paths and shows nothing for them."""
    declared(columns=[opkit.column("X", ".spec.nothing")], scale=opkit.scale(".spec.size", ".status.ready"))
    assert registry.compile().notes == tuple(
        f"WebApp: the JSONPath {path} shows nothing, since there is no such field"
        for path in (".spec.nothing", ".spec.size")
    )


class Named(opkit.Object):
    """Provide inherited fields without being a resource."""

    kinds: ClassVar[list[str]] = []
    status: Status | None = None


S = TypeVar("S")


class Generic_(Named, Generic[S]):  # noqa: UP046
    spec: S


def test_inherited_and_generic_fields_are_in_the_schema(registry):

    @opkit.resource(*V1)
    class WebApp(Generic_[Spec]): ...

    opkit.reconcile(WebApp)(lambda: None)
    properties = version_of(registry)["schema"]["openAPIV3Schema"]["properties"]
    assert list(properties) == ["apiVersion", "kind", "metadata", "status", "spec"]
    assert list(properties["spec"]["properties"]) == ["image", "replicas"]


def test_status_is_never_required(registry):
    """A new object has no status."""

    class Phase(BaseModel):
        phase: str

    @opkit.resource(*V1)
    class WebApp(opkit.Object):
        status: Phase

    opkit.reconcile(WebApp)(lambda: None)
    assert "required" not in version_of(registry)["schema"]["openAPIV3Schema"]


def test_user_defined_age_column_replaces_the_default(registry):
    declared(columns=[opkit.column("Born", ".metadata.creationTimestamp", type="date")])
    assert [column["name"] for column in version_of(registry)["additionalPrinterColumns"]] == ["Born"]


def test_spec_without_required_fields_is_optional(registry):
    declared(of=Status)
    assert "required" not in version_of(registry)["schema"]["openAPIV3Schema"]


@dataclasses.dataclass
class PlainSpec:
    image: str


class WordsSpec(TypedDict):
    image: str


@pytest.mark.parametrize("spec", [PlainSpec, WordsSpec])
def test_dataclass_and_typed_dict_can_be_the_spec(registry, spec):
    declared(of=spec)
    schema = version_of(registry)["schema"]["openAPIV3Schema"]["properties"]["spec"]
    assert schema["properties"] == {"image": {"type": "string"}} and schema["required"] == ["image"]


def test_classes_for_several_versions_form_one_crd(registry):
    old = declared("example.com", "v1alpha1", "webapps", storage=False)

    @opkit.resource("example.com", "v1", "webapps", kind="WebApp")
    class Newer(old):
        spec: Status

    (body,) = registry.compile().definitions
    assert [(one["name"], one["storage"]) for one in body["spec"]["versions"]] == [("v1alpha1", False), ("v1", True)]
    first, second = (one["schema"]["openAPIV3Schema"]["properties"]["spec"] for one in body["spec"]["versions"])
    assert (list(first["properties"]), list(second["properties"])) == (["image", "replicas"], ["ready", "selector"])


def test_referenced_class_from_another_registry_generates_its_crd(registry):
    cls = declared(registry=opkit.Registry())
    opkit.reconcile("pods", owns=[cls])(lambda: None)
    assert [body["metadata"]["name"] for body in registry.compile().definitions] == ["webapps.example.com"]


def test_schema_warnings_are_in_the_plan(registry):

    class Ports(BaseModel):
        model_config = {"extra": "forbid"}
        http: int = 80

    declared(of=Ports)
    plan = registry.compile()
    note = "Ports: the API server prunes unknown fields instead of rejecting them"
    assert plan.notes == (note,) == tuple(plan.as_dict()["notes"])
    assert f"CRD webapps.example.com: v1\nnote: {note}\n" in str(plan)


@pytest.mark.parametrize(
    ("declare", "problem"),
    [
        (lambda: declared("webapps"), "WebApp needs the group, the version and the plural of its resource, as in"),
        (lambda: declared(columns="Ready"), "columns must be a list of opkit.column(...), not 'Ready'"),
        (lambda: declared(short_names="wa"), "short_names must be a list of strings, not 'wa'"),
        (lambda: declared(scale=".spec"), "scale must be an opkit.scale(...), not '.spec'"),
        (
            lambda: [declared(), declared("example.com", "v1", "apps", kind="WebApp")],
            "webapps in example.com already use the kind WebApp: choose another one with kind=",
        ),
        (lambda: declared(served="yes"), "served must be True or False, not 'yes'"),
        (lambda: declared(of=int | bool), "WebApp.spec: a CRD can't express a union of these types"),
        (lambda: declared(of="Nowhere"), "WebApp.spec: spec is annotated with Nowhere, which is not defined"),
        (lambda: declared(shortnames=["wa"]), "@opkit.resource has no option 'shortnames'; did you mean"),
        (lambda: [declared(), declared()], "webapps v1 is already declared by WebApp"),
        (lambda: [declared(), declared("example.com", "v2", "webapps")], "exactly one version of webapps"),
        (
            lambda: [declared(), declared("example.com", "v2", "webapps", storage=False, kind="App")],
            "versions of webapps differ in kind: set kind= as at",
        ),
        (lambda: opkit.resource(*V1)(Spec), "@opkit.resource must decorate a subclass of opkit.Object"),
        (lambda: opkit.reconcile(opkit.Object)(lambda: None), "Object is not a resource class: subclass opkit.Object"),
        (lambda: opkit.resource(type("WebApp", (opkit.Object,), {})), "@opkit.resource needs parentheses"),
    ],
)
def test_invalid_resource_class_is_rejected(registry, declare, problem):
    declare()
    assert [text for text in problems(registry) if text.startswith(problem)]


def test_reserved_field_names_are_rejected(registry):
    @opkit.resource(*V1)
    class WebApp(opkit.Object):
        metadata: dict
        labels: dict

    opkit.reconcile(WebApp)(lambda: None)
    assert problems(registry) == [
        "WebApp.labels: this name is reserved on every object; rename the field",
        "WebApp.metadata: this name is reserved on every object; rename the field",
    ]


def test_crd_that_the_api_server_would_reject_is_reported(registry):
    declared(columns=[opkit.column("Image", "spec.image")])
    with pytest.raises(RegistrationError) as caught:
        checked_plan(registry)
    (problem,) = caught.value.problems
    assert problem.file == __file__
    assert problem.message.startswith("the API server would reject the CRD webapps.example.com: spec.")
    assert "additionalPrinterColumns[0].JSONPath: Invalid value" in problem.message


def test_missing_pydantic_error_says_what_to_install(registry, monkeypatch):
    declared()
    monkeypatch.setattr(crds, "has_models", lambda: False)
    assert problems(registry) == [
        "typed resources need pydantic: run `pip install pydantic`, or install opkit with the extra `models`"
    ]


def handler(annotation, name="spec", **others):
    """Return a function with one annotated parameter."""

    async def reconcile(**_): ...

    import inspect

    parameters = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, annotation=annotation)]
    reconcile.__signature__ = inspect.Signature(parameters)
    return reconcile


@pytest.mark.parametrize(
    ("name", "annotation", "problem"),
    [
        ("spec", Status, "'spec' annotated with Status, but spec is Spec in WebApp"),
        (
            "meta",
            Spec,
            "'meta' annotated with Spec; use a model for 'spec' or 'status', and an opkit.Object for the whole object",
        ),
        ("webapp", Spec, "'webapp' annotated with Spec; use a model for"),
        ("spec", "Nowhere", "'spec' annotated with Nowhere, which is not defined at runtime"),
    ],
)
def test_mismatched_annotations_are_rejected(registry, name, annotation, problem):
    opkit.reconcile(declared(), controller="other")(handler(annotation, name))
    assert [text for text in problems(registry) if f"reconcile() has the parameter {problem}" in text]


def test_model_with_an_undefined_forward_reference_is_rejected(registry):
    """This happens when a type is imported only for type checkers."""

    Lacking = create_model("Lacking", a=("Nowhere | None", None))
    opkit.reconcile(declared(of=Lacking), controller="other")(handler(Lacking))
    opkit.reconcile("pods")(handler(Lacking))
    found = problems(registry)
    reason = "one of the model's annotations uses a name that is not defined at runtime"
    assert found == [f"WebApp.spec: {reason}", *[f"reconcile() is annotated with Lacking: {reason}"] * 2]


@pytest.mark.rule("18.4")
@pytest.mark.parametrize("decorate", [opkit.finalizer, opkit.delete])
def test_cleanup_handlers_need_optional_model_annotations(registry, decorate):
    """They are also called for objects that fail validation."""
    options = {"controller": "web"} if decorate is opkit.delete else {}
    decorate(declared(), **options)(handler(Spec))
    (problem,) = problems(registry)
    assert (
        "annotated with Spec: make it `Spec | None`, because it receives None for objects that fail validation"
        in problem
    )


def test_class_of_another_resource_is_rejected(registry):
    opkit.reconcile("pods")(handler(declared(), "pod"))
    assert "reconcile() is annotated with WebApp, which is the class of another resource" in problems(registry)


def test_on_invalid_without_typed_parameters_is_rejected(registry):
    opkit.reconcile(*V1, on_invalid=lambda errors: None)(handler(dict))
    assert problems(registry) == ["on_invalid handles validation failures, but reconcile() has no typed parameters"]


def test_dict_annotations_are_not_treated_as_models(registry):
    for number, annotation in enumerate((dict, dict[str, int], "dict[str, Any]", "Mapping")):
        opkit.reconcile(*V1, controller=f"c{number}")(handler(annotation))
    assert all(one.reconcile.typed == () for one in registry.compile().resources[0].controllers)
