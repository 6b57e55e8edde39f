"""Test decoding protobuf request bodies of built-in kinds."""

import base64

import pytest

from opkit._apiserver.http.protobuf import decoding
from opkit._apiserver.http.protobuf.wire import field


def body(api_version, kind, *fields):
    return decoding.MAGIC + field(1, field(1, api_version) + field(2, kind)) + field(2, b"".join(fields)) + field(3, "")


def test_bytes_become_base64_and_empty_strings_are_omitted():
    meta = field(1, "s") + field(2, "") + field(11, field(1, "k") + field(2, "v" * 300))
    decoded = decoding.decode(body("v1", "Secret", field(1, meta), field(2, field(1, "a") + field(2, b"\x00\xff"))))
    assert decoded == {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "s", "labels": {"k": "v" * 300}},
        "data": {"a": base64.b64encode(b"\x00\xff").decode()},
    }


def test_nested_messages_and_explicit_zeros_are_decoded():
    container = field(1, "c") + field(2, "image:1") + field(3, "run") + field(3, "now") + field(6, field(3, 80))
    template = field(1, field(11, field(1, "app") + field(2, "x"))) + field(2, field(2, container))
    spec = field(1, 0) + field(2, field(1, field(1, "app") + field(2, "x"))) + field(3, template) + field(7, 1)
    decoded = decoding.decode(body("apps/v1", "Deployment", field(1, field(1, "d")), field(2, spec)))
    container = {"name": "c", "image": "image:1", "command": ["run", "now"], "ports": [{"containerPort": 80}]}
    assert decoded["spec"] == {
        "replicas": 0,
        "selector": {"matchLabels": {"app": "x"}},
        "template": {"metadata": {"labels": {"app": "x"}}, "spec": {"containers": [container]}},
        "paused": True,
    }


@pytest.mark.parametrize(
    ("kind", "message", "spec"),
    [
        pytest.param("Service", field(1, field(3, 80) + field(4, field(2, 8080))), 8080, id="number"),
        pytest.param("Service", field(1, field(3, 80) + field(4, field(1, 1) + field(3, "web"))), "web", id="text"),
        pytest.param("Service", field(1, field(3, 80) + field(4, field(2, 2**64 - 1))), -1, id="negative"),
    ],
)
def test_int_or_string_is_decoded(kind, message, spec):
    assert decoding.decode(body("v1", kind, field(2, message)))["spec"]["ports"][0]["targetPort"] == spec


def test_times_are_decoded_and_unset_ones_omitted():
    meta = field(1, "l") + field(8, b"")
    spec = field(1, "me") + field(3, field(1, 1_767_323_045) + field(2, 6000))
    decoded = decoding.decode(body("coordination.k8s.io/v1", "Lease", field(1, meta), field(2, spec)))
    assert decoded["metadata"] == {"name": "l"}
    assert decoded["spec"] == {"holderIdentity": "me", "acquireTime": "2026-01-02T03:04:05.000006Z"}


def test_delete_options_of_any_group_are_decoded():
    decoded = decoding.decode(body("apps/v1", "DeleteOptions", field(4, "Foreground")))
    assert decoded == {"apiVersion": "apps/v1", "kind": "DeleteOptions", "propagationPolicy": "Foreground"}


def test_unknown_fields_are_skipped():
    strange = b"\x99\x06" + b"x" * 8 + b"\x95\x06" + b"x" * 4 + field(97, 1) + field(96, "x")
    assert decoding.decode(body("v1", "ConfigMap", strange)) == {"apiVersion": "v1", "kind": "ConfigMap"}


def test_unknown_kind_error_names_the_kind():
    """Custom resources don't support protobuf."""
    with pytest.raises(decoding.UnknownKind, match='no kind "Shop" is registered for version "example'):
        decoding.decode(body("example.com/v1", "Shop"))


@pytest.mark.parametrize("cut", range(1, 24, 4))
def test_truncated_body_raises_value_error(cut):
    whole = body("v1", "ConfigMap", field(1, field(1, "name-of-some-length")))
    with pytest.raises(ValueError):
        decoding.decode(whole[: len(whole) - 2 - cut])
