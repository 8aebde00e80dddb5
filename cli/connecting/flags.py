"""The flags that select which admin process a command calls, and their precedence."""

import argparse
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from cli.base.messages import announce
from cli.connecting.admin_list import AdminList
from cli.connecting.connection import AdminTarget, current_key, find_key, flag_value, key_variables
from cli.up.cluster_file import ClusterFile, ClusterFileError, NoCluster, read_cluster_file
from runtime.settings.flags import listen_address, typed_only
from runtime.settings.tls import CLUSTER_TLS, folder

DATA_DIR: Final = ".quorate"
_DEPLOYED: Final = ("QUORATE_CATALOG", "QUORATE_INITIAL_CLUSTER", "QUORATE_LINK_LISTEN")
"""Variables that mark a process deployed on its own, as in a container, where there is no `quorate up`."""


class _Typed(argparse.Action):
    """An argparse action that records that the flag was typed, so that it overrides a variable."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: str | Sequence[Any] | None,
        option_string: str | None = None,
    ) -> None:
        setattr(namespace, self.dest, values)
        setattr(namespace, f"typed_{self.dest}", True)


def _admin_addresses(text: str) -> str:
    """Check the value of `--admin`. In a list, a mistyped address would pass for a dead admin."""
    listed = list(dict.fromkeys(text.replace(",", " ").split()))
    if text.strip() and not listed:
        raise argparse.ArgumentTypeError("expected HOST:PORT,...")
    return ",".join(map(listen_address, listed) if len(listed) > 1 else listed)


def add_data_dir(parser: argparse.ArgumentParser) -> None:
    """Add `--data-dir` to a command for a local cluster."""
    parser.add_argument(
        "--data-dir",
        action=_Typed,
        type=Path,
        default=Path(DATA_DIR),
        metavar="DIR",
        help=f"where the cluster keeps everything (default: {DATA_DIR})",
    )


def add_credentials(parser: argparse.ArgumentParser) -> argparse.Action:
    """Add and return `--credentials`. Also add `--profile`, unless the command has that for its endpoint."""
    if "--profile" not in parser._option_string_actions:
        text = "the profile in ~/.aws that signs, which may name a role"
        typed_only(parser.add_argument("--profile", metavar="NAME", help=text))
    return parser.add_argument(
        "--credentials",
        type=Path,
        metavar="FILE",
        help="AWS credentials file to sign with (default: AWS's variables, then the cluster's root key)",
    )


def add_asked(parser: argparse.ArgumentParser) -> None:
    """Add `--data-dir`, `--admin` and the key and certificate flags to a command that calls an admin process."""
    _add_place(parser)
    add_credentials(parser)
    _add_certificate(parser)


def add_cluster(parser: argparse.ArgumentParser) -> None:
    """Add the same without the key's flags, to a command that asks an admin only for the endpoint."""
    _add_place(parser)
    _add_certificate(parser)


def _add_place(parser: argparse.ArgumentParser) -> None:
    add_data_dir(parser)
    parser.add_argument(
        "--admin",
        action=_Typed,
        type=_admin_addresses,
        metavar="HOST:PORT,...",
        help="gRPC addresses of one cluster's admins, instead of --data-dir (default: QUORATE_ADMIN)",
    )


def _add_certificate(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        CLUSTER_TLS.flag,
        type=folder,
        metavar="DIR",
        help="an operator's certificate, if the cluster uses mutual TLS (default: that of --data-dir)",
    )


def inherit_flags(subcommand: argparse.ArgumentParser) -> None:
    """Let the flags that a subcommand has so far count also when they stand before its name."""
    for action in subcommand._actions:
        action.default = argparse.SUPPRESS


def changes_cluster(
    parser: argparse.ArgumentParser, when: Callable[[argparse.Namespace], object] = lambda _: True
) -> None:
    """Mark a command that changes a cluster, always or with some flags. `find_admin` then announces that."""
    parser.set_defaults(changes_cluster=when)


def announce_as_admin(flags: argparse.Namespace) -> None:
    """Announce a command that calls no admin, but writes to storage nodes with an admin's settings."""
    place, variables = f"the cluster on {flags.data_dir}", []
    if flags.admin_flags or is_deployed(flags):
        parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
        parser.add_argument("--catalog", nargs="?")
        catalog = parser.parse_known_args(flags.admin_flags)[0].catalog
        if not catalog:
            catalog, variables = os.environ.get("QUORATE_CATALOG"), ["QUORATE_CATALOG"]
        if not catalog:
            return  # the admin's own parser refuses that
        place = f"the storage nodes at {catalog}"
    announce(flags, place, "an admin process", variables, sys.stderr)


def is_deployed(flags: argparse.Namespace, environment: Mapping[str, str] = os.environ) -> bool:
    """Whether the command runs beside a process in a container, and names no local cluster."""
    return "typed_data_dir" not in flags and any(name in environment for name in _DEPLOYED)


def find_admin(
    flags: argparse.Namespace, environment: Mapping[str, str] = os.environ
) -> tuple[AdminTarget, ClusterFile | None]:
    """Return the admin process to call, and its local cluster if it was found through one.

    The order of precedence is `--admin`, `--data-dir`, the variable QUORATE_ADMIN, and the default data directory.

    Raises:
        ClusterFileError: No admin process was found.
        BadKey: `--credentials` or `--profile` cannot be used.
    """
    address, cluster = _find_address(flags, environment)
    process = None if cluster is None else cluster.first("admin")
    certificates = flags.cluster_tls or folder(flag_value(process, CLUSTER_TLS.flag) or "")
    admin = AdminTarget(address, *find_key(flags, environment, process), certificates)
    if "changes_cluster" in flags and flags.changes_cluster(flags):
        _announce(flags, admin, cluster is not None, environment)
    return admin, cluster


def _announce(
    flags: argparse.Namespace, admin: AdminTarget, is_local: bool, environment: Mapping[str, str]
) -> None:
    place = f"the admin at {admin}" + f" ({flags.data_dir})" * is_local
    signer = "a caller without a key"
    if admin.credentials is not None:
        signer = f"...{current_key(admin.credentials).key_id[-4:]} ({admin.key_source})"
    names = {*vars(flags).get("variables", ()), *key_variables(flags, admin, environment)}
    names.discard("QUORATE_ADMIN" if is_local else "QUORATE_DATA_DIR")  # the other one has won
    announce(argparse.Namespace(), place, signer, names, sys.stderr)


def named_admin(flags: argparse.Namespace) -> AdminTarget | None:
    """Return the admin of `--admin` or its variable, without a key; None if `--data-dir` counts instead."""
    typed = vars(flags)
    if not flags.admin or ("typed_data_dir" in typed and "typed_admin" not in typed):
        return None
    address = flags.admin
    if "," in address:
        # One list for the whole command, so that all its calls go to one cluster.
        address = typed.setdefault("admin_list", AdminList(address.split(",")))
    return AdminTarget(address, certificates=flags.cluster_tls)


def _find_address(
    flags: argparse.Namespace, environment: Mapping[str, str]
) -> tuple[str | AdminList, ClusterFile | None]:
    if (named := named_admin(flags)) is not None:
        return named.address, None
    try:
        cluster = read_cluster_file(flags.data_dir)
    except NoCluster as error:
        if not is_deployed(flags, environment):
            raise
        raise ClusterFileError(
            "no admin process is known here: name one with --admin HOST:PORT, or in the variable QUORATE_ADMIN"
        ) from error
    entry = cluster.first("admin")
    if entry is None:
        raise ClusterFileError("the cluster has no admin process")
    return entry.grpc, cluster
