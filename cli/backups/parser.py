"""The flags of `quorate backup`, `quorate restore` and `quorate backups`, and which of them go together."""

import argparse
import sys
from functools import partial
from typing import Any, Final

from cli.base.consent import add_consent, add_max_items
from cli.base.failures import CommandFailed
from cli.base.times import time_flag
from cli.connecting.flags import add_asked, changes_cluster, find_admin
from runtime.settings.flags import FlagParser, consenting, selecting, typed_only

_OF_ONE_TABLE: Final = ("to", "with_settings", "without_protection")
_OF_THE_WHOLE: Final = (
    "enable_triggers",
    "revive",
    "skip_existing",
    "without_identities",
    "without_keys",
)
_MEANT: Final = {"list": "backups", "verify": "backups verify", "delete": "backups --delete BACKUP"}
"""Names of a backup that are more likely a slip, and the command that was meant."""


def add_backups(commands: Any) -> None:
    """Add `quorate backup`, `restore` and `backups` to the subcommands."""
    _add_backup(commands)
    _add_restore(commands)
    _add_listing(commands)


def _add(commands: Any, name: str, summary: str, text: str) -> FlagParser:
    parser: FlagParser = commands.add_parser(name, help=summary, description=text)
    parser.set_defaults(run=partial(_run, parser), action=name)
    add_asked(parser)
    parser.add_argument("--json", action="store_true", help="print JSON, for programs")
    return parser


def _add_backup(commands: Any) -> None:
    parser = _add(
        commands,
        "backup",
        "back up the whole cluster",
        "Put all tables into the store as they are at one moment, with their settings, the identities, KMS keys, "
        "functions, triggers and DAX clusters. The cluster goes on serving. The exit code is 1 if something is "
        "left out.",
    )
    changes_cluster(parser)
    parser.add_argument(
        "backup_name",
        metavar="NAME",
        nargs="?",
        default="",
        help="the backup's name (default: one made from the time)",
    )
    _add_no_wait(parser)


def _add_restore(commands: Any) -> None:
    parser = _add(
        commands,
        "restore",
        "restore a cluster backup, a lost cluster, or one table",
        "Restore from the store into this cluster: a cluster backup (BACKUP), whatever the store has of another "
        "cluster (--from with --latest or --time), or one table (--table). No table is ever overwritten. The "
        "exit code is 1 if something does not come back, unless a flag asks for that.",
    )
    changes_cluster(parser, lambda flags: not flags.dry_run)
    parser.add_argument(
        "named", metavar="BACKUP", nargs="?", default="", help="the same as --backup"
    )
    backup = parser.add_argument(
        "--backup",
        default="",
        metavar="ID",
        help="name or id of a cluster backup; with --table also name, id or ARN of that table's backup",
    )
    selecting(backup)
    selecting(add_time(parser))
    parser.add_argument(
        "--latest", action="store_true", help="the latest time (the default with --table)"
    )
    selecting(_add_from(parser))
    selecting(
        parser.add_argument("--table", default="", metavar="NAME", help="restore only this table")
    )
    parser.add_argument("--to", default="", metavar="NAME", help="the new table's name")
    add_consent(
        parser,
        "--kms-key",
        "id, ARN or alias of the KMS key of every new table, or 'default' for none (default: its source's)",
        default="",
        metavar="KEY",
    )
    for flag, text in (
        (
            "--with-settings",
            "the table gets time to live, stream, auto scaling and Contributor Insights too",
        ),
        ("--without-ttl", "leave time to live off, so that items that have expired since stay"),
        ("--without-identities", "restore no users, groups, roles, policies or keys"),
        (
            "--enable-triggers",
            "mappings and streaming destinations that were enabled come back enabled, and call their targets",
        ),
        (
            "--skip-existing",
            "leave tables and other things that exist as they are, and restore the rest",
        ),
        ("--dry-run", "check everything and show the plan, but change nothing"),
    ):
        parser.add_argument(flag, action="store_true", help=text)
    for flag, text in (
        ("--accept-loss", "go on where something is damaged or missing, and list what is lost"),
        (
            "--revive",
            "also bring back the users, access keys, KMS keys and functions that may have been deleted on purpose",
        ),
        (
            "--without-keys",
            "restore no access keys or KMS keys, which need the old master key; tables get the AWS managed key",
        ),
        (
            "--without-protection",
            "the table gets no resource policy, tags, deletion protection or point-in-time recovery",
        ),
        ("--allow-plain", "restore what an encrypted cluster has stored into one that is plain"),
        (
            "--allow-open",
            "restore what an enforcing cluster has stored into one that lets anybody in",
        ),
    ):
        add_consent(parser, flag, text)
    _add_no_wait(parser)


def _add_listing(commands: Any) -> None:
    parser = _add(
        commands,
        "backups",
        "show what can be restored; verify or delete a backup",
        "Show to which times each table can be restored, the backups, and the restores.",
    )
    parser.add_argument(
        "verb",
        nargs="?",
        choices=("verify",),
        help="do all that a restore on an empty cluster would do, but make no table; exit code 1 if it "
        "would fail or lack something",
    )
    parser.add_argument(
        "target",
        metavar="BACKUP|TABLE",
        nargs="?",
        default="",
        help="what to verify (default: all backups, and all tables with recovery on)",
    )
    typed_only(
        parser.add_argument(
            "--latest", action="store_true", help="verify the newest cluster backup"
        )
    )
    _add_from(parser)
    parser.add_argument(
        "--verify", default="", metavar="BACKUP|TABLE", help="the same as `verify BACKUP|TABLE`"
    )
    add_time(parser)
    delete = parser.add_argument(
        "--delete",
        default="",
        metavar="BACKUP",
        help="delete a cluster backup with the backups of its tables, or a system backup that the store has lost",
    )
    consenting(selecting(delete))
    add_max_items(
        parser, "let --delete take the last backup of deleted tables with at most N items"
    )
    changes_cluster(parser, lambda flags: flags.delete)


def _add_from(parser: FlagParser) -> argparse.Action:
    return parser.add_argument(
        "--from",
        dest="cluster",
        default="",
        metavar="CLUSTER",
        help="id of another cluster in this store, or its first 6 characters; `quorate backups` lists them",
    )


def add_time(parser: FlagParser) -> argparse.Action:
    """Add `--time`, whose value is a `TypedTime` or None."""
    return parser.add_argument(
        "--time",
        type=time_flag,
        metavar="TIME",
        help="2026-12-24T18:00:00+01:00, Unix seconds, or '10m ago'",
    )


def _add_no_wait(parser: FlagParser) -> None:
    parser.add_argument(
        "--no-wait", action="store_true", help="return at once; `quorate backups` shows progress"
    )


def _restore_fault(flags: argparse.Namespace) -> str:
    chosen = [each for each in (flags.named, flags.backup, flags.time, flags.latest) if each]
    if len(chosen) > 1:
        return "give only one of BACKUP, --backup, --time and --latest"
    for name in _OF_THE_WHOLE if flags.table else _OF_ONE_TABLE:
        if getattr(flags, name):
            verb = "does not go with" if flags.table else "needs"
            return f"--{name.replace('_', '-')} {verb} --table"
    if flags.with_settings and flags.without_protection:
        return "give only one of --with-settings and --without-protection"
    if not (flags.table or flags.named or flags.backup or (flags.cluster and chosen)):
        return (
            "say what to restore: a BACKUP, --table NAME, or --from CLUSTER with --latest or --time"
        )
    return ""


def _listing_fault(flags: argparse.Namespace) -> str:
    if flags.verb and flags.verify:
        return "give only one of verify and --verify"
    if flags.latest and (not flags.verb or flags.target or flags.time):
        return "--latest needs verify, without a name or --time"
    if flags.delete and (flags.verb or flags.verify or flags.cluster):
        return (
            "--delete goes with neither --verify nor --from: a cluster deletes only its own backups"
        )
    return (
        "--time needs --verify TABLE, or verify TABLE"
        if flags.time and not (flags.verify or flags.target)
        else ""
    )


def _run(parser: FlagParser, flags: argparse.Namespace) -> int:
    from cli.backups.running import run  # imports gRPC, which is slow

    check = {"restore": _restore_fault, "backups": _listing_fault}.get(flags.action)
    if check is not None and (fault := check(flags)):
        parser.error(fault)
    admin, _ = find_admin(flags)
    if flags.action == "backup" and (meant := _MEANT.get(flags.backup_name)):
        raise CommandFailed(
            f"a backup cannot be named {flags.backup_name!r}. Did you mean `quorate {meant}`?"
        )
    return run(admin, flags, sys.stdout, sys.stderr)
