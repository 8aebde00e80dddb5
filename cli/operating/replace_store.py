"""`quorate replace-store`: lets a cluster go on with another backup store than the one that it knows."""

import argparse
import sys
from typing import TYPE_CHECKING, Any, Final, TextIO

from cli.base.consent import add_consent, demand_consent
from cli.connecting.flags import add_asked, changes_cluster, find_admin
from datamodel.wording import some

if TYPE_CHECKING:
    from cli.connecting.connection import AdminTarget

GIVE_UP: Final = "--give-up-backups"
TIMEOUT_S: Final = 600.0
"""Timeout of one call, which looks for every backup in the store."""


def add_replace_store(commands: Any) -> None:
    """Add `quorate replace-store` to the subcommands."""
    parser = commands.add_parser(
        "replace-store",
        help="go on with another backup store",
        description="Make the admin's --backup-store the cluster's store, although it lacks the marker of the one "
        "that the cluster knows. The former store is left as it is.",
    )
    parser.set_defaults(run=_run)
    add_asked(parser)
    changes_cluster(parser)
    add_consent(
        parser, GIVE_UP, "forget the backups and restorable times that the new store does not have"
    )


def _run(flags: argparse.Namespace) -> int:
    admin, _ = find_admin(flags)
    return replace_store(admin, flags, sys.stdout, sys.stderr)


def replace_store(admin: "AdminTarget", flags: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Replace the store, and return the exit code. Raises `CommandFailed`."""
    from cli.operating.partitions import ask_admin  # imports gRPC, which is slow
    from proto import admin_pb2

    def ask(*, gives_up: bool) -> Any:
        request = admin_pb2.ReplaceBackupStoreRequest(gives_up_backups=gives_up)
        return ask_admin(admin, lambda stub: stub.ReplaceBackupStore(request, timeout=TIMEOUT_S))

    answer = ask(gives_up=False)
    if not answer.is_replaced:
        loss = f"{answer.place} lacks {some(answer.lacking)}, which the cluster would forget"
        demand_consent(loss, GIVE_UP, err, is_given=flags.give_up_backups)
        answer = ask(gives_up=True)
    for name in answer.lacking:
        print(f"given up: {name}", file=out)
    if more := answer.lacking_count - len(answer.lacking):
        print(f"given up: {more} more", file=out)
    advice = "; make a new backup now with `quorate backup`" if answer.lacking else ""
    print(f"{answer.place} is the cluster's backup store{advice}", file=out)
    return 0
