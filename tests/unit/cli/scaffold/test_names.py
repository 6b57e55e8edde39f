"""Test deriving resource names from a project name."""

import pytest

from opkit._generate.scaffold.files import ResourceNames


@pytest.mark.parametrize(
    ("project", "kind", "plural"),
    [
        ("shop", "Shop", "shops"),
        ("web-shop", "WebShop", "webshops"),
        ("proxy", "Proxy", "proxies"),
        ("gateway", "Gateway", "gateways"),
        ("my.box", "MyBox", "myboxes"),
        ("DNSRecord", "DNSRecord", "dnsrecords"),
    ],
)
def test_kind_singular_and_plural_are_derived_from_the_project_name(project, kind, plural):
    names = ResourceNames.of(project, "example.com")
    assert (names.kind, names.singular, names.plural) == (kind, kind.lower(), plural)


def test_group_that_only_resembles_k8s_io_is_accepted():
    assert ResourceNames.of("shop", "my-k8s.io").group == "my-k8s.io"


@pytest.mark.parametrize(
    ("project", "group", "kind", "expected_text"),
    [
        ("3d", "example.com", None, "'3d' is not a valid kind: pass --kind"),
        ("shop", "example.com", "web-shop", "'web-shop' is not a valid kind"),
        ("shop", "example", None, "'example' is not a valid API group"),
        ("shop", "shops.k8s.io", None, "'shops.k8s.io' is not a valid API group: use a domain that you own"),
        ("shop", "example.com", "cluster", "pass --kind with a capital letter"),
        ("shop", "example.com", "A" * 60, "pass --kind with up to 59 characters"),
        ("shop", ".".join(["a" * 61] * 4), "Website", "pass a shorter --group"),
    ],
)
def test_invalid_or_reserved_names_are_rejected(project, group, kind, expected_text):
    with pytest.raises(ValueError, match=expected_text):
        ResourceNames.of(project, group, kind)
