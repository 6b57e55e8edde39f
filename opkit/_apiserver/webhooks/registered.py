"""Hold the webhooks that are registered with a store."""

from opkit._apiserver.webhooks.admission import Webhook
from opkit._apiserver.webhooks.conversion import WebhookConverter
from opkit._apiserver.webhooks.exchange import Dispatcher, Transport
from opkit._core.api.body import Raw


class Webhooks:
    """Hold a store's admission webhooks in the order in which they are called, and its converter."""

    def __init__(self) -> None:
        self.dispatcher = Dispatcher()
        self.converter = WebhookConverter(self.dispatcher)
        self.admission: list[Webhook] = []

    def install(self, registration: Raw | None, transport: Transport) -> None:
        """Replace all webhooks. `registration` has a list of `configurations`, and `conversions`, paths by CRD name."""
        registration = registration or {}
        configurations = sorted(registration.get("configurations") or (), key=lambda one: one["metadata"]["name"])
        self.admission = [
            Webhook.parse(webhook, is_mutating=one["kind"] == "MutatingWebhookConfiguration")
            for one in configurations
            for webhook in one["webhooks"]
        ]
        self.converter.paths = dict(registration.get("conversions") or {})
        self.dispatcher.transport = transport
