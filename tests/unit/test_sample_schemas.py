"""Test that the CRDs of the samples and of new projects reject the values for which a child would be rejected."""

import functools

import pytest
import yaml

import opkit
from opkit._generate.scaffold.files import ResourceNames, project_files
from opkit.testing import FakeEventInjector
from tests.support import ROOT

WEBSITE = {"title": "The shop", "host": "shop.example.com"}
BUCKET = {"provider": "default"}
MEMCACHEDS = ("memcacheds.v1.example.com", "memcacheds.v1alpha1.example.com")
MAX_INT32 = 2**31 - 1


@pytest.fixture(scope="module")
def create():
    """Return a function that creates and deletes an object, on a server with all CRDs and no handlers of theirs."""
    pytest.importorskip("cel")
    samples = ROOT / "samples"
    texts = [path.read_text() for path in (*samples.glob("*/manifests/crd.yaml"), *samples.glob("*/deploy/crds/*"))]
    project = project_files(ResourceNames.of("shop", "example.com"), typed=False)
    texts.append(project["config/crds/shops.example.com.yaml"])
    with FakeEventInjector(samples / "configmap_mirror/handlers.py") as op:
        for crd in yaml.safe_load_all("---\n".join(texts)):
            crd["spec"].pop("conversion", None)
            op.add(crd)
        yield functools.partial(create_and_delete, op)


def create_and_delete(op, resource, name, spec):
    op.delete(op.add(resource, name, spec=spec))


@pytest.mark.parametrize(
    ("resource", "spec", "limit"),
    [
        ("webapps", {}, 63),
        ("databases", {}, 52),
        *((resource, {}, 63) for resource in MEMCACHEDS),
        ("buckets", BUCKET, 246),
        ("websites", WEBSITE, 63),
        ("shops", {}, 52),
    ],
)
def test_the_length_of_a_name_is_limited(create, resource, spec, limit):
    create(resource, "n" * limit, spec)
    with pytest.raises(opkit.Invalid, match="name"):
        create(resource, "n" * (limit + 1), spec)


@pytest.mark.parametrize("name", ["shop.v2", "2shop"])
@pytest.mark.parametrize("resource", ["webapps", "databases", *MEMCACHEDS])
def test_a_name_must_be_valid_for_a_service(create, resource, name):
    with pytest.raises(opkit.Invalid, match="name"):
        create(resource, name, {})


def test_a_new_project_rejects_a_name_with_a_dot(create):
    with pytest.raises(opkit.Invalid, match="name"):
        create("shops", "shop.v2", {})


def test_a_website_needs_a_spec(create):
    with pytest.raises(opkit.Invalid, match="spec: Required"):
        create("websites", "shop", None)


@pytest.mark.parametrize(
    ("resource", "spec", "field", "valid", "invalid"),
    [
        ("webapps", {}, "replicas", [MAX_INT32], [MAX_INT32 + 1]),
        ("webapps", {}, "host", ["a"], [""]),
        (MEMCACHEDS[0], {}, "replicas", [MAX_INT32], [MAX_INT32 + 1]),
        (MEMCACHEDS[1], {}, "size", [MAX_INT32], [MAX_INT32 + 1]),
        ("databases", {}, "image", ["a"], [""]),
        ("databases", {}, "backupClaim", ["a"], [""]),
        ("databases", {}, "storage", [1, "0.5Gi", "10Gi"], ["large", 0, -1, "0Gi", "0.0e3", "-1Gi"]),
        ("databases", {}, "tolerations", [[{"key": "a"}], [{"operator": "Exists"}]], [[{}], [{"key": ""}]]),
        ("disks", {}, "size", ["0.05Gi", "10Gi"], ["0", "0.0Gi"]),
        ("buckets", BUCKET, "copyTo", [["a-b"]], [["a.b"]]),
        ("websites", WEBSITE, "host", ["a", "a" * 253], ["", "a b", "..", "a" * 254]),
        ("shops", {}, "image", ["a"], [""]),
    ],
)
def test_a_field_rejects_invalid_values(create, resource, spec, field, valid, invalid):
    for value in valid:
        create(resource, "shop", {**spec, field: value})
    for value in invalid:
        with pytest.raises(opkit.Invalid, match=f"spec.{field}"):
            create(resource, "shop", {**spec, field: value})


@pytest.mark.parametrize(
    ("name", "image", "field"),
    [("first", "", "spec.image"), ("a.b", "a", "metadata.name"), ("n" * 53, "a", "metadata.name")],
)
def test_a_typed_project_has_the_same_limits(event_injector, tmp_path, name, image, field):
    project = project_files(ResourceNames.of("shop", "example.com"), typed=True)
    for file in ("handlers.py", "models.py"):
        (tmp_path / file).write_text(project[file])
    op = event_injector(tmp_path / "handlers.py")
    with pytest.raises(opkit.Invalid, match=field):
        op.add("shops", name, spec={"image": image})
