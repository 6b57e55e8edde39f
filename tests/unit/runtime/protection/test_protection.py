"""Test `@opkit.references(..., protect=True)`, and chains of references."""

import pytest

import opkit

APPS, CONFIGS = ("example.com", "v1", "apps"), ("example.com", "v1", "configs")
BY_APPS, BY_CONFIGS = (f"opkit.in-use.{plural}.example.com/all.namespaces" for plural in ("apps", "configs"))


def declare(registry, protect=True, secrets="secrets", **options):
    """Declare apps that refer to a config, which refers to a Secret. Return what the handlers see of the Secret."""
    seen = []
    opkit.references(*CONFIGS, of=APPS, protect=protect, registry=registry)(lambda spec: spec["config"])
    opkit.references(secrets, of=CONFIGS, protect=protect, registry=registry)(lambda spec: spec["secret"])

    @opkit.reconcile(*APPS, registry=registry, **options)
    async def reconcile(spec, secondary, patch):
        config = secondary("configs", spec["config"])
        secret = config and secondary("secrets", config.spec["secret"])
        patch.status["key"] = secret and secret.labels.get("key")
        seen.append([one.metadata.get("finalizers") for one in (config, secret) if one])

    @opkit.finalizer(*APPS, name="example.com/x", registry=registry)
    async def cleanup(spec, secondary):
        if spec.get("stuck") or not secondary("secrets"):
            raise opkit.TemporaryError("not now", delay=5)

    return seen


def populate(op, namespace="default", **spec):
    for name in "st":
        op.add("secrets", name, namespace=namespace, labels={"key": name})
    for name in "cd":
        op.add("configs", name, namespace=namespace, spec={"secret": "s"})
    return op.add("apps", "a", namespace=namespace, spec={"config": "c", **spec})


def protected(op):
    return {
        one.name: one.metadata["finalizers"]
        for one in (*op.list("configs"), *op.list("secrets"))
        if one.metadata.get("finalizers")
    }


@pytest.mark.full(keep=2)
@pytest.mark.rule("13.24", "13.25")
def test_a_chain_wakes_and_is_protected_until_the_last_referrer_is_gone(start, registry):
    declare(registry)
    op = start(registry)
    apps = [populate(op), *(op.add("apps", f"b{n}", spec={"config": "c"}) for n in range(3))]
    op.advance(5)
    assert protected(op) == {"c": [BY_APPS], "s": [BY_CONFIGS]}
    op.modify(("secrets", "s"), {"metadata": {"labels": {"key": "new"}}})
    op.advance(5)
    assert {op.get(app).status["key"] for app in apps} == {"new"}
    for name in "cd":
        op.modify(("configs", name), {"spec": {"secret": "t"}})
    op.advance(5)
    assert ({op.get(app).status["key"] for app in apps}, protected(op)) == ({"t"}, {"c": [BY_APPS], "t": [BY_CONFIGS]})
    for ref in (("secrets", "t"), ("configs", "c"), ("configs", "d"), *apps[1:]):
        op.delete(ref)
    op.advance(20)
    assert protected(op) == {"c": [BY_APPS], "t": [BY_CONFIGS]}
    op.delete(apps[0])
    op.advance(5)
    assert (op.list("apps"), op.list("configs"), op.exists("secrets", "t")) == ([], [], False)


@pytest.mark.rule("13.24")
@pytest.mark.opkit_faults
@pytest.mark.full
def test_a_namespace_is_deleted_in_the_right_order(event_injector, registry):
    seen = declare(registry)
    op = event_injector(registry)
    op.add("namespaces", "shop")
    populate(op, "shop")
    op.settle()
    assert seen[-1] == [[BY_APPS], [BY_CONFIGS]]
    op.delete(("namespaces", "shop"))
    op.settle()
    assert not op.exists("namespaces", "shop")


@pytest.mark.rule("13.24")
def test_no_handler_is_called_before_its_references_are_protected(event_injector, registry):
    seen = declare(registry)
    op = event_injector(registry)
    op.fail("patch", "secrets").times(6, status=403)
    populate(op)
    op.settle()
    assert seen and all(one == [[BY_APPS], [BY_CONFIGS]] for one in seen)


@pytest.mark.rule("13.24", "13.26")
def test_a_terminating_or_paused_referrer_protects_and_the_wait_is_reported(event_injector, registry, caplog):
    caplog.set_level("INFO")
    declare(registry, when=lambda body: body.name == "a")
    op = event_injector(registry)
    app = populate(op, stuck=True)
    op.add("apps", "paused", spec={"config": "d"})
    op.settle()
    for ref in (app, ("configs", "c"), ("configs", "d")):
        op.delete(ref)
    op.advance(60)
    assert sorted(protected(op)) == ["c", "d", "s"]
    events = [one["message"] for one in op.list("events") if one["reason"] == "InUse"]
    assert "The deletion of Config default/c waits, because App default/a refers to it." in events
    assert caplog.text.count(f"remove the finalizer {BY_APPS} with: kubectl edit configs.example.com c") == 1


@pytest.mark.rule("13.25")
@pytest.mark.parametrize("absence", ["restart", "standby"])
def test_a_reference_that_changed_unobserved_is_released(event_injector, registry, absence):
    declare(registry, secrets=opkit.watch("secrets", label_selector="key"))
    op = event_injector(registry)
    app = populate(op)
    op.settle()
    op.watch().hold() if absence == "restart" else op.lose_leadership()
    op.modify(app, {"spec": {"config": "d"}})
    op.modify(("secrets", "s"), {"metadata": {"labels": None}})
    for name in "cd":
        op.modify(("configs", name), {"spec": {"secret": "t"}})
    if absence == "restart":
        op.restart(kill=True)
        op.watch().release()
    else:
        op.drain()
        op.gain_leadership()
    op.settle()
    assert sorted(protected(op)) == ["d", "t"]


@pytest.mark.rule("13.25")
@pytest.mark.parametrize("doubt", ["unselected", "unreadable", "no list"])
def test_only_the_api_server_releases(event_injector, registry, doubt):
    declare(registry, label_selector="!other")
    op = event_injector(registry)
    app = populate(op)
    op.settle()
    op.delete(("configs", "c"))
    op.modify(app, {"spec": {"config": "d"}})
    if doubt == "no list":
        op.fail("list", "apps").times(4)
    else:
        meta = {"name": "b", "finalizers": ["example.org/y"], "labels": {"other": "x"}}
        spec = {} if doubt == "unreadable" else {"config": "c"}
        op.add({"apiVersion": "example.com/v1", "kind": "App", "metadata": meta, "spec": spec})
    op.advance(11)
    assert op.exists("configs", "c")
    if doubt != "no list":
        op.modify(("apps", "b"), {"spec": {"config": "d"}})
    op.advance(10)
    assert not op.exists("configs", "c")


@pytest.mark.rule("13.25")
def test_an_object_does_not_wait_for_itself_or_for_a_child_that_waits_for_it(event_injector, registry):
    opkit.references(*APPS, of=APPS, protect=True, registry=registry)(lambda name: name)
    opkit.references("secrets", of=APPS, protect=True, registry=registry)(lambda name: name)

    @opkit.reconcile(*APPS, owns=["secrets"], registry=registry)
    async def reconcile(name, cluster):
        await cluster.sync([{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}])

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.settle()
    assert op.get("secrets", "a").metadata["finalizers"] == [BY_APPS]
    op.delete(app, propagation="foreground")
    op.settle()
    assert not op.list("apps") and not op.list("secrets")


@pytest.mark.rule("13.25")
@pytest.mark.parametrize("finalizer", [BY_APPS, "opkit.in-use.apps.example.com/default"])
def test_without_protect_a_leftover_finalizer_does_not_block_a_deletion(event_injector, registry, finalizer):
    declare(registry, protect=False)
    op = event_injector(registry)
    populate(op)
    op.settle()
    assert not protected(op)
    for name in "cd":
        op.modify(("configs", name), {"metadata": {"finalizers": [finalizer]}})
        op.delete(("configs", name))
    op.settle()
    assert protected(op) == {"c": [finalizer]}


def test_a_list_of_direct_secondaries_has_no_chained_objects(event_injector, registry):
    opkit.references(*CONFIGS, of=APPS, registry=registry)(lambda: "c")
    opkit.references("secrets", of=APPS, registry=registry)(lambda: "t")
    opkit.references("secrets", of=CONFIGS, registry=registry)(lambda spec: spec["secret"])
    opkit.references(*APPS, of=CONFIGS, registry=registry)(lambda: "a")  # a cycle
    opkit.reconcile(*CONFIGS, registry=registry)(lambda: None)

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(secondary, patch):
        patch.status.update(listed=[one.name for one in secondary("secrets")], found=secondary("secrets", "s").name)

    op = event_injector(registry)
    app = populate(op)
    op.settle()
    assert op.get(app).status == {"listed": ["t"], "found": "s"}


def test_the_end_of_a_chain_is_unknown_until_its_middle_is_listed(event_injector, registry):
    opkit.references(*CONFIGS, of=APPS, registry=registry)(lambda: "c")
    opkit.references("secrets", of=CONFIGS, registry=registry)(lambda spec: spec["secret"])
    opkit.reconcile(*APPS, registry=registry)(lambda secondary, patch: patch.status.update(n=len(secondary("secrets"))))
    op = event_injector(registry)
    op.fail("list", "configs").times(3)
    app = populate(op)
    op.settle()
    assert isinstance(op.calls()[0].error, opkit.NotSynced)
    assert op.get(app).status == {"n": 1}


@pytest.mark.rule("13.25")
def test_the_removal_of_the_referring_crd_releases(event_injector, registry):
    opkit.references("secrets", of=APPS, protect=True, registry=registry)(lambda: "s")
    opkit.reconcile(*APPS, registry=registry)(lambda: None)
    op = event_injector(registry)
    secret, _ = op.add("secrets", "s"), op.add("apps", "a")
    op.settle()
    assert op.get(secret).metadata["finalizers"] == [BY_APPS]
    op.delete(("customresourcedefinitions", "apps.example.com"))
    op.settle()
    assert not op.get(secret).metadata.get("finalizers")


@pytest.mark.rule("13.25")
def test_a_referrer_that_arrives_during_the_list_keeps_the_protection(event_injector, registry, mocker):
    def list_without_the_new_app(endpoint, *arguments, **options):
        page = list_objects(endpoint, *arguments, **options)
        page.records[:] = [record for record in page.records if record.name != "new"]
        return page

    declare(registry)
    op = event_injector(registry)
    app = populate(op)
    op.settle()
    config = op.get("configs", "c")
    op.delete(("configs", "c"))
    op.settle()
    # The server has read the apps, but its response takes ten seconds.
    list_objects = op.store.list
    mocker.patch.object(op.store, "list", list_without_the_new_app)
    op.fail("list", "apps").delay(10)
    op.modify(app, {"spec": {"config": "d"}})
    op.advance(5)
    op.add("apps", "new", spec={"config": "c"})
    op.advance(60)
    assert op.get("configs", "c").uid == config.uid


@pytest.mark.rule("13.24")
def test_a_new_referrer_restores_a_finalizer_whose_removal_got_no_response(event_injector, registry):
    finalizers_at_call = {}
    opkit.references("secrets", of=APPS, protect=True, registry=registry)(lambda: "s")

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(name):
        finalizers_at_call[name] = op.get(secret).metadata.get("finalizers")

    op = event_injector(registry)
    secret = op.add("secrets", "s")
    app = op.add("apps", "old")
    op.settle()
    op.watch("secrets").hold()  # the cache keeps showing the finalizer
    op.fail("patch", "secrets").reply_lost()
    op.delete(app)
    op.drain()
    assert not op.get(secret).metadata.get("finalizers")
    op.add("apps", "new")
    op.drain()
    assert finalizers_at_call["new"] == [BY_APPS]


@pytest.mark.rule("13.25")
def test_a_slow_list_postpones_the_next_release(event_injector, registry):
    opkit.references("secrets", of=APPS, protect=True, registry=registry)(lambda name: name)
    opkit.reconcile(*APPS, registry=registry)(lambda: None)
    op = event_injector(registry)
    for name in "ab":
        op.add("secrets", name)
        op.add("apps", name)
    op.settle()
    op.fail("list", "apps").delay(2)
    op.delete(("apps", "a"))
    op.advance(3)
    op.delete(("apps", "b"))
    op.advance(8)
    assert op.get("secrets", "b").metadata["finalizers"] == [BY_APPS]
    op.advance(2)
    assert not op.get("secrets", "b").metadata.get("finalizers")
