"""Test edge cases of filters and selectors."""

import opkit


def test_filtered_out_deletion_still_clears_pending_requests(webapps):

    async def reconcile():
        return opkit.success(requeue_after=60)

    op = webapps(reconcile, on_delete=lambda body: False)
    web = op.add("webapps", "shop")
    op.drain()
    assert op.scheduled()
    op.delete(web)
    op.drain()
    assert not op.scheduled() and not op.trigger(("webapps", "shop"))
    op.settle()
    assert len(op.calls()) == 1


def test_filter_sees_only_objects_of_its_resource_and_selector(registry, event_injector):
    asked = []

    def large(body):
        asked.append(body["spec"]["size"])
        return True

    @opkit.reconcile("example.com", "v1", "webapps", label_selector="tier=web", generic=large, registry=registry)
    async def webapp():
        return None

    @opkit.reconcile("example.com", "v1", "gadgets", registry=registry)
    async def gadget():
        return None

    for strategy in opkit.WatchStrategy:
        asked.clear()
        settings = opkit.Settings()
        settings.watch.strategy = strategy
        op = event_injector(registry, settings)
        op.add("gadgets", "other")
        op.add("webapps", "unlabelled")
        op.add("webapps", "labelled", labels={"tier": "web"}, spec={"size": 3})
        op.settle()
        assert asked == [3]


def test_own_writes_cause_no_loop_without_default_filters(registry, event_injector):

    @opkit.reconcile("v1", "configmaps", registry=registry, default_filters=False)
    async def reconcile(patch, body):
        patch["data"] = {"seen": str(int((body.get("data") or {}).get("seen", 0)) + 1)}

    op = event_injector(registry)
    op.add("configmaps", "shop")
    op.settle()
    assert len(op.calls()) == 1
    assert op.get("configmaps", "shop")["data"] == {"seen": "1"}
