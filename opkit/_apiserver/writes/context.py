"""Bundle the dependencies of a write: storage, the catalog of kinds, webhooks, and new timestamps and UIDs."""

import dataclasses
import datetime
import random
import uuid
from collections.abc import Callable

from opkit._apiserver import errors
from opkit._apiserver.kinds.catalog import Catalog
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Storage
from opkit._apiserver.webhooks.admission import Admission, Attributes
from opkit._apiserver.webhooks.registered import Webhooks
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._core.api.body import Raw

# The alphabet of kube-apiserver: no vowels, and no digits that resemble letters.
_NAME_LETTERS = "bcdfghjklmnpqrstvwxz2456789"


NAMESPACES = ("", "namespaces")
"""The (API group, plural) under which Namespaces are stored."""

_CONFIGURATIONS = ("mutatingwebhookconfigurations", "validatingwebhookconfigurations")


class Stamps:
    """Generate timestamps, UIDs and `generateName` suffixes. `clock` must return timezone-aware times."""

    def __init__(self, clock: Callable[[], datetime.datetime], rng: random.Random) -> None:
        self._clock = clock
        self._rng = rng
        self._last: tuple[datetime.datetime | None, str] = (None, "")

    def time(self) -> str:
        """Return the current time in Kubernetes format: whole seconds, UTC."""
        now = self._clock().replace(microsecond=0)
        if now != self._last[0]:  # cached, because each write needs it twice
            self._last = (now, now.astimezone(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ"))
        return self._last[1]

    def uid(self) -> str:
        return str(uuid.UUID(int=self._rng.getrandbits(128), version=4))

    def name_suffix(self) -> str:
        return "".join(self._rng.choice(_NAME_LETTERS) for _ in range(5))


@dataclasses.dataclass(frozen=True, slots=True)
class WriteContext:
    """Give the write functions and simulated controllers the storage, the served kinds, and new timestamps and UIDs."""

    storage: Storage
    catalog: Catalog
    stamps: Stamps
    webhooks: Webhooks

    def time(self) -> str:
        """Return the time of the current request, which does not change while it waits for webhooks."""
        return self.webhooks.dispatcher.once("time", self.stamps.time)

    def admission(
        self, endpoint: Endpoint, operation: str, name: str, namespace: str | None, options: Options | DeleteOptions
    ) -> Admission | None:
        """Return the review of a write by admission webhooks, or `None` if no webhook's rules match."""
        dispatcher = self.webhooks.dispatcher
        exchange = dispatcher.current
        # kube-apiserver exempts webhook configurations, so that a broken webhook can be removed.
        if exchange is None or exchange.skips_admission or endpoint.kind.plural in _CONFIGURATIONS:
            return None
        subresource = options.subresource if isinstance(options, Options) else ""
        matching = [
            (webhook, target)
            for webhook in self.webhooks.admission
            if (target := webhook.target(self.catalog, endpoint, operation, subresource)) is not None
        ]
        if not matching:
            return None
        place = name if endpoint.kind.key == NAMESPACES else namespace or ""
        sent = {"kind": f"{operation.capitalize()}Options", "apiVersion": "meta.k8s.io/v1", **options.as_json()}
        attributes = Attributes(endpoint, operation, subresource, name, place, options.dry_run, sent)
        return Admission(attributes, matching, dispatcher, exchange, self._namespace_labels)

    def _namespace_labels(self, name: str) -> Raw | None:
        return self.get(self.catalog[NAMESPACES].preferred, name).labels

    def find(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record | None:
        # A client omits the namespace from the URL of a cluster-scoped object.
        return self.storage[endpoint.kind.key].get((namespace or "") if endpoint.kind.namespaced else "", name)

    def get(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record:
        """Return a stored object. Raises 404 if it does not exist."""
        record = self.find(endpoint, name, namespace)
        if record is None:
            raise errors.not_found(endpoint.kind, name)
        return record

    def records(self, endpoint: Endpoint, namespace: str | None = None) -> list[Record]:
        return list(self.storage[endpoint.kind.key].all(namespace))

    def namespace(self, name: str) -> Record | None:
        return self.storage[NAMESPACES].get("", name)
