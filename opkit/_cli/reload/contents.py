"""
Apply manifest files and generated CRDs to the embedded API server.

Only objects whose manifests changed are applied again, so that edits made with kubectl survive. Objects that need
webhooks wait until the new operator process serves them.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from opkit._apiserver.embedded.manifests import (
    ManifestError,
    apply,
    apply_deferred,
    files_in,
    load,
    needed_placeholders,
    needs_webhooks,
    with_generated_crds,
)
from opkit._apiserver.store import ClusterStore
from opkit._cli.embedded.webhooks import WebhookClient
from opkit._core.api.body import Raw, reference
from opkit.errors import Invalid

# What Kubernetes keeps for as long as a CRD exists. Replacing the CRD would delete its objects.
_FIXED_IN_A_CRD = ("status.storedVersions[", "spec.scope", "spec.names.kind")
_RESTART = "To change a CRD's API version, scope or kind, restart `opkit dev`. If you use --data, name a new file."


class ManifestApplier:
    """Apply manifest files and generated CRDs to the embedded API server whenever they change."""

    def __init__(
        self, store: ClusterStore, manifests: Sequence[str | Path], client: WebhookClient, log: Callable[[str], None]
    ) -> None:
        self._store = store
        self._manifests = manifests
        self._client = client
        self._log = log
        self._applied: dict[tuple[str, str], Raw] = {}
        """The last applied manifest of each object, by kind and name."""
        self._generated: set[tuple[str, str]] = set()
        self._webhooks: Raw | None = None
        self._deferred: list[Raw] = []
        self._applying: asyncio.Task[None] | None = None

    def files(self) -> Iterator[Path]:
        """Yield the manifest files that the `--apply` paths currently contain. Raises `ManifestError`."""
        for path in self._manifests:
            yield from files_in(Path(path))

    async def apply_changes(
        self, definitions: Sequence[Raw], webhooks: Raw | None = None, placeholders: Sequence[Raw] = ()
    ) -> None:
        """Apply the new or changed manifests and CRDs that need no webhooks. Raises `ManifestError` and `ApiError`."""
        self._deferred = []
        bodies = load(self._manifests)
        # A CRD from a class that has since got crd=False is not the real one.
        outdated = self._generated - {_key(body) for body in bodies}
        needed = needed_placeholders(self._store, placeholders, bodies)
        needed += [crd for crd in placeholders if _key(crd) in outdated]
        self._generated = {_key(crd) for crd in definitions}
        definitions = [*definitions, *needed]
        for body in with_generated_crds(definitions, bodies):
            if self._applied.get(_key(body)) == body:
                continue
            # The registered webhooks count too: the new code may remove one that rejects the manifest.
            registrations = () if body in definitions else (webhooks, self._webhooks)
            if any(needs_webhooks(self._store, body, one, self._deferred) for one in registrations):
                self._deferred.append(body)
            else:
                await self._apply_now(body)

    async def _apply_now(self, body: Raw) -> None:
        try:
            await apply(self._store, [body])
        except Invalid as error:
            fields = (str(cause.get("field")) for cause in error.details.get("causes", ()))
            if body["kind"] == "CustomResourceDefinition" and any(one.startswith(_FIXED_IN_A_CRD) for one in fields):
                raise ManifestError(f"{error}\n{_RESTART}") from error
            raise
        self._applied[_key(body)] = body

    async def activate(self, webhooks: Raw | None) -> None:
        """Register the webhooks of the process that runs from now on, and start applying the other manifests."""
        await self.aclose()
        if webhooks != self._webhooks:
            self._webhooks = webhooks
            self._client.register(webhooks)
        self._applying = asyncio.create_task(self._apply(self._deferred), name="manifests")

    async def _apply(self, bodies: Sequence[Raw]) -> None:
        if bodies and self._webhooks is not None:
            await self._client.wait_until_served()
        for body in bodies:
            try:
                await apply_deferred(self._store, body)
            except ManifestError as error:
                self._log(f"Error: {error}")
            else:
                self._applied[_key(body)] = body

    async def aclose(self) -> None:
        if self._applying is not None:
            self._applying.cancel()
            await asyncio.wait({self._applying})


def _key(body: Raw) -> tuple[str, str]:
    return body["kind"], reference(body)
