"""Run the recipes that need only one cluster."""

import sys
import types

import pytest

import opkit
from tests.support import ROOT
from tests.support.transcripts import code_blocks

from .blocks import run_block

LABEL = "example.com/webapps"


def source_with(text, page="recipes.md"):
    blocks = code_blocks((ROOT / "docs/guides" / page).read_text())
    (source,) = [block.text for block in blocks if text in block.text]
    return source


def registry_of(*sources):
    with opkit.Registry().as_default() as registry:
        for source in sources:
            run_block(source, {"opkit": opkit, "__name__": __name__})
    return registry


def test_only_labeled_namespaces_are_reconciled(event_injector):
    op = event_injector(registry_of(source_with("ENABLED_NAMESPACES")))
    team = op.add({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "team"}})
    op.add("webapps", "first", namespace="team")
    op.settle()
    assert not op.exists("configmaps", "first", "team")

    op.modify(team, {"metadata": {"labels": {LABEL: "enabled"}}})
    op.settle()
    assert op.exists("configmaps", "first", "team")

    op.modify(team, {"metadata": {"labels": {LABEL: None}}})
    op.add("webapps", "second", namespace="team")
    op.settle()
    assert op.exists("configmaps", "first", "team")
    assert not op.exists("configmaps", "second", "team")


@pytest.fixture
def storage(monkeypatch):
    module = types.ModuleType("storage")
    run_block(source_with("# storage.py", "external-services.md"), vars(module))
    monkeypatch.setitem(sys.modules, "storage", module)
    return module


@pytest.mark.parametrize("propagation", ["background", "foreground"])
def test_each_item_has_one_external_resource(event_injector, storage, propagation):
    op = event_injector(registry_of(source_with("# handlers.py", "external-services.md"), source_with("_project")))
    project = op.add("projects", "shop", spec={"buckets": ["photos", "logs"]})
    op.settle()
    photos, logs = op.get(project).status["ids"]
    assert set(storage.buckets) == {photos, logs}

    op.modify(project, {"spec": {"buckets": ["videos", "photos"]}})
    op.settle()
    videos, kept = op.get(project).status["ids"]
    assert kept == photos
    assert set(storage.buckets) == {photos, videos}

    op.delete(project, propagation=propagation)
    op.settle()
    assert storage.buckets == {}


@pytest.mark.parametrize("method", ["retain", "release"])
def test_a_kept_item_keeps_its_external_resource(event_injector, storage, method):
    recipe = source_with("_project")
    if method == "retain":
        recipe = recipe.replace("sync(wanted)", "sync(map(opkit.retain, wanted))")
    op = event_injector(registry_of(source_with("# handlers.py", "external-services.md"), recipe))
    project = op.add("projects", "shop", spec={"buckets": ["logs"]})
    op.settle()
    (logs,) = op.get(project).status["ids"]
    if method == "release":
        op.modify(("buckets", "shop.logs"), {"metadata": {"annotations": {"opkit/keep": "true"}}})
        op.settle()

    op.modify(project, {"spec": {"buckets": []}})
    op.settle()
    assert set(storage.buckets) == {logs}

    op.delete(project)
    op.settle()
    assert set(storage.buckets) == {logs}
