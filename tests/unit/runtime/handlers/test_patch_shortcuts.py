"""Compare the shortcuts of `opkit.Patch` with those of `kopf.Patch`."""

import kopf
import pytest

import opkit


@pytest.mark.parametrize(
    "statements",
    [
        "patch.metadata.annotations['a'] = 'b'",
        "patch.meta.labels['a'] = None; patch.metadata.labels.update(b='c')",
        "patch.meta.labels.setdefault('a', 'b'); patch.meta.annotations['c'] = patch.meta.labels['a']",
        "labels = patch.meta.labels; labels['a'] = 'b'; labels['c'] = 'd'; del labels['a']",
        "patch['metadata'] = {'labels': {'a': 'b'}}; patch.meta.labels['c'] = 'd'",
        "meta = patch.setdefault('metadata', {}); patch.meta.labels['a'] = 'b'; meta['finalizers'] = []",
        "patch.meta['labels'] = {'a': 'b'}; patch.meta.annotations.get('a'); patch.meta.labels.pop('a')",
        "patch.spec['a'] = 1; patch.status['b'] = None",
    ],
)
def test_shortcuts_make_the_same_patch_as_in_kopf(statements):
    ours, theirs = opkit.Patch(), kopf.Patch()
    for patch in (ours, theirs):
        exec(statements, {"patch": patch})
    assert dict(ours) == dict(theirs)


def test_shortcuts_set_and_remove_labels_and_annotations(webapps):
    def reconcile(patch):
        patch.metadata.annotations["example.com/seen"] = "yes"
        patch.meta.labels["old"] = None

    op = webapps(reconcile)
    web = op.add("webapps", "shop", labels={"old": "1", "kept": "2"})
    op.drain()
    assert (op.get(web).annotations, op.get(web).labels) == ({"example.com/seen": "yes"}, {"kept": "2"})


def test_reading_a_shortcut_sends_nothing(webapps):
    def reconcile(patch):
        assert "a" not in patch.metadata.labels

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert ([call.error for call in op.calls()], op.writes()) == ([None], [])
