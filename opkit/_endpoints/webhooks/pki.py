"""Generate, encode and load the certificates of `--webhook-certs auto` and `--metrics-tls auto`."""

import base64
import contextlib
import dataclasses
import datetime
import ipaddress
import os
import secrets
import ssl
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence

from cryptography import exceptions, x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from opkit._endpoints.server.certificates import server_context

CA_LIFETIME = datetime.timedelta(days=730)
LEAF_LIFETIME = datetime.timedelta(days=90)

# A fixed date in the past, so that no clock skew can make a new certificate "not yet valid".
_NOT_BEFORE = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)

_PEM = serialization.Encoding.PEM


@dataclasses.dataclass(frozen=True, slots=True)
class KeyPair:
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey = dataclasses.field(repr=False, compare=False)

    @property
    def expiry(self) -> datetime.datetime:
        return self.certificate.not_valid_after_utc

    @property
    def names(self) -> list[str]:
        """Return the DNS names and IP addresses that the certificate is for."""
        alternatives = (one.value for one in self.certificate.extensions)
        return [str(name.value) for one in alternatives if isinstance(one, x509.SubjectAlternativeName) for name in one]

    def is_valid(self, names: Iterable[str], now: datetime.datetime) -> bool:
        """Return whether the certificate has not expired, and covers the names."""
        return now < self.expiry and set(names) <= set(self.names)

    def is_due(self, lifetime: datetime.timedelta, now: datetime.datetime) -> bool:
        """Return whether two thirds of the certificate's lifetime have passed."""
        return self.expiry - now <= lifetime / 3

    def issuer_in(self, authorities: Iterable[x509.Certificate]) -> x509.Certificate | None:
        """Return the CA that signed the certificate, if it is one of these."""
        for authority in authorities:
            with contextlib.suppress(
                ValueError, TypeError, exceptions.InvalidSignature, exceptions.UnsupportedAlgorithm
            ):
                self.certificate.verify_directly_issued_by(authority)
                return authority
        return None

    def key_pem(self, password: bytes | None = None) -> bytes:
        encryption = serialization.BestAvailableEncryption(password) if password else serialization.NoEncryption()
        return self.key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, encryption)


@dataclasses.dataclass(frozen=True, slots=True)
class Chain:
    """Store the contents of the Secret."""

    ca: KeyPair
    """The newest CA, which signs all new serving certificates."""
    previous: tuple[x509.Certificate, ...]
    """The earlier CAs, which stay trusted while a replica may serve one of their certificates."""
    leaf: KeyPair

    @property
    def authorities(self) -> tuple[x509.Certificate, ...]:
        return (self.ca.certificate, *self.previous)

    @property
    def bundle(self) -> str:
        """Return all CAs, encoded as a `caBundle`."""
        return _encode(b"".join(one.public_bytes(_PEM) for one in self.authorities))

    def as_data(self) -> dict[str, str]:
        return {
            "ca.crt": self.bundle,
            "ca.key": _encode(self.ca.key_pem()),
            "tls.crt": _encode(self.leaf.certificate.public_bytes(_PEM)),
            "tls.key": _encode(self.leaf.key_pem()),
        }

    @classmethod
    def from_data(cls, data: Mapping[str, str]) -> Chain:
        """Parse the `data` of a Secret. Raises `ValueError`, whose message quotes no data."""
        ca, leaf = _load_pair(data, "ca"), _load_pair(data, "tls")
        chain = cls(ca, parse_bundle(data["ca.crt"])[1:], leaf)
        if leaf.issuer_in(chain.authorities) is None:
            raise ValueError("tls.crt is not signed by a CA in ca.crt")
        return chain


def _encode(pem: bytes) -> str:
    return base64.b64encode(pem).decode()


def parse_bundle(encoded: str | None) -> tuple[x509.Certificate, ...]:
    """Return the certificates in base64-encoded PEM, or none if it is invalid."""
    try:
        return tuple(x509.load_pem_x509_certificates(base64.b64decode(encoded or "")))
    except ValueError, x509.InvalidVersion:
        return ()


def _load_pair(data: Mapping[str, str], name: str) -> KeyPair:
    if not (certificates := parse_bundle(data.get(f"{name}.crt"))):
        raise ValueError(f"{name}.crt is missing or is not a PEM certificate")
    try:
        key = serialization.load_pem_private_key(base64.b64decode(data.get(f"{name}.key") or ""), None)
        if isinstance(key, ec.EllipticCurvePrivateKey) and key.public_key() == certificates[0].public_key():
            return KeyPair(certificates[0], key)
    except ValueError, TypeError, exceptions.UnsupportedAlgorithm:
        pass
    raise ValueError(f"{name}.key is missing or is not the EC key of {name}.crt")


def new_ca(now: datetime.datetime) -> KeyPair:
    key = ec.generate_private_key(ec.SECP256R1())
    # A unique name, because some clients try only the first CA with a matching name.
    name = _name(f"opkit webhook CA {secrets.token_hex(8)}")
    builder = _builder(name, name, key, now + CA_LIFETIME, is_ca=True)
    return KeyPair(builder.sign(key, hashes.SHA256()), key)


def new_leaf(ca: KeyPair, names: Sequence[str], now: datetime.datetime) -> KeyPair:
    """Generate a serving certificate for DNS names and IP addresses."""
    key = ec.generate_private_key(ec.SECP256R1())
    builder = (
        _builder(ca.certificate.subject, _name("opkit webhook"), key, now + LEAF_LIFETIME, is_ca=False)
        .add_extension(x509.SubjectAlternativeName(map(_alternative_name, names)), critical=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(ca.key.public_key()), critical=False)
    )
    return KeyPair(builder.sign(ca.key, hashes.SHA256()), key)


def _builder(
    issuer: x509.Name, subject: x509.Name, key: ec.EllipticCurvePrivateKey, expiry: datetime.datetime, *, is_ca: bool
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_ca,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(min(_NOT_BEFORE, expiry))  # a machine can start with its clock in 1970
        .not_valid_after(expiry)
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=0 if is_ca else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)])


def _alternative_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def tls_context(leaf: KeyPair) -> ssl.SSLContext:
    """Return a TLS server context for a certificate. Raises `OSError`."""
    # `ssl` loads keys only from files. With a throwaway password, a file that is left behind is useless.
    context, password = server_context(), secrets.token_hex(32).encode()
    with _temporary_file(leaf.certificate.public_bytes(_PEM) + leaf.key_pem(password)) as path:
        context.load_cert_chain(path, password=password)
    return context


@contextlib.contextmanager
def _temporary_file(content: bytes) -> Iterator[str]:
    """Yield the path of a private file, in memory if possible, because a pod may have no writable directory."""
    make = getattr(os, "memfd_create", None)
    if make is not None and os.path.isdir("/proc/self/fd"):
        with open(make("opkit-certificate"), "wb", buffering=0) as file:
            file.write(content)
            yield f"/proc/self/fd/{file.fileno()}"
        return
    with tempfile.TemporaryDirectory(prefix="opkit-") as folder:
        with open(path := os.path.join(folder, "tls.pem"), "wb") as copy:
            copy.write(content)
        yield path
