"""Test which object `secondary(kind, name)` returns when several namespaces use the name."""

import pydantic
import pytest

import opkit

BUCKETS, CONFIGS = "buckets.v1.example.com", "configs.v1.example.com"

pytestmark = pytest.mark.rule("13.5")


def relate_the_platforms_secret(registry, relation):
    opkit.references(CONFIGS, of=BUCKETS, registry=registry)(lambda: [("platform", "default"), "own"])
    if relation == "chain":
        opkit.references("secrets", of=CONFIGS, registry=registry)(lambda: "login")
    elif relation == "mapper":
        opkit.secondary("secrets", of=BUCKETS, registry=registry)(lambda: ("team-a", "photos"))
    else:
        target = ("platform", "login") if relation == "name" else opkit.select({}, all_namespaces=True)
        opkit.references("secrets", of=BUCKETS, registry=registry)(lambda: target)


def run(start, registry, **spec):
    """Start an operator that stores the namespaces of the Secret without and with `namespace=`."""

    @opkit.reconcile(BUCKETS, owns=["secrets"], registry=registry)
    async def reconcile(secondary, patch):
        found = secondary("secrets", "login"), secondary("secrets", "login", "platform")
        patch.status["found"] = [secret.namespace if secret else "none" for secret in found]

    op = start(registry)
    op.add("secrets", "login", "platform")
    op.add("configs", "default", "platform")
    op.add("buckets", "photos", "team-a", spec=spec)
    return op


def found(op):
    op.advance(5)
    return op.get("buckets", "photos", "team-a").status["found"]


@pytest.mark.full(keep=4)
@pytest.mark.parametrize("relation", ["chain", "name", "selector", "mapper"])
def test_a_missing_secret_is_not_replaced_by_another_namespaces(start, registry, relation):
    relate_the_platforms_secret(registry, relation)
    opkit.references("secrets", of=BUCKETS, registry=registry)(lambda spec: spec.get("secret"))
    op = run(start, registry, secret="login")
    assert found(op) == ["none", "platform"]
    own = op.add("secrets", "login", "team-a")
    assert found(op) == ["team-a", "platform"]
    op.delete(own)
    assert found(op) == ["none", "platform"]
    op.modify(("buckets", "photos", "team-a"), {"spec": {"secret": "other"}})
    assert found(op) == ["platform", "platform"]


class Spec(pydantic.BaseModel):
    secret: str
    namespace: str | None = None
    size: int = 1


@pytest.mark.parametrize("more", [{"namespace": "elsewhere"}, {"size": "invalid"}])
def test_no_spec_gets_the_providers_secret_in_place_of_its_own(event_injector, registry, more):
    relate_the_platforms_secret(registry, "chain")

    @opkit.references("secrets", of=BUCKETS, registry=registry)
    def own(spec: Spec):
        return spec.namespace, spec.secret

    assert found(run(event_injector, registry, secret="login", **more)) == ["none", "platform"]


def test_a_chain_within_the_namespace_is_not_replaced_either(event_injector, registry):
    relate_the_platforms_secret(registry, "chain")
    op = run(event_injector, registry)
    assert found(op) == ["platform", "platform"]
    op.add("configs", "own", "team-a")
    assert found(op) == ["none", "platform"]


@pytest.mark.parametrize(("named", "expected"), [("login", None), ("other", "platform")])
def test_the_cleanup_of_an_invalid_object_gets_only_what_the_provider_names(event_injector, registry, named, expected):
    relate_the_platforms_secret(registry, "chain")
    namespaces = []

    @opkit.references("secrets", of=BUCKETS, registry=registry)
    def own(spec: Spec):
        return spec.secret

    @opkit.finalizer(BUCKETS, name="example.com/cleanup", registry=registry)
    async def cleanup(secondary):
        secret = secondary("secrets", "login")
        namespaces.append(secret and secret.namespace)

    op = run(event_injector, registry, secret=named, size="invalid")
    op.drain()
    op.delete(("buckets", "photos", "team-a"))
    op.drain()
    assert namespaces == [expected]


def lookup_warnings(caplog):
    return [message for message in caplog.messages if "Pass namespace= to secondary()" in message]


@pytest.mark.full(keep=4)
@pytest.mark.parametrize("relation", ["chain", "name", "selector", "mapper"])
def test_a_lookup_of_an_owned_kind_warns_once_before_names_collide(start, registry, caplog, relation):
    relate_the_platforms_secret(registry, relation)

    @opkit.reconcile(BUCKETS, owns=["secrets"], registry=registry)
    def reconcile(name, secondary, patch):
        patch.status["found"] = bool(secondary("secrets", f"{name}-key"))

    op = start(registry)
    op.add("configs", "default", "platform")
    if relation == "mapper":  # the others need no Secret
        op.add("secrets", "login", "platform")
    op.advance(5)
    op.add("buckets", "photos", "team-a")
    assert found(op) is False
    op.modify(("buckets", "photos", "team-a"), {"spec": {"size": 2}})
    assert found(op) is False
    (warning,) = lookup_warnings(caplog)
    assert "reconcile calls secondary() for one Secret" in warning
    assert "Bucket team-a/photos" in warning


def test_the_warning_comes_when_the_object_first_refers_to_another_namespace(event_injector, registry, caplog):
    opkit.references(CONFIGS, of=BUCKETS, registry=registry)(lambda: ("platform", "default"))
    opkit.references("secrets", of=BUCKETS, registry=registry)(lambda spec: (spec.get("namespace"), "login"))
    op = run(event_injector, registry)
    assert found(op) == ["none", "none"]
    assert not lookup_warnings(caplog)
    op.modify(("buckets", "photos", "team-a"), {"spec": {"namespace": "platform"}})
    assert found(op) == ["platform", "platform"]
    assert len(lookup_warnings(caplog)) == 1


@pytest.mark.parametrize(("selected", "count"), [("team-a", 0), ("platform", 1)])
def test_a_namespace_selector_warns_if_it_matches_another_namespace(event_injector, registry, caplog, selected, count):
    opkit.references(CONFIGS, of=BUCKETS, registry=registry)(lambda: ("platform", "default"))

    @opkit.references("secrets", of=BUCKETS, namespace_selectors=True, registry=registry)
    def logins():
        return opkit.select({"app": "none"}, namespace_selector={"kubernetes.io/metadata.name": selected})

    assert found(run(event_injector, registry)) == ["none", "none"]
    assert len(lookup_warnings(caplog)) == count


def test_a_cluster_scoped_owner_is_warned_of_any_namespace(event_injector, registry, caplog):
    opkit.references("secrets", of="namespaces", registry=registry)(lambda: ("platform", "login"))

    @opkit.reconcile("namespaces", owns=["secrets"], registry=registry)
    async def reconcile(name, secondary):
        secondary("secrets", name)

    op = event_injector(registry)
    op.add("namespaces", "team-a")
    op.settle()
    assert len(lookup_warnings(caplog)) == 1


def provider():
    return "platform", "login"


@pytest.mark.parametrize(
    ("target", "owns", "look_up"),
    [
        ("login", "secrets", lambda secondary: secondary("secrets", "key")),
        (("team-a", "login"), "secrets", lambda secondary: secondary("secrets", "key")),
        (opkit.select({}), "secrets", lambda secondary: secondary("secrets", "key")),
        (None, "secrets", lambda secondary: secondary("secrets", "key", "team-a")),
        (None, "secrets", lambda secondary: secondary("secrets")),
        (None, "secrets", lambda secondary: secondary("secrets", "login", source=provider)),
        (None, "configmaps", lambda secondary: [secondary("secrets", "login"), secondary("configmaps", "key")]),
    ],
    ids=["name", "pair", "selector", "namespace", "list", "source", "not owned"],
)
def test_an_unambiguous_lookup_does_not_warn(event_injector, registry, caplog, outcomes, target, owns, look_up):
    opkit.references("secrets", of=BUCKETS, registry=registry)(provider if target is None else lambda: target)

    @opkit.reconcile(BUCKETS, owns=[owns], registry=registry)
    async def reconcile(secondary):
        look_up(secondary)

    op = event_injector(registry)
    op.add("secrets", "login", "platform")
    op.add("buckets", "photos", "team-a")
    op.advance(5)
    assert outcomes(op)[-1] == "success"
    assert not lookup_warnings(caplog)
