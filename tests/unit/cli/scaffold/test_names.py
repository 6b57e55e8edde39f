"""Names of a new resource."""

import pytest

from opkit._cli.scaffold.names import Names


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
def test_one_name_gives_all(project, kind, plural):
    """The kind in its usual form, and a plural as kubectl has it."""
    names = Names.of(project, "example.com")
    assert (names.kind, names.singular, names.plural) == (kind, kind.lower(), plural)


def test_a_domain_that_only_looks_like_that_of_kubernetes():
    assert Names.of("shop", "my-k8s.io").group == "my-k8s.io"


@pytest.mark.parametrize(
    ("project", "group", "kind", "told"),
    [
        ("3d", "example.com", None, "'3d' can't be a kind: name one with --kind"),
        ("shop", "example.com", "web-shop", "'web-shop' can't be a kind"),
        ("shop", "example", None, "'example' can't be an API group"),
        ("shop", "shops.k8s.io", None, "'shops.k8s.io' can't be an API group: use a domain of yours"),
        ("event", "example.com", None, "Kubernetes has events already: name another kind with --kind"),
        ("patch", "example.com", None, "handlers can't call an object 'patch'"),
        ("class", "example.com", None, "handlers can't call an object 'class'"),
    ],
)
def test_what_can_be_none(project, group, kind, told):
    """One line that says what to do."""
    with pytest.raises(ValueError, match=told):
        Names.of(project, group, kind)
