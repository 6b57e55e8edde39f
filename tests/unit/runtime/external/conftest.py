"""Start an operator that keeps one external resource for each App."""

import pytest

import opkit
from tests.unit.runtime.external.support import (
    APPS,
    Service,
)


@pytest.fixture
def service():
    return Service()


@pytest.fixture
def start(event_injector, service):
    """Return a function that starts a cluster. `spec.bucket` is a name by which to adopt the resource."""

    def start(is_plain=False, has_find=True, selector=None, **options):
        registry = opkit.Registry()

        def finder(spec):
            return (lambda token: service.find(spec.get("bucket", token))) if has_find else None

        def reconcile(spec, external):
            def create(token):
                return service.create(spec.get("bucket", token))

            return external.create_once("id", create, find=finder(spec), adopt="bucket" in spec)

        def reconcile_plain(spec, external: opkit.BlockingExternal):
            reconcile(spec, external)

        async def reconcile_async(spec, external: opkit.External):
            await reconcile(spec, external)

        handler = reconcile_plain if is_plain else reconcile_async
        opkit.reconcile(*APPS, external_fields="id", label_selector=selector, registry=registry)(handler)

        @opkit.finalizer(*APPS, registry=registry)
        async def cleanup(spec, status, external):
            found = status.get("id") if spec.get("readsStatus") else await external.lookup("id", find=finder(spec))
            service.tokens.pop(found, None)

        op = event_injector(registry, **options)
        op.add("namespaces", "trial")
        return op

    return start
