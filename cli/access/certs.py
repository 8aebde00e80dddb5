"""`quorate certs`: makes, renews and shows certificates. It works on files and asks no process."""

import argparse
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from catalog.regions import is_region_name
from runtime.process.tls.roles import (
    AUTHORITIES_FILE,
    CERTIFICATE_FILE,
    ENDPOINT,
    ROLES,
    WARNING_DAYS,
)
from runtime.settings.flags import typed_only, whole_number, with_units

if TYPE_CHECKING:
    from cli.certificates.directory import CertificateDirectory

DAYS: Final = 365
_Step = Callable[["CertificateDirectory", argparse.Namespace], int]


def add_certs(commands: Any) -> None:
    """Add `quorate certs` to the subcommands."""
    certs = commands.add_parser(
        "certs",
        help="make, renew and show TLS certificates",
        description="Keep a certificate authority (CA) and its certificates in a directory. Processes read changed "
        "files without a restart. To replace the CA: add-ca, renew, drop-ca.",
    )
    steps = certs.add_subparsers(title="commands", metavar="COMMAND", required=True)

    def add(name: str, step: _Step, summary: str) -> Any:
        parser = steps.add_parser(name, help=summary, description=summary)
        parser.set_defaults(run=partial(_run, step))
        parser.add_argument(
            "directory",
            type=Path,
            metavar="DIR",
            help="the directory of the CA and its certificates",
        )
        return parser

    create = add("create", _create, "make a CA and a cluster's certificates; keeps what exists")
    create.add_argument(
        "--host",
        action="extend",
        type=lambda text: text.split(","),
        default=[],
        metavar="NAME,...",
        help="names and addresses under which routers are reached; may be repeated",
    )
    create.add_argument(
        "--region", type=_region, metavar="NAME", help="make a folder for --region-tls instead"
    )
    renew = add("renew", _renew, "issue all certificates again, with new keys")
    for parser in (create, renew):
        parser.add_argument(
            "--days",
            type=with_units("days", whole_number(1, 3650)),
            default=DAYS,
            metavar="N",
            help=f"how long the certificates are valid (default: {DAYS})",
        )
        # QUORATE_HOST and QUORATE_REGION are meant for processes.
        for action in parser._actions:
            typed_only(action)
    add("add-ca", _add_authority, "trust a new CA beside the present one")
    add("drop-ca", _drop_authority, "stop trusting the old CA")
    add("show", _show, f"list certificates; exit code 1 if one ends within {WARNING_DAYS} days")


def _region(text: str) -> str:
    if not is_region_name(text) or text in (*ROLES, ENDPOINT, "authority"):
        raise argparse.ArgumentTypeError(f"{text!r} is no name of a region")
    return text


def _run(step: _Step, flags: argparse.Namespace) -> int:
    from cli.certificates.directory import CertificateDirectory  # loads `cryptography`

    flags.now = datetime.now(UTC)  # noqa: TID251 - the root of this command
    try:
        return step(CertificateDirectory(flags.directory, flags.now), flags)
    except (OSError, ValueError) as error:
        print(f"quorate: {error}", file=sys.stderr)
        return 1


def _create(directory: "CertificateDirectory", flags: argparse.Namespace) -> int:
    path = flags.directory
    if flags.region:
        written = directory.create_region(flags.region, flags.host, flags.days)
        usage = f"--region-tls {path / flags.region}"
    else:
        written = directory.create_cluster(flags.host, flags.days)
        usage = f"--tls {path} --cluster-tls {path}; clients trust {path / AUTHORITIES_FILE}"
    print(f"quorate: issued {', '.join(written) or 'nothing new'}\nquorate: use {usage}")
    return 0


def _renew(directory: "CertificateDirectory", flags: argparse.Namespace) -> int:
    print(f"quorate: renewed {', '.join(directory.renew(flags.days))}")
    return 0


def _add_authority(directory: "CertificateDirectory", flags: argparse.Namespace) -> int:
    directory.add_authority()
    print(
        f"quorate: {AUTHORITIES_FILE} has two CAs. When all processes and clients have it, "
        f"run `quorate certs renew {flags.directory}`"
    )
    return 0


def _drop_authority(directory: "CertificateDirectory", _flags: argparse.Namespace) -> int:
    directory.drop_authority()
    print(f"quorate: {AUTHORITIES_FILE} has only the newest CA")
    return 0


def _show(directory: "CertificateDirectory", flags: argparse.Namespace) -> int:
    from cli.certificates.directory import alternative_names, read_certificates

    found = [
        (name, certificate)
        for name in (AUTHORITIES_FILE, CERTIFICATE_FILE)
        if (flags.directory / name).exists()
        for certificate in read_certificates(flags.directory / name)
    ]
    found += directory.certificates().items()
    if not found:
        raise ValueError(f"{flags.directory} holds no certificates")
    print(f"{'CERTIFICATE':<15} {'EXPIRES':<10} {'DAYS':>5}  {'ISSUER':<33}  NAMES")
    for name, certificate in found:
        ends, issuer = certificate.not_valid_after_utc, certificate.issuer.rfc4514_string()
        names = ", ".join(str(each.value) for each in alternative_names(certificate))
        days = (ends - flags.now).days
        print(f"{name:<15} {ends:%Y-%m-%d} {days:>5}  {issuer:<33}  {names}".rstrip())
    first_end = min(certificate.not_valid_after_utc for _, certificate in found)
    return int(first_end - flags.now < timedelta(WARNING_DAYS))
