"""The guard for tables that are being moved, or have been: what the replicators' rows say about writing to one."""

from typing import TextIO

from cli.base.consent import demand_consent
from cli.base.failures import CommandFailed
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint, Refused
from cli.client.replicator_state import Phase, Row, StateTable, identity_of


def row_of(endpoint: Endpoint, table: Members) -> Row | None:
    """Return a described table's row; None if there is none, or only one of an earlier table with this name."""
    row = StateTable(endpoint).read(table["TableName"])
    if row is None or (row.state.target and not row.state.target.is_same(identity_of("", table))):
        return None
    return row


def row_if_allowed(endpoint: Endpoint, table: Members) -> Row | None:
    """Return the table's row; None also for a caller whose policy allows only the table itself.

    A caller who may read the state table, but not this table's items, is refused if there is a row.
    """
    try:
        return row_of(endpoint, table)
    except Refused as refusal:
        is_denied = refusal.code == "AccessDeniedException"
        if is_denied and not _shows_row(endpoint, table["TableName"]):
            return None
        raise


def _shows_row(endpoint: Endpoint, name: str) -> bool:
    try:
        return StateTable(endpoint).has_row(name)
    except Refused as refusal:
        if refusal.code == "AccessDeniedException":
            return False
        raise


def confirm_write(endpoint: Endpoint, table: Members, err: TextIO, *, is_meant: bool) -> None:
    """Demand consent before a command writes to a table that a replicator fills, or is going to.

    `is_meant` is the flag of `add_write_to_follower`. A replicator may have been stopped for good, to leave a copy
    for tests.
    """
    row = row_if_allowed(endpoint, table)
    if row is not None and row.state.progress.phase is not Phase.ENDED:
        source = row.state.source
        demand_consent(
            f"{table['TableName']} is set up to follow {source.name} at {source.url}. What is written here may"
            " never reach that table, and may be overwritten",
            "--write-to-follower",
            err,
            is_given=is_meant,
        )


def refuse_written_side(endpoint: Endpoint, table: Members, source_arn: str) -> None:
    """Raise `CommandFailed` if a switch has moved the clients from the table with that ARN to this one."""
    row = row_if_allowed(endpoint, table)
    is_switched = row is not None and (row.is_end_asked or row.state.progress.phase is Phase.ENDED)
    if row is not None and is_switched and row.state.source.arn == source_arn:
        raise CommandFailed(
            f"a switch has made {table['TableName']} at {endpoint.url} the written side, so the copy would"
            " overwrite newer items. If it is no longer written, run `quorate copy --follow --forget` first"
        )
