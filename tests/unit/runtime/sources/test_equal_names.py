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

    @opkit.reconcile(BUCKETS, registry=registry)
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


def login(namespace, **fields):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login", "namespace": namespace}, **fields}


def is_refused(call):
    return isinstance(call.error, opkit.PermanentError) and "pass namespace=" in str(call.error)


@pytest.mark.full(keep=8)
@pytest.mark.parametrize("owns", ["secrets", "*"])
@pytest.mark.parametrize("relation", ["chain", "name", "selector", "mapper"])
def test_a_missing_child_is_not_replaced_by_another_namespaces_object(start, registry, relation, owns):
    relate_the_platforms_secret(registry, relation)

    @opkit.reconcile(BUCKETS, owns=[owns], registry=registry)
    async def reconcile(secondary, cluster):
        stored = secondary("secrets", "login")
        await cluster.sync([login("team-a", data=stored["data"] if stored else {})])

    op = start(registry)
    op.add(login("platform", data={"password": "cm9vdA=="}))
    op.add("configs", "default", "platform")
    op.advance(5)
    op.add("buckets", "photos", "team-a")
    op.advance(5)
    assert is_refused(op.calls()[-1]) and "platform" not in str(op.calls()[-1].error)
    assert not op.exists("secrets", "login", "team-a")


@pytest.mark.parametrize("owns", ["secrets", "*"])
@pytest.mark.parametrize("namespace", ["team-a", "platform"])
def test_a_child_is_returned_even_if_its_name_is_also_referred_to(event_injector, registry, owns, namespace):
    relate_the_platforms_secret(registry, "name")

    @opkit.reconcile(BUCKETS, owns=[owns], cross_namespace=True, registry=registry)
    async def reconcile(secondary, cluster, patch):
        await cluster.sync([login(namespace)])
        patch.status["found"] = secondary("secrets", "login").namespace

    op = event_injector(registry)
    op.add("namespaces", "platform")
    if namespace == "team-a":
        op.add(login("platform"))
    op.add("buckets", "photos", "team-a")
    assert found(op) == namespace


@pytest.mark.parametrize("siblings", [1, 2])
def test_other_children_do_not_vouch_for_another_namespaces_object(event_injector, registry, siblings):
    relate_the_platforms_secret(registry, "name")

    @opkit.reconcile(BUCKETS, owns=["secrets"], registry=registry)
    async def reconcile(secondary, cluster):
        await cluster.sync([login("team-a") | {"metadata": {"name": f"key-{n}"}} for n in range(siblings)])
        secondary("secrets", "login")

    op = event_injector(registry)
    op.add(login("platform"))
    op.add("buckets", "photos", "team-a")
    op.advance(5)
    assert all(map(is_refused, op.calls())) and len(op.list("secrets", "team-a")) == siblings


def test_a_finalizer_gets_no_object_in_place_of_a_child(event_injector, registry):
    relate_the_platforms_secret(registry, "name")
    opkit.reconcile(BUCKETS, owns=["secrets"], registry=registry)(lambda: None)
    opkit.finalizer(BUCKETS, name="example.com/cleanup", registry=registry)(
        lambda secondary: secondary("secrets", "login")
    )
    op = event_injector(registry)
    op.add(login("platform"))
    bucket = op.add("buckets", "photos", "team-a")
    op.settle()
    op.delete(bucket)
    op.advance(5)
    assert is_refused(op.calls()[-1]) and op.exists(bucket)


def test_any_namespace_is_another_for_a_cluster_scoped_owner(event_injector, registry):
    opkit.references("secrets", of="nodes", registry=registry)(lambda: ("platform", "login"))
    opkit.reconcile("nodes", owns=["secrets"], registry=registry)(lambda name, secondary: secondary("secrets", name))
    op = event_injector(registry)
    op.add(login("platform"))
    op.add("nodes", "login")
    op.advance(5)
    assert is_refused(op.calls()[-1])


def provider():
    return "platform", "login"


@pytest.mark.parametrize(
    ("owns", "look_up", "expected"),
    [
        ("secrets", lambda secondary: secondary("secrets", "key"), None),
        ("secrets", lambda secondary: secondary("secrets", "login", "team-a"), None),
        ("secrets", lambda secondary: secondary("secrets", "login", "platform"), "login"),
        ("secrets", lambda secondary: secondary("secrets")[0], "login"),
        ("*", lambda secondary: secondary("secrets", "login", source=provider), "login"),
        ("configmaps", lambda secondary: secondary("secrets", "login"), "login"),
        ("nodes", lambda secondary: secondary("nodes", "shared"), "shared"),
    ],
    ids=["another name", "own namespace", "namespace", "list", "source", "not owned", "cluster-scoped"],
)
def test_an_unambiguous_read_succeeds(event_injector, registry, owns, look_up, expected):
    opkit.references("secrets", of=BUCKETS, registry=registry)(provider)
    opkit.references("nodes", of=BUCKETS, registry=registry)(lambda: "shared")
    names = []

    @opkit.reconcile(BUCKETS, owns=[owns], cross_namespace=True, registry=registry)
    async def reconcile(secondary):
        names.append((found := look_up(secondary)) and found.name)

    op = event_injector(registry)
    op.add(login("platform"))
    op.add("nodes", "shared")
    op.add("buckets", "photos", "team-a")
    op.advance(5)
    assert names[-1:] == [expected]
