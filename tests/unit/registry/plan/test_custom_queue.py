"""Test that a custom queue is never shared by two controllers."""

import pytest

import opkit
from opkit.queue import InMemoryQueue


@pytest.mark.parametrize("second", ["widgets", "gadgets"])
@pytest.mark.parametrize("at_startup", [False, True])
def test_a_second_controller_is_rejected(event_injector, second, at_startup):
    registry, settings = opkit.Registry(), opkit.Settings()

    @opkit.reconcile("example.com", "v1", "widgets", registry=registry)
    async def one(): ...

    @opkit.reconcile("example.com", "v1", second, label_selector="a=b", registry=registry)
    async def other(): ...

    def configure(settings):
        settings.queue.strategy = InMemoryQueue()

    if at_startup:
        opkit.startup(registry=registry)(configure)
    else:
        configure(settings)
    with pytest.raises(opkit.RegistrationError, match=f"{second}.*needs a queue of its own.*IN_MEMORY"):
        event_injector(registry, settings=settings).drain()
