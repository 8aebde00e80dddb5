"""Makes authorities and certificates: ECDSA on P-256, with the extensions that strict verifiers demand."""

import ipaddress
import re
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from runtime.process.tls.roles import ROLE_DOMAIN

AUTHORITY_DAYS: Final = 3650
BACKDATING: Final = timedelta(hours=1)
"""How far a new certificate is backdated, so that it is valid on machines whose clocks are behind."""
_HOST: Final = re.compile(r"(\*\.)?[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*")


class KeyPair(NamedTuple):
    """A certificate and its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    def certificate_pem(self) -> bytes:
        """The certificate in PEM."""
        return self.certificate.public_bytes(serialization.Encoding.PEM)

    def key_pem(self) -> bytes:
        """The key in PEM, not encrypted."""
        return self.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )


def host_name(host: str) -> x509.GeneralName:
    """The alternative name for a DNS name or an IP address.

    Raises:
        ValueError: It is neither, or it would prove a role.
    """
    try:
        return x509.IPAddress(ipaddress.ip_address(host.strip("[]")))
    except ValueError:
        name = host.lower()
    if not _HOST.fullmatch(name):
        raise ValueError(f"{host!r} is neither a host name nor an IP address")
    if name.endswith(f".{ROLE_DOMAIN}"):
        raise ValueError(f"{host!r}: names under {ROLE_DOMAIN} are reserved for roles")
    return x509.DNSName(name)


def new_authority(now: datetime) -> KeyPair:
    """A self-signed authority. Its name is unique, so verifiers tell two of them apart."""
    key = ec.generate_private_key(ec.SECP256R1())
    key_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key()).digest.hex()
    name = _subject(f"Quorate CA {now:%Y-%m-%d} {key_id[:8]}")
    builder = _builder(name, key, now, now + timedelta(AUTHORITY_DAYS), is_authority=True)
    return KeyPair(builder.issuer_name(name).sign(key, hashes.SHA256()), key)


def issue(
    authority: KeyPair,
    subject: str,
    names: Sequence[x509.GeneralName],
    now: datetime,
    days: int,
    *,
    is_client_too: bool = True,
) -> KeyPair:
    """A server's certificate with a new key. It ends after `days`, or with its authority if that is earlier."""
    key = ec.generate_private_key(ec.SECP256R1())
    ends = min(now + timedelta(days), authority.certificate.not_valid_after_utc)
    usages = [ExtendedKeyUsageOID.SERVER_AUTH]
    if is_client_too:
        usages.append(ExtendedKeyUsageOID.CLIENT_AUTH)
    issuer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key())
    builder = (
        _builder(_subject(subject), key, now, ends, is_authority=False)
        .issuer_name(authority.certificate.subject)
        .add_extension(issuer_id, critical=False)
        .add_extension(x509.SubjectAlternativeName(dict.fromkeys(names)), critical=False)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
    )
    return KeyPair(builder.sign(authority.key, hashes.SHA256()), key)


def _subject(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _builder(
    subject: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    now: datetime,
    ends: datetime,
    *,
    is_authority: bool,
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    constraints = x509.BasicConstraints(ca=is_authority, path_length=0 if is_authority else None)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - BACKDATING)
        .not_valid_after(ends)
        .add_extension(constraints, critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
