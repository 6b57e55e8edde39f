"""Test the detection of breaking changes to a CRD's versions, and to schemas that models don't produce."""

import pytest

from opkit._generate.crds.breaking import breaking_changes

INVALID = "so stored objects may become invalid"
DROPPED = "so its stored values are dropped"
UNKNOWN_DROPPED = "no longer keeps unknown fields, so their stored values are dropped"
PRESERVE = {"x-kubernetes-preserve-unknown-fields": True}
STRING, INTEGER = {"type": "string"}, {"type": "integer"}
REPLICAS = {**INTEGER, "minimum": 0, "maximum": 100}
WEBHOOK = {"strategy": "Webhook"}


def model(**properties):
    return {"type": "object", "properties": properties}


def version(name="v1", spec=None, *, root=None, served=True, storage=True, **others):
    schema = {"openAPIV3Schema": root or model(spec=spec or model(a=STRING))}
    return {"name": name, "served": served, "storage": storage, "schema": schema, **others}


def definition(*versions, **others):
    return {"spec": {"scope": "Namespaced", "names": {"kind": "Shop"}, "versions": versions or [version()], **others}}


def changes(old, new):
    return list(breaking_changes(old, new))


def field_changes(old, new):
    return changes(*(definition(version(spec=model(a=one))) for one in (old, new)))


def scaled(spec, path=".spec.a", **others):
    scale = {"specReplicasPath": path, "statusReplicasPath": ".status.a", **others}
    return definition(version(spec=spec, subresources={"scale": scale}))


NEEDS_A, NEEDS_B = {"required": ["a"]}, {"required": ["b"]}
PAIR, DEFAULTED = model(a=STRING, b=STRING), model(a=STRING, b={**STRING, "default": "x"})


def set_of(items):
    return {"type": "array", "items": items, "x-kubernetes-list-type": "set"}


@pytest.mark.parametrize(
    ("old", "new", "expected_text"),
    [
        (STRING, {**STRING, "x-future": 1}, "has a change to x-future that opkit can't assess"),
        ({**STRING, "x-future": 1}, STRING, "has a change to x-future that opkit can't assess"),
        ({**INTEGER, "format": "int64"}, {**INTEGER, "format": "int32"}, "now has format int32 (was int64)"),
        (PAIR, {**PAIR, "anyOf": [NEEDS_A]}, "has new anyOf conditions"),
        ({**PAIR, "anyOf": [NEEDS_A, NEEDS_B]}, {**PAIR, "anyOf": [NEEDS_A]}, "has new anyOf conditions"),
        ({**PAIR, "oneOf": [NEEDS_A]}, {**PAIR, "oneOf": [NEEDS_A, NEEDS_B]}, "has new oneOf conditions"),
        ({**PAIR, "allOf": [NEEDS_A]}, {**PAIR, "allOf": [NEEDS_A, NEEDS_B]}, "has new allOf conditions"),
        ({**PAIR, "not": NEEDS_A}, {**PAIR, "not": NEEDS_B}, "has new not conditions"),
        ({**PAIR, "not": NEEDS_B}, {**DEFAULTED, "not": NEEDS_B}, "has a changed type or default below its not"),
        (set_of(PAIR), set_of(DEFAULTED), "has a changed type or default below its x-kubernetes-list-type"),
        (
            {**PAIR, "maxProperties": 1},
            {**DEFAULTED, "maxProperties": 1},
            "has a new default that counts toward its maxProperties",
        ),
    ],
)
def test_narrower_or_unknown_keyword_is_reported(old, new, expected_text):
    assert field_changes(old, new) == [f"v1: spec.a {expected_text}, {INVALID}"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({**STRING, "x-future": 1}, {**STRING, "x-future": 1, "title": "A"}),
        ({**INTEGER, "format": "int32"}, {**INTEGER, "format": "int64"}),
        (INTEGER, {"x-kubernetes-int-or-string": True}),
        ({**PAIR, "anyOf": [NEEDS_A]}, {**PAIR, "anyOf": [NEEDS_A, NEEDS_B]}),
        ({**PAIR, "allOf": [NEEDS_A, NEEDS_B]}, {**PAIR, "allOf": [NEEDS_B]}),
        ({**PAIR, "oneOf": [NEEDS_A], "not": NEEDS_B}, PAIR),
        ({**PAIR, "not": NEEDS_B}, {**model(a=STRING, b=STRING, c=STRING), "not": NEEDS_B}),
        (PAIR, {**DEFAULTED, **NEEDS_B}),
    ],
)
def test_wider_keyword_is_not_reported(old, new):
    assert field_changes(old, new) == []


STATUS = {"status": {}}
IMMUTABLE = {"x-kubernetes-validations": [{"rule": "self == oldSelf"}]}
OLDER = version("v0", served=False, storage=False)
OTHER = version("v2", model(b=STRING), storage=False)
UNCONVERTED = "v2, which gets the objects of v1 without conversion"
RECREATED = "so the CRD must be recreated, which deletes its objects"
NOT_SERVED = "v1 is no longer served, so its clients can't reach stored objects"
NO_REPLICAS = f"v1: spec.a must now be an integer from 0 to 2147483647 for the scale subresource, {INVALID}"

REPORTED = {
    "scope": (
        definition(),
        definition(scope="Cluster"),
        [f"the scope changed from Namespaced to Cluster, {RECREATED}"],
    ),
    "kind": (definition(), definition(names={"kind": "Store"}), [f"the kind changed from Shop to Store, {RECREATED}"]),
    "unknown key of the CRD": (
        definition(preserveUnknownFields=True),
        definition(),
        [f"the CRD has a change to preserveUnknownFields that opkit can't assess, {INVALID}"],
    ),
    "unknown key of a version": (
        definition(),
        definition(version(future=1)),
        [f"v1: the version has a change to future that opkit can't assess, {INVALID}"],
    ),
    "root no longer preserves": (
        definition(version(root={**model(), **PRESERVE})),
        definition(version(root=model())),
        [f"v1: the object {UNKNOWN_DROPPED}"],
    ),
    "status no longer preserves": (
        definition(version(root=model(status={"type": "object", **PRESERVE}))),
        definition(version(root=model(status=model()))),
        [f"v1: status {UNKNOWN_DROPPED}"],
    ),
    "unserved": (definition(), definition(version(served=False)), [NOT_SERVED]),
    "served version removed": (
        definition(),
        definition(version("v2")),
        [NOT_SERVED, "v1 was removed, so objects that are still stored in it can't be read"],
    ),
    "unserved version removed": (
        definition(OLDER, version()),
        definition(),
        ["v0 was removed, so objects that are still stored in it can't be read"],
    ),
    "unserved version prunes": (
        definition(OLDER, version()),
        definition(version("v0", model(b=STRING), served=False, storage=False), version()),
        [f"v0: spec.a was removed, {DROPPED}"],
    ),
    "new version prunes": (
        definition(),
        definition(version(), OTHER),
        [f"{UNCONVERTED}: spec.a was removed, {DROPPED}"],
    ),
    "newly served version prunes": (
        definition(version(), {**OTHER, "served": False}),
        definition(version(), OTHER),
        [f"{UNCONVERTED}: spec.a was removed, {DROPPED}"],
    ),
    "new storage version prunes": (
        definition(version(), OTHER),
        definition(version(storage=False), {**OTHER, "storage": True}),
        [f"{UNCONVERTED}: spec.a was removed, {DROPPED}"],
    ),
    "other version gives a stored field another type": (
        definition(version(), OTHER),
        definition(version(), version("v2", model(a=INTEGER, b=STRING), storage=False)),
        [f"{UNCONVERTED}: spec.a changed from string to integer, {INVALID}"],
    ),
    "new version adds a default to an immutable field": (
        definition(version(spec=PAIR | IMMUTABLE)),
        definition(version(spec=PAIR | IMMUTABLE, storage=False), version("v2", DEFAULTED | IMMUTABLE)),
        [
            f"{UNCONVERTED}: spec.b changed, and the rule `self == oldSelf` of spec reads it, "
            "so updates of stored objects may be rejected"
        ],
    ),
    "same change in two versions": (
        definition(version(), version("v2", storage=False)),
        definition(version(spec=model(b=STRING)), OTHER),
        [f"v1: spec.a was removed, {DROPPED}", f"v2: spec.a was removed, {DROPPED}"],
    ),
    "conversion removed": (
        definition(version(), OTHER, conversion=WEBHOOK),
        definition(version(), OTHER),
        [
            "its versions are no longer converted by a webhook, so stored objects may be misread or lose fields",
            f"{UNCONVERTED}: spec.a was removed, {DROPPED}",
        ],
    ),
    "status subresource removed": (
        definition(version(subresources=STATUS)),
        definition(),
        ["v1 no longer has the status subresource, so its clients can't update stored objects"],
    ),
    "status subresource added": (
        definition(version(root=model(status=PAIR))),
        definition(version(root=model(status=PAIR), subresources=STATUS)),
        ["v1: status is now a subresource, so it is dropped from objects that are created, and ignored in updates"],
    ),
    "scale added": (definition(version(spec=model(a=INTEGER))), scaled(model(a=INTEGER)), [NO_REPLICAS]),
    "scale with a negative default": (
        scaled(model(a=INTEGER)),
        scaled(model(a={**INTEGER, "default": -1})),
        [NO_REPLICAS],
    ),
    "scale selector added": (
        scaled(model(a=INTEGER, b=PAIR)),
        scaled(model(a=INTEGER, b=PAIR), labelSelectorPath=".spec.b"),
        [f"v1: spec.b must now be a string for the scale subresource, {INVALID}"],
    ),
    "scale path changed": (
        scaled(model(a=REPLICAS, b=REPLICAS)),
        scaled(model(a=REPLICAS, b=REPLICAS), ".spec.b"),
        ["v1 no longer uses spec.a for the scale subresource, so autoscalers ignore its stored value"],
    ),
}


@pytest.mark.parametrize(("old", "new", "expected"), REPORTED.values(), ids=REPORTED)
def test_breaking_change_of_a_crd_is_reported(old, new, expected):
    assert changes(old, new) == expected


HARMLESS = {
    "printer column": (definition(), definition(version(additionalPrinterColumns=[{"name": "A"}]))),
    "deprecation": (definition(), definition(version(deprecated=True, deprecationWarning="use v2"))),
    "short name": (definition(), definition(names={"kind": "Shop", "shortNames": ["sh"]})),
    "explicit defaults": (definition(preserveUnknownFields=False, conversion={"strategy": "None"}), definition()),
    "implicit fields of the root": (
        definition(version(root=model(apiVersion=STRING, kind=STRING, metadata={"type": "object"}))),
        definition(version(root=model())),
    ),
    "new wider storage version": (definition(), definition(version(storage=False), version("v2", PAIR))),
    "new unserved version": (definition(), definition(version(), {**OTHER, "served": False})),
    "new converted version": (definition(), definition(version(), OTHER, conversion=WEBHOOK)),
    "versions that already differed": (definition(version(), OTHER), definition(version(spec=PAIR), OTHER)),
    "first status": (
        definition(version(root=model())),
        definition(version(root=model(status=PAIR), subresources=STATUS)),
    ),
    "scale of a bounded field": (definition(version(spec=model(a=REPLICAS))), scaled(model(a=REPLICAS))),
    "scale of a new field": (definition(version(spec=model())), scaled(model(a=INTEGER))),
    "unchanged scale": (scaled(model(a=INTEGER)), scaled(model(a=INTEGER, b=STRING))),
}


@pytest.mark.parametrize(("old", "new"), HARMLESS.values(), ids=HARMLESS)
def test_harmless_change_of_a_crd_is_not_reported(old, new):
    assert changes(old, new) == []
