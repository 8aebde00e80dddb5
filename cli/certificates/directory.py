"""The directory that `quorate certs` keeps.

    ca.crt               the trusted authorities, for clients
    authority/ca.pem     the signing key and its certificate, then the previous authority's during a rotation
    NAME/                ca.crt, tls.crt and tls.key of a role, of the endpoint, or of a region

A key and its certificate change in one step, and so does every other file. An interrupted step can be run again.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from cli.certificates.issuing import KeyPair, host_name, issue, new_authority
from runtime import durable, system
from runtime.process.privacy import private_folder
from runtime.process.tls.roles import (
    AUTHORITIES_FILE,
    CERTIFICATE_FILE,
    ENDPOINT,
    KEY_FILE,
    ROLES,
    role_name,
)

LOCAL_HOSTS: Final = ("localhost", "127.0.0.1", "::1")
_SECRET, _PUBLIC = 0o600, 0o644


class CertificateDirectory:
    """An authority and what it has issued. Methods raise `ValueError` with advice, or `OSError`."""

    def __init__(self, path: Path, now: datetime) -> None:
        self._path = path
        self._now = now
        self._authority_file = path / "authority" / "ca.pem"

    def certificates(self) -> dict[str, x509.Certificate]:
        """The issued certificates, by the names of their folders."""
        folders = set(system.list_matching(self._path, "[!.]*")) - {self._authority_file.parent}
        files = filter(system.exists, (each / CERTIFICATE_FILE for each in sorted(folders)))
        return {file.parent.name: read_certificates(file)[0] for file in files}

    def create_cluster(self, hosts: Sequence[str], days: int) -> list[str]:
        """Create a cluster's missing certificates; return the folders written.

        The endpoint's certificate is for loopback and `hosts`. It is issued again if it lacks one of them.
        """
        wanted: dict[str, list[x509.GeneralName]] = {
            role: [x509.DNSName(role_name(role))] for role in ROLES
        }
        wanted[ENDPOINT] = [host_name(host) for host in (*hosts, *LOCAL_HOSTS)]
        if self.certificates().keys() - wanted.keys():
            raise ValueError(f"{self._path} holds other certificates: a cluster needs its own CA")
        return self._create(wanted, days)

    def create_region(self, region: str, hosts: Sequence[str], days: int) -> list[str]:
        """Create the missing `--region-tls` certificates of a region that others reach under `hosts`."""
        if not hosts:
            raise ValueError("a region's certificate needs --host: where other regions reach it")
        if self.certificates().keys() & {*ROLES, ENDPOINT}:
            raise ValueError(f"{self._path} belongs to a cluster: regions need their own CA")
        return self._create({region: [host_name(host) for host in hosts]}, days)

    def renew(self, days: int) -> list[str]:
        """Issue all certificates again, with new keys, by the newest authority; returns their folders."""
        found = self.certificates()
        self._check_own(found)
        self._publish_authorities()
        for name, certificate in found.items():
            self._issue(name, alternative_names(certificate), days)
        return list(found)

    def add_authority(self) -> None:
        """Trust a new authority beside the present one, unless there are two. The new one signs from now on."""
        signer, trusted = self._authority()
        if len(trusted) == 1:
            self._store_authority(new_authority(self._now), signer.certificate_pem())
        self._publish_authorities()

    def drop_authority(self) -> None:
        """Trust only the newest authority. Refuses while a certificate of the previous one is left."""
        signer, _ = self._authority()
        subject = signer.certificate.subject
        left = [name for name, each in self.certificates().items() if each.issuer != subject]
        if left:
            raise ValueError(
                f"the old CA issued {', '.join(left)}: run `quorate certs renew` first"
            )
        self._store_authority(signer)
        self._publish_authorities()

    def _create(self, wanted: Mapping[str, list[x509.GeneralName]], days: int) -> list[str]:
        found = self.certificates()
        is_used = bool(found) or (self._path / AUTHORITIES_FILE).exists()
        if not is_used and not self._authority_file.exists():
            private_folder(self._path, ("authority", AUTHORITIES_FILE, *wanted))
            durable.make_folder(self._authority_file.parent, 0o700)
            self._store_authority(new_authority(self._now))
        written = []
        for name, names in wanted.items():
            present = alternative_names(found[name]) if name in found else []
            if not set(names) <= set(present):
                self._check_own({name: found[name]} if name in found else {})
                self._issue(name, [*present, *names], days)
                written.append(name)
        if self._authority_file.exists():
            self._publish_authorities()
        return written

    def _check_own(self, certificates: Mapping[str, x509.Certificate]) -> None:
        """Refuse to replace what another CA has issued, such as a public one. Its key may exist only here."""
        issuers = {each.subject for each in self._authority()[1]}
        for name, certificate in certificates.items():
            if certificate.issuer not in issuers:
                raise ValueError(
                    f"another CA has issued {self._path / name}, whose key would be overwritten: move that "
                    f"folder out of {self._path}"
                )

    def _authority(self) -> tuple[KeyPair, list[x509.Certificate]]:
        file = self._authority_file
        if not file.exists():
            raise ValueError(
                f"{file} is missing: `quorate certs create` makes it in a new directory"
            )
        trusted = read_certificates(file)
        try:
            key = serialization.load_pem_private_key(file.read_bytes(), None)
        except (TypeError, ValueError):
            key = None
        if not isinstance(key, ec.EllipticCurvePrivateKey) or (
            key.public_key() != trusted[0].public_key()
        ):
            raise ValueError(f"{file} lacks the key of its first certificate")
        return KeyPair(trusted[0], key), trusted

    def _store_authority(self, signer: KeyPair, previous: bytes = b"") -> None:
        _write(
            self._authority_file, signer.key_pem() + signer.certificate_pem() + previous, _SECRET
        )

    def _publish_authorities(self) -> None:
        _, trusted = self._authority()
        bundle = b"".join(each.public_bytes(serialization.Encoding.PEM) for each in trusted)
        for name in (".", *self.certificates()):
            file = self._path / name / AUTHORITIES_FILE
            if not file.exists() or file.read_bytes() != bundle:
                _write(file, bundle, _PUBLIC)

    def _issue(self, name: str, names: Sequence[x509.GeneralName], days: int) -> None:
        signer, _ = self._authority()
        if signer.certificate.not_valid_after_utc <= self._now:
            raise ValueError("the CA has expired: run `quorate certs add-ca` first")
        pair = issue(signer, name, names, self._now, days, is_client_too=name != ENDPOINT)
        durable.write_together(
            self._path / name,
            {
                KEY_FILE: (pair.key_pem(), _SECRET),
                CERTIFICATE_FILE: (pair.certificate_pem(), _PUBLIC),
            },
        )


def read_certificates(file: Path) -> list[x509.Certificate]:
    """The certificates of a PEM file. Raises `ValueError` if it has none."""
    try:
        return x509.load_pem_x509_certificates(file.read_bytes())
    except ValueError as error:
        raise ValueError(f"{file} holds no certificate in PEM format") from error


def alternative_names(certificate: x509.Certificate) -> list[x509.GeneralName]:
    """The hosts or roles that a certificate is for."""
    try:
        return list(
            certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        )
    except x509.ExtensionNotFound:
        return []


def _write(file: Path, data: bytes, mode: int) -> None:
    """Replace a file atomically. It keeps the owner and mode that an operator gave it."""
    durable.write_file(file, data, mode=mode, like=file.stat() if file.exists() else None)
