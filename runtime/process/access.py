"""What the flags of a router or an admin say about access, and what the process shows of it."""

import argparse
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial

from prometheus_client import CollectorRegistry, Gauge

from catalog.access_rows import AuthMode
from runtime.access.auth_mode import AuthModeFollower
from runtime.access.keyring_watch import KeyringWatch
from runtime.access.secret_cipher import MasterKey, MasterKeys
from runtime.process.key_files import READ_ONLY
from runtime.process.master_key_source import master_keys_of
from runtime.settings.access import AUTH_STALE_MAX, MASTER_KEY
from runtime.settings.addresses import is_loopback, must_enforce, parse_listen
from runtime.settings.protections import check_links_tls, links_allow_enforcing

_MODE_METRIC = "quorate_auth_mode"


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessOptions:
    """The access settings that routers and admins share.

    Attributes:
        mode: `--auth`, if given.
        may_be_open: Whether the process listens on loopback only, or has `--insecure`.
        may_enforce: Whether its links have mutual TLS, or it has `--insecure`.
        master_keys: Returns the process's master keys.
        master_key_place: The file or variable that has them.
        stale_max_s: How long its copy of the catalog counts without word from the catalog.
    """

    mode: AuthMode | None = None
    may_be_open: bool = True
    may_enforce: bool = True
    master_keys: MasterKeys = tuple
    master_key_place: str = ""
    stale_max_s: float = AUTH_STALE_MAX.default


def master_key_of(line: str) -> MasterKey:
    """Return the key in a line of a master key file."""
    return MasterKey.from_text(
        line.removeprefix(READ_ONLY), is_read_only=line.startswith(READ_ONLY)
    )


def given_master_keys(flags: argparse.Namespace) -> MasterKeys:
    """Return the source of a process's master keys. Raises `BadKey`."""
    texts = master_keys_of(flags)
    return lambda: [master_key_of(text) for text in texts()]


def access_of(flags: argparse.Namespace, listens: Iterable[str]) -> AccessOptions:
    """Return the options of a process that callers reach at `listens`. Raises `BadKey`."""
    return AccessOptions(
        mode=flags.auth and AuthMode(flags.auth),
        may_be_open=flags.insecure or all(is_loopback(parse_listen(at)[0]) for at in listens),
        may_enforce=links_allow_enforcing(flags),
        master_keys=given_master_keys(flags),
        master_key_place=str(flags.master_key_file or MASTER_KEY.variable),
        stale_max_s=flags.auth_stale_max,
    )


def check_access(flags: argparse.Namespace, listens: Iterable[str]) -> bool:
    """Return whether a process that callers reach at `listens` enforces, whatever mode is stored.

    Raises:
        SystemExit: It would be open to strangers without `--insecure`, or it needs a master key or mutual TLS.
    """
    enforces = must_enforce(listens, flags.auth, flags.insecure)
    has_master_key = flags.master_key is not None or flags.master_key_file is not None
    if (enforces or flags.auth == AuthMode.REPORT) and not has_master_key:
        why = (
            f"--auth {flags.auth}" if flags.auth else "listening beyond loopback without --insecure"
        )
        raise SystemExit(
            f"quorate: {why} needs a master key: run `quorate auth new-master-key FILE` once, "
            "and give all processes --master-key-file FILE"
        )
    if enforces:
        check_links_tls(flags)
    return enforces


def has_needed_key(auth_mode: AuthModeFollower, watch: KeyringWatch) -> bool:
    """Whether a process has the cluster's master key, or can do without one. Otherwise it does not act."""
    needs_key = watch.are_disks_encrypted or auth_mode.mode is AuthMode.ENFORCE
    return not (watch.is_shut_out and (needs_key or watch.has_other_key))


def may_be_ready(auth_mode: AuthModeFollower, watch: KeyringWatch) -> bool:
    """Whether a process's master key lets it say that it is ready.

    A plain cluster that has lost its key must come up with `--auth open`, so that the key can be replaced.
    """
    is_opened = auth_mode.flag is AuthMode.OPEN and not watch.are_disks_encrypted
    return is_opened or has_needed_key(auth_mode, watch)


def add_access_metrics(
    registry: CollectorRegistry, auth_mode: AuthModeFollower, watch: KeyringWatch
) -> None:
    """Show a process's mode, and whether it has the master key."""
    modes = Gauge(
        _MODE_METRIC,
        "1 for the mode that holds in this process.",
        ["mode"],
        registry=registry,
    )

    def holds(mode: AuthMode) -> bool:
        return auth_mode.mode is mode

    for mode in AuthMode:
        modes.labels(mode.value).set_function(partial(holds, mode))
    missing = Gauge(
        "quorate_master_key_missing",
        "1 while this process lacks the cluster's master key.",
        registry=registry,
    )
    missing.set_function(lambda: watch.is_locked)


def shown_auth_mode(registry: CollectorRegistry) -> str:
    """Return the mode that `add_access_metrics` shows now; empty in a process without one."""
    families = registry.restricted_registry([_MODE_METRIC]).collect()
    return "".join(each.labels["mode"] for one in families for each in one.samples if each.value)
