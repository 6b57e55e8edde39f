"""
Keep the certificates of `--webhook-certs auto` in a Secret, renew them, and publish their CAs.

Every replica polls and may write; resource versions settle conflicts. A CA is replaced in three steps, so that the API
server trusts whichever certificate a replica serves:

1. The new CA joins the old one in the Secret and in every `caBundle`.
2. Once a replica has seen it there for a minute, it issues a serving certificate from it. Each replica switches after
   its own minute.
3. Once a replica has served such a certificate for a day, it removes the old CA.

These waits use monotonic time, so they do not depend on the replicas' clocks agreeing.
"""

import asyncio
import contextlib
import dataclasses
import datetime
import ipaddress
import logging
import math
import ssl
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence

from cryptography import x509

from opkit._core.api.body import Raw
from opkit._core.api.marks import CERTIFICATES_ANNOTATION
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.timing.clock import Clock
from opkit._endpoints.server.address import ALL_INTERFACES
from opkit._endpoints.server.certificates import SwitchingContext, reads
from opkit._endpoints.webhooks import pki
from opkit._endpoints.webhooks.bundles import Service, Target, targets
from opkit._endpoints.webhooks.pki import Chain, KeyPair
from opkit._logging import get_logger
from opkit.errors import AlreadyExists, ApiError, Conflict, CredentialsError, Invalid, NotFound
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.webhooks")

# cert-manager keeps the annotations of a Secret that it takes over.
_CERT_MANAGER = "cert-manager.io/certificate-name"

_SECRETS = Resource("", "v1", "secrets", "Secret")
_MANAGER = "opkit-webhook-certificates"

# Seconds between checks, and until the first check after a problem.
_INTERVAL = 10.0
_RETRY = 1.0

# Seconds for all API servers to load a new bundle. A starting replica has no other certificate, and waits less.
_PROPAGATION = 60.0
_FIRST_PROPAGATION = 1.0

# Seconds for all replicas to switch to a new CA.
_OVERLAP = 24 * 3600.0

# The number of attempts in one check, if other writers get in the way.
_ATTEMPTS = 5

# Replicas that listen on their pod's IP would otherwise add names forever.
_MAX_NAMES = 100


class _Raced(Exception):
    """Report that an object changed between its read and its write."""


@contextlib.asynccontextmanager
async def managed_certificate(operator: Operator, service: Service, host: str) -> AsyncIterator[ssl.SSLContext]:
    """Yield a TLS context once the API server trusts its certificate, and keep it so until the block ends."""
    webhooks = operator._internals.webhooks
    assert webhooks is not None
    # A standby must write too, since every replica serves.
    async with operator._connections.open_unfenced(operator.settings) as cluster:
        rotation = Rotation(cluster, operator.clock, service, host, targets(operator.plan, service))
        while not await rotation.start():
            webhooks.listener_problem = next(iter(rotation.problems), webhooks.listener_problem)
            await rotation.pause()
        assert rotation.tls is not None
        task = asyncio.create_task(rotation.run(), name="webhook certificates")
        try:
            yield rotation.tls.context
        finally:
            task.cancel()
            await asyncio.wait({task})


class Rotation:
    """Do one replica's part in maintaining the Secret and the CA bundles, and choose the certificate that it serves."""

    def __init__(self, cluster: ClusterApi, clock: Clock, service: Service, host: str, targets: list[Target]) -> None:
        self._cluster = cluster
        self._clock = clock
        self._service = service
        self._names = _names(service, host)
        self._targets = targets
        self.tls: SwitchingContext | None = None
        self.served: KeyPair | None = None
        self.problems: dict[str, int] = {}
        """The messages of the last check, with their log levels."""
        self._issuer: x509.Certificate | None = None
        """The CA of the served certificate."""
        self._issuer_since = math.inf
        self._trusted_since: dict[x509.Certificate, float] = {}
        """The time from which each CA has been in all bundles, as far as this replica has seen."""
        self._has_patched = False
        self._delay = _RETRY

    async def start(self) -> bool:
        """Check once, and return whether there is a certificate that the API server trusts. Raises `ApiError` (401)."""
        await self.check()
        if self._issuer not in self._trusted_since:
            return False
        if self._has_patched:
            await self._clock.sleep(_FIRST_PROPAGATION)
        return True

    async def run(self) -> None:
        """Check periodically, until cancelled."""
        while True:
            await self.pause()
            try:
                await self.check()
            except (ApiError, CredentialsError) as error:
                self._report({f"cannot check the webhook certificates: {error}": logging.ERROR})
            except Exception:
                # If this task ended, the certificate would expire unnoticed.
                logger.exception("Cannot check the webhook certificates.")

    async def pause(self) -> None:
        """Wait until the next check, which comes sooner after a new problem."""
        await self._clock.sleep(min(self._delay, _INTERVAL) if self.problems else _INTERVAL)
        self._delay = min(2 * self._delay, _INTERVAL) if self.problems else _RETRY

    async def check(self) -> None:
        """Bring the Secret, the bundles and the served certificate up to date, and log new problems."""
        for remaining in reversed(range(_ATTEMPTS)):
            attempt = _Attempt(is_last=not remaining)
            with contextlib.suppress(_Raced):
                await self._check(attempt)
                break
        self._report(attempt.problems)

    def _report(self, problems: dict[str, int]) -> None:
        for message, level in problems.items():
            if message not in self.problems:
                logger.log(level, "%s%s", message[0].upper(), message[1:])
        if self.problems and not problems:
            logger.info("The webhook certificates and CA bundles are up to date.")
        self.problems = dict(sorted(problems.items(), key=lambda one: -one[1]))

    async def _check(self, attempt: _Attempt) -> None:
        # The Secret is read last. A patch then fails its test if another replica has since written a newer bundle.
        found, is_complete = await self._read_targets(attempt)
        chain = await self._sync_secret(attempt, found)
        if chain is None:
            return
        for target, raw in found.items():
            if patch := target.patch(raw, chain.bundle):
                is_complete &= await self._patch(attempt, target, patch)
        if is_complete:
            self._trusted_since = {one: self._trusted_since.get(one, self._clock.now()) for one in chain.authorities}
        self._choose(attempt, chain)

    async def _read_targets(self, attempt: _Attempt) -> tuple[dict[Target, Raw], bool]:
        """Return the objects that need the bundle, and whether all could be read."""
        found, is_complete = {}, True
        for target in self._targets:
            try:
                found[target] = await self._cluster.get(target.resource, target.name)
            except NotFound:
                attempt.warn(f"{target} does not exist; its caBundle will be set once it does")
            except ApiError as error:
                attempt.fail(f"cannot read {target} to set its caBundle", error)
                is_complete = False
            else:
                if len(target.bundles(found[target])) < (len(target.webhooks) or 1):
                    attempt.warn(
                        f"{target} lacks a webhook of this operator, or sends it to a Service other than "
                        f"{self._service}; apply the manifests from `opkit generate`"
                    )
        return found, is_complete

    async def _patch(self, attempt: _Attempt, target: Target, patch: list[Raw]) -> bool:
        try:
            await self._cluster.patch(target.resource, target.name, None, patch, type="json", manager=_MANAGER)
        except ApiError as error:
            attempt.fail(f"cannot set the caBundle of {target}", error)
            return False
        self._has_patched = True
        logger.info("Set the caBundle of %s.", target)
        return True

    async def _sync_secret(self, attempt: _Attempt, found: Mapping[Target, Raw]) -> Chain | None:
        """Read the Secret, write it if it needs a change, and return its contents if they are usable."""
        service, now = self._service, self._clock.wall()
        reads.total += 1
        try:
            secret = await self._cluster.get(_SECRETS, service.name, service.namespace)
        except NotFound:
            secret = None
        except ApiError as error:
            reads.errors += 1
            attempt.fail(f"cannot read the webhook certificates from the Secret {service}", error)
            return None
        if secret is not None and _is_foreign(secret):
            reads.errors += 1
            attempt.problems[
                f"the Secret {service} has data that opkit does not manage, so --webhook-certs auto will not overwrite "
                "it; delete it, or mount it and use --webhook-certs DIR"
            ] = logging.ERROR
            return None
        stored, defect = _parse(secret)
        wanted, change = self._renewed(stored, now) if stored else (self._replacement(found, now), "new certificates")
        if wanted == stored:
            return stored
        try:
            await self._write(secret, wanted)
        except ApiError as error:
            attempt.fail(f"cannot write {change} to the Secret {service}", error)
            reads.errors += 1
            return stored
        level = logging.WARNING if defect and (secret or self.served) else logging.INFO
        logger.log(level, "Wrote %s to the Secret %s%s.", change, service, f", because {defect}" if defect else "")
        return wanted

    def _renewed(self, chain: Chain, now: datetime.datetime) -> tuple[Chain, str]:
        """Return the Secret's contents after the steps that are due, and a description of the change."""
        changes = []
        if chain.ca.is_due(pki.CA_LIFETIME, now):
            chain = Chain(pki.new_ca(now), chain.authorities, chain.leaf)
            changes.append("a new CA")
        ca, leaf = chain.ca.certificate, chain.leaf
        is_current = leaf.issuer_in([ca]) is not None
        is_due = leaf.is_due(pki.LEAF_LIFETIME, now) if is_current else self._is_propagated(ca)
        if is_due or not leaf.is_valid(self._names, now):
            # Other replicas may listen on other hosts.
            names = list(dict.fromkeys([*self._names, *leaf.names]))[:_MAX_NAMES]
            chain = dataclasses.replace(chain, leaf=pki.new_leaf(chain.ca, names, now))
            changes.append("a new serving certificate")
        elif chain.previous and self._issuer == ca and self._clock.now() - self._issuer_since >= _OVERLAP:
            chain = dataclasses.replace(chain, previous=())
            changes.append("a bundle without the previous CA")
        return chain, " and ".join(changes)

    def _replacement(self, found: Mapping[Target, Raw], now: datetime.datetime) -> Chain:
        """Return the contents for a missing or unusable Secret, which continue to trust what replicas may serve."""
        bundles = (bundle for target, raw in found.items() for bundle in target.bundles(raw).values())
        previous: Iterable[x509.Certificate] = (one for bundle in bundles for one in pki.parse_bundle(bundle))
        ca = pki.new_ca(now)
        if self.served is not None and self._issuer is not None and self.served.is_valid(self._names, now):
            return Chain(ca, tuple(dict.fromkeys([self._issuer, *previous])), self.served)
        return Chain(ca, tuple(dict.fromkeys(previous)), pki.new_leaf(ca, self._names, now))

    async def _write(self, secret: Raw | None, chain: Chain) -> None:
        namespace, name = self._service
        body = secret or {"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "metadata": {"name": name}}
        meta = {
            **body["metadata"],
            "annotations": {**(body["metadata"].get("annotations") or {}), CERTIFICATES_ANNOTATION: "auto"},
        }
        body = {**body, "metadata": meta, "data": {**(body.get("data") or {}), **chain.as_data()}}
        if secret is None:
            await self._cluster.create(_SECRETS, body, namespace, manager=_MANAGER)
        else:
            await self._cluster.replace(_SECRETS, name, namespace, body, manager=_MANAGER)

    def _is_propagated(self, ca: x509.Certificate | None) -> bool:
        return ca is not None and self._clock.now() - self._trusted_since.get(ca, math.inf) >= _PROPAGATION

    def _choose(self, attempt: _Attempt, chain: Chain) -> None:
        """Serve the Secret's certificate, unless its CA is new and the present certificate still works."""
        leaf, now = chain.leaf, self._clock.wall()
        if leaf == self.served or not leaf.is_valid(self._names, now):
            return
        issuer = leaf.issuer_in(chain.authorities)
        works = self.served is not None and self.served.is_valid(self._names, now) and self._issuer in chain.authorities
        if works and issuer != self._issuer and not self._is_propagated(issuer):
            return
        try:
            context = pki.tls_context(leaf)
        except OSError as error:
            reads.errors += 1
            attempt.problems[f"cannot load the webhook certificate through a temporary file: {error}"] = logging.ERROR
            return
        if self.tls is None:
            self.tls = SwitchingContext(context)
        self.tls.newest, self.served = context, leaf
        if issuer != self._issuer:
            self._issuer, self._issuer_since = issuer, self._clock.now()
        logger.info("Using the webhook certificate that expires on %s.", leaf.expiry.date())


@dataclasses.dataclass(slots=True)
class _Attempt:
    """Collect the problems of one attempt at a check."""

    is_last: bool
    problems: dict[str, int] = dataclasses.field(default_factory=dict)

    def warn(self, message: str) -> None:
        self.problems[message] = logging.WARNING

    def fail(self, action: str, error: ApiError) -> None:
        """Record a failed request. Raises `_Raced` if another attempt may succeed, and the error itself for 401."""
        if error.status == 401:
            raise error
        # A failed `test` operation is reported as Invalid.
        if isinstance(error, AlreadyExists | Conflict | Invalid | NotFound) and not self.is_last:
            raise _Raced
        self.problems[f"{action}: {error}"] = logging.ERROR


def _is_foreign(secret: Raw) -> bool:
    """Return whether a Secret belongs to someone else. An empty one is taken for a placeholder."""
    annotations = secret["metadata"].get("annotations") or {}
    return _CERT_MANAGER in annotations or (
        CERTIFICATES_ANNOTATION not in annotations and any((secret.get("data") or {}).values())
    )


def _parse(secret: Raw | None) -> tuple[Chain | None, str | None]:
    """Return the contents of the Secret, or else the reason why it has none."""
    if secret is None:
        return None, "it did not exist"
    if not any((data := secret.get("data") or {}).values()):
        return None, "it was empty"
    try:
        return Chain.from_data(data), None
    except ValueError as error:
        return None, str(error)


def _names(service: Service, host: str) -> Sequence[str]:
    """Return the names that the certificate needs: those of the Service, and the listener's host unless a wildcard."""
    names = [f"{service.name}.{service.namespace}.svc", f"{service.name}.{service.namespace}.svc.cluster.local"]
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return names if host == ALL_INTERFACES else [*names, host.encode("idna").decode().lower()]
    return names if address.is_unspecified else [*names, str(address)]
