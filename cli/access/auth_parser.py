"""The flags of `quorate auth`, and those of its commands that ask no admin."""

import argparse
import importlib
import secrets
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cli.base.consent import add_consent
from cli.base.failures import CommandFailed
from cli.connecting.flags import (
    add_asked,
    add_credentials,
    add_data_dir,
    announce_as_admin,
    changes_cluster,
    inherit_flags,
    is_deployed,
)
from cli.up.cluster_file import ClusterFileError, read_cluster_file
from runtime import durable
from runtime.process.key_files import (
    BadKey,
    add_read_only_keys,
    append_master_key,
    new_access_key,
    new_master_key,
    read_master_keys,
)
from runtime.process.privacy import keep_from_git
from runtime.settings.flags import FlagParser, seconds, typed_only, whole_seconds

TOKEN_LIFE_S_MAX = 3600
"""`bearer_tokens.LIFE_S_MAX`, whose import would slow down the start of every command."""


def add_auth(commands: Any) -> None:
    """Add `quorate auth` to the subcommands."""
    auth = commands.add_parser(
        "auth",
        help="show or change whether callers are checked; make, rotate and reset keys",
        description="Show whether the cluster checks its callers, and the ids of its root and master keys.",
    )
    _add_common(auth)
    auth.set_defaults(run=_ask, action="status")
    actions = auth.add_subparsers(title="commands", metavar="COMMAND")

    def add(name: str, summary: str, run: Callable[[argparse.Namespace], int] = _ask) -> FlagParser:
        text = f"{summary[0].upper()}{summary[1:]}."
        parser: FlagParser = actions.add_parser(name, help=summary, description=text)
        parser.set_defaults(run=run, action=name)
        if run is _ask:
            _add_common(parser)
            inherit_flags(parser)
        return parser

    add("status", "show the mode and the ids of the keys")
    mode = add("mode", "set the mode of all processes that have no --auth, without a restart")
    changes_cluster(mode)
    mode.add_argument(
        "mode", choices=("open", "report", "enforce"), help="the mode to store in the cluster"
    )
    _add_token(add("token", "print a bearer token, with which a gRPC client signs in", _token))
    master = add("new-master-key", "generate a master key", _new_master_key)
    master.add_argument(
        "file",
        metavar="FILE",
        type=Path,
        nargs="?",
        help="append the key to this file, instead of printing it",
    )
    other = add(
        "add-master-key", "add another cluster's master keys, to read its backups", _add_master_key
    )
    typed_only(
        other.add_argument(
            "--read-only",
            action="store_true",
            required=True,
            help="never encrypt under them; this is required",
        )
    )
    other.add_argument("file", metavar="FILE", type=Path, help="this cluster's file of master keys")
    other.add_argument("source", metavar="OTHER_FILE", type=Path, help="the other cluster's")
    rotate = add("rotate-master-key", "change to the last key of the admin's master key file")
    changes_cluster(rotate)
    add_consent(
        rotate,
        "--to-key",
        "the id of that key: change to it even if another cluster uses it",
        metavar="ID",
        default="",
    )
    rotate.add_argument(
        "--end-sessions",
        action="store_true",
        help="also end all STS sessions, because the old key may have leaked",
    )
    rotate.add_argument(
        "--timeout",
        type=seconds,
        default=600.0,
        metavar="SECONDS",
        help="give up after this long, with exit code 1 (default: 600)",
    )
    remove = add(
        "remove-master-key",
        "move a key to FILE.retired, if the cluster proves that nothing needs it",
        _remove_master_key,
    )
    add_asked(remove)
    inherit_flags(remove)
    remove.add_argument(
        "--timeout",
        type=seconds,
        default=20.0,
        metavar="SECONDS",
        help="how long the admin may read the backup store (default: 20)",
    )
    for flag in remove._actions:  # `auth` reads the variables of the inherited ones
        typed_only(flag)
    add_consent(
        remove,
        "--without-proof",
        "also remove a key that nothing is known to need, although there is no proof",
    )
    remove.add_argument("file", metavar="FILE", type=Path, help="a file of master keys")
    remove.add_argument(
        "key_id", metavar="ID", help="the key's id, as `quorate encryption` prints it"
    )
    root = add("new-root-key", "generate a --root-key-file for a new cluster", _new_root_key)
    root.add_argument(
        "file", metavar="FILE", type=Path, help="the file to write, which must not exist yet"
    )
    reset = add("reset-root-key", "replace all root keys; run it where an admin runs", _reset)
    add_data_dir(reset)
    inherit_flags(reset)
    add_consent(
        reset,
        "--master-key-lost",
        "also delete ALL access keys, and go on with the master key that the admin has now",
    )
    reset.add_argument(
        "admin_flags",
        metavar="-- FLAG",
        nargs="*",
        help="the flags of the admin process, unless they are set as variables",
    )


def _add_token(token: FlagParser) -> None:
    add_data_dir(token)
    add_credentials(token)
    inherit_flags(token)
    where = token.add_mutually_exclusive_group()
    where.add_argument(
        "--router",
        metavar="HOST:PORT",
        help="gRPC address of a router that is asked for its cluster's id (default: that of --data-dir)",
    )
    where.add_argument(
        "--cluster-id", metavar="ID", help="the cluster's id, so that nobody is asked"
    )
    token.add_argument("--plaintext", action="store_true", help="ask the router without TLS")
    token.add_argument(
        "--expires-in",
        type=whole_seconds(1, TOKEN_LIFE_S_MAX),
        default=900,
        metavar="SECONDS",
        help="the token's life, up to an hour (default: 900)",
    )
    for flag in token._actions:  # `auth` reads the variables of the inherited ones
        typed_only(flag)


def _token(flags: argparse.Namespace) -> int:
    from cli.access.tokens import print_token  # imports gRPC, which is slow

    return print_token(flags)


def add_encryption(commands: Any) -> None:
    """Add `quorate encryption` to the subcommands."""
    parser = commands.add_parser(
        "encryption",
        help="show whether disks and backups are encrypted; switch that on; rotate its keys",
        description="Show whether disks and backups are encrypted, what needs each key, and which keys can "
        "be removed. `on` encrypts a running cluster, for good. "
        "`rotate` gives every disk and every table a new key. Both rewrite all data, and wait for that. "
        "`allow-scans` lets tables that 1.0.0rc2 has converted serve parallel Scans and any start key again.",
    )
    parser.set_defaults(run=_ask_encryption)
    changes_cluster(parser, lambda flags: flags.action != "status")
    parser.add_argument(
        "action",
        nargs="?",
        type=_encryption_action,
        choices=("status", "on", "rotate", "allow-scans"),
        help="what to do (default: status)",
        default="status",
    )
    parser.add_argument("tables", nargs="*", metavar="TABLE", help="the tables for `allow-scans`")
    add_consent(
        parser, "--yes", "let `allow-scans` give wrong pages to reads from before the conversion"
    )
    parser.add_argument(
        "--timeout",
        type=seconds,
        metavar="SECONDS",
        help="how long `on` and `rotate` (3600) wait, before exit code 1, "
        "and how long the backup store is read for the list of keys (20)",
    )
    _add_common(parser)


def _encryption_action(text: str) -> str:
    if text == "convert-keys":
        raise argparse.ArgumentTypeError(
            "convert-keys is gone, since storage nodes now hide the keys of all tables by themselves. Remove the "
            "call. For its --allow-scans, run `quorate encryption allow-scans TABLE`"
        )
    return text


def _ask_encryption(flags: argparse.Namespace) -> int:
    from cli.access.encryption import run_encryption  # imports gRPC, which is slow

    if flags.action != "allow-scans" and (flags.tables or flags.yes):
        raise CommandFailed("tables and --yes go only with `allow-scans`")
    if flags.action == "allow-scans" and not flags.tables:
        raise CommandFailed("name the tables for `allow-scans`")
    return run_encryption(flags, sys.stdout, sys.stderr)


def _add_common(parser: argparse.ArgumentParser) -> None:
    add_asked(parser)
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")


def _ask(flags: argparse.Namespace) -> int:
    from cli.access.auth import run_auth  # imports gRPC, which is slow

    return run_auth(flags, sys.stdout, sys.stderr)


def _new_master_key(flags: argparse.Namespace) -> int:
    key = new_master_key(secrets.token_bytes)
    if flags.file is None:
        print(key)
    else:
        append_master_key(flags.file, key)
        print(f"quorate: added a master key to {flags.file}")
    return 0


def _add_master_key(flags: argparse.Namespace) -> int:
    from runtime.process.access import master_key_of  # imports gRPC, which is slow

    keys = read_master_keys(flags.source)
    add_read_only_keys(flags.file, keys)
    for key_id in dict.fromkeys(master_key_of(key).key_id for key in keys):
        print(f"quorate: {flags.file} has the read-only master key {key_id}")
    return 0


def _remove_master_key(flags: argparse.Namespace) -> int:
    from cli.access.retiring import remove_master_key  # imports gRPC, which is slow

    return remove_master_key(flags, sys.stdout, sys.stderr)


def _new_root_key(flags: argparse.Namespace) -> int:
    key = new_access_key(secrets.token_bytes)
    try:
        if not durable.write_file(flags.file, key.as_file(), replace=False):
            raise BadKey(f"{flags.file} exists already")
        keep_from_git(flags.file)
    except OSError as error:
        raise BadKey(f"{flags.file}: {error.strerror}") from None
    print(f"quorate: wrote the key {key.key_id} to {flags.file}")
    return 0


def _reset(flags: argparse.Namespace) -> int:
    arguments = flags.admin_flags
    if not arguments and not is_deployed(flags):
        admin = read_cluster_file(flags.data_dir).first("admin")
        if admin is None:
            raise ClusterFileError("the cluster has no admin process")
        arguments = admin.flags()
    announce_as_admin(flags)
    # Like `quorate admin`, this runs as a process of the cluster.
    return int(
        importlib.import_module("admin.main").reset_root_key(arguments, flags.master_key_lost)
    )
