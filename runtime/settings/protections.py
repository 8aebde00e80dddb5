"""Refuses settings under which a process would give less protection than was asked for.

Each check ends the process with the cause and the one step that helps. `quorate up` makes them up front.
"""

import argparse
from collections.abc import Iterable, Mapping
from difflib import SequenceMatcher
from typing import Final

from runtime.settings import access, audit, backups, listeners, stretch, tls, triggers
from runtime.settings.addresses import is_loopback, parse_listen
from runtime.settings.encryption import ENCRYPTION, ON
from runtime.settings.flags import ENVIRONMENT_PREFIX

_VARIABLES: Final = tuple(
    setting.variable
    for setting in (
        access.AUTH,
        access.MASTER_KEY,
        access.MASTER_KEY_FILE,
        audit.AUDIT,
        audit.AUDIT_ITEMS,
        backups.BACKUP_INTERVAL,
        backups.BACKUP_STORE,
        ENCRYPTION,
        listeners.VPC_ENDPOINTS,
        stretch.STRETCH_TLS,
        tls.CLUSTER_TLS,
        tls.TLS,
        triggers.FUNCTION_RUNNER,
    )
)
"""The variables that add a protection, so that a process would run without it if one were misspelt."""
PLAIN_LINKS: Final = (
    "refusing to enforce signatures while the storage nodes serve anybody who connects: run "
    f"`quorate certs create certs`, and give all processes {tls.CLUSTER_TLS.flag} certs. Until a running "
    "cluster has switched to it, start routers and admins with --auth enforce --insecure"
)


def check_spelling(environment: Mapping[str, str]) -> None:
    """Refuse a variable that is one slip of the finger from a protection's.

    Other unknown variables are accepted: commands have their own, and Kubernetes sets some.
    """
    for name in environment:
        if name.upper().startswith(ENVIRONMENT_PREFIX) and name not in _VARIABLES:
            for meant in _VARIABLES:
                if meant not in environment and _is_slip(name.upper(), meant):
                    raise SystemExit(
                        f"quorate: environment variable {name} is unknown: did you mean {meant}?"
                    )


def _is_slip(typed: str, meant: str) -> bool:
    """Whether two names differ at most in their separators, and in one character or the order of characters."""
    typed, meant = (each.replace("-", "").replace("_", "") for each in (typed, meant))
    blocks = SequenceMatcher(None, typed, meant).get_matching_blocks()
    is_near = max(len(typed), len(meant)) - sum(block.size for block in blocks) <= 1
    return is_near or sorted(typed) == sorted(meant)


def check_arguments(arguments: Iterable[str]) -> None:
    """Refuse a secret on the command line of a process, where every user of the machine can read it."""
    flags = {word.partition("=")[0] for word in arguments}
    for secret in (access.MASTER_KEY, access.ROOT_SECRET_ACCESS_KEY):
        if secret.flag in flags:
            raise SystemExit(
                f"quorate: every user of the machine could read {secret.flag}: set {secret.variable} instead"
            )


def check_clients_tls(flags: argparse.Namespace, listens: Iterable[str]) -> None:
    """Refuse to serve clients beyond loopback in plain text, in which items and new secret keys would travel."""
    exposed = [at for at in listens if not is_loopback(parse_listen(at)[0])]
    if exposed and not (flags.tls or flags.tls_proxy or flags.insecure):
        raise SystemExit(
            f"quorate: refusing to serve {exposed[0]} without TLS, because the network could read items and keys: "
            f"run `quorate certs create certs --host NAME`, and pass {tls.TLS.flag} certs. If a proxy in front "
            f"ends TLS, pass {tls.TLS_PROXY.flag}"
        )


def links_allow_enforcing(flags: argparse.Namespace) -> bool:
    """Return whether a process may enforce. The storage nodes at the ends of plain links serve anybody."""
    return flags.cluster_tls is not None or bool(flags.insecure)


def check_links_tls(flags: argparse.Namespace) -> None:
    """Refuse to enforce over plain links."""
    if not links_allow_enforcing(flags):
        raise SystemExit(f"quorate: {PLAIN_LINKS}")


def check_regions_tls(flags: argparse.Namespace) -> None:
    """Refuse to enforce in a router whose tables anybody can reach by the ways of other regions."""
    for way, is_used, certificates, flag in (
        ("--region-listen", flags.region_listen, flags.region_tls, "--region-tls"),
        ("the stretch cluster", flags.stretch_catalog, flags.stretch_tls, stretch.STRETCH_TLS.flag),
    ):
        if is_used and certificates is None and not flags.insecure:
            raise SystemExit(
                f"quorate: refusing to enforce signatures while {way} serves anybody who connects: give it "
                f"certificates with {flag} DIR. Until all regions have them, pass --auth enforce --insecure"
            )


def check_functions(flags: argparse.Namespace) -> None:
    """Refuse to enforce beside functions that run as the admin's user."""
    if flags.function_code == ON and flags.function_runner is None:
        raise SystemExit(f"quorate: {triggers.NEEDS_RUNNER}")
