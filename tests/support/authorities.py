"""Certificates as a company's own CA issues them: under intermediate CAs, with any key and any lifetime."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from cli.certificates.issuing import KeyPair
from runtime.process.tls.roles import role_name


def certify(
    issuer: KeyPair | None, name: str, *, role: str = "", key: Any = None, days: float = 365
) -> KeyPair:
    """A certificate for `role` and for 127.0.0.1, or a CA if there is no role. Without an issuer it is a root."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    since = datetime.now(UTC) - timedelta(minutes=1)
    builder = x509.CertificateBuilder(
        issuer.certificate.subject if issuer else subject,
        subject,
        key.public_key(),
        x509.random_serial_number(),
        since,
        since + timedelta(days),
    ).add_extension(x509.BasicConstraints(ca=not role, path_length=None), critical=True)
    if role:
        names = [x509.DNSName(role_name(role)), x509.IPAddress(ip_address("127.0.0.1"))]
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return KeyPair(builder.sign(issuer.key if issuer else key, hashes.SHA256()), key)


def write_folder(path: Path, chain: list[KeyPair], trusted: list[KeyPair]) -> Path:
    """Write `tls.crt`, `tls.key` and `ca.crt` for the holder of the chain's first certificate."""
    path.mkdir(exist_ok=True)
    (path / "tls.key").write_bytes(chain[0].key_pem())
    for name, pairs in (("tls.crt", chain), ("ca.crt", trusted)):
        (path / name).write_bytes(b"".join(each.certificate_pem() for each in pairs))
    return path
