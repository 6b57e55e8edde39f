"""Test that `fieldValidation=Ignore`, which opkit sends with each apply, hides no unknown field and no warning."""

import pytest

from opkit.testing._servers.embedded import EmbeddedCluster
from tests.support.client import APPLY

from .conftest import Collection

OWNER = {"apiVersion": "v1", "kind": "Pod", "name": "a", "uid": "1"}

UNKNOWN = {
    "top level": ("configmaps", {"typo": 1}),
    "metadata": ("configmaps", {"metadata": {"typo": 1}}),
    "list item": ("configmaps", {"metadata": {"ownerReferences": [{**OWNER, "typo": 1}]}}),
    "custom top level": ("stricts", {"spec": {"size": 1}, "typo": 1}),
    "custom metadata": ("stricts", {"spec": {"size": 1}, "metadata": {"typo": 1}}),
    "custom spec": ("stricts", {"spec": {"size": 1, "nested": {"typo": 1}}}),
}


def apply(objects: Collection, name, fields, **query):
    return objects.api.patch(objects.at(name), objects.body(name, **fields), type=APPLY, fieldManager="me", **query)


@pytest.mark.parametrize("exists", [False, True], ids=["creation", "update"])
@pytest.mark.parametrize("place", UNKNOWN)
def test_an_unknown_field_fails_as_it_does_by_default(request, server_class, place, exists):
    resource, fields = UNKNOWN[place]
    if "metadata" in fields and server_class is EmbeddedCluster:
        request.applymarker(pytest.mark.xfail(strict=True, reason="the simulated server drops unknown metadata"))
    objects = request.getfixturevalue(resource)
    if exists:
        apply(objects, "a", {"spec": {"size": 1}} if resource == "stricts" else {}).ok(201)
    default = apply(objects, "a", fields).refused(500)
    assert "typo: field not declared in schema" in default["message"]
    assert apply(objects, "a", fields, fieldValidation="Ignore").refused(500) == default


@pytest.mark.kube_version("==1.37")
def test_other_warnings_are_still_sent(widgets):
    answer = apply(widgets, "a", {"spec": {}, "metadata": {"finalizers": ["plain"]}}, fieldValidation="Ignore")
    widgets.patch("a", {"metadata": {"finalizers": None}})
    (warning,) = answer.warnings
    assert "prefer a domain-qualified finalizer name" in warning
