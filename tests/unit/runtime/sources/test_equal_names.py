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
