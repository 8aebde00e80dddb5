"""Reads and writes the mark of a staging table (`datamodel.copy_marks`), and refuses what it forbids.

`copy --replace` and `copy --transform` leave it, and `switch` removes it.

All functions that take an endpoint raise `CommandFailed` or `Stopped`.
"""

import hashlib
from contextlib import suppress

from cli.base.failures import CommandFailed
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint, Refused
from cli.client.tables import UNKNOWN_OPERATION, tag_list, tags_of
from datamodel.copy_marks import TAG, VERSION, Mark, NewerMark, mark_in, tag_value


def id_of(table: Members) -> str:
    """Return a table's `TableId`. For an emulator that gives none, return a digest of its ARN and creation."""
    origin = f"{table.get('TableArn', table['TableName'])} {table.get('CreationDateTime')}"
    return str(table.get("TableId") or hashlib.sha256(origin.encode()).hexdigest()[:16])


def _ids_of(table: Members) -> set[str]:
    """Return `id_of`, and the one that a conversion of the table's keys has replaced."""
    return {id_of(table), table.get("FormerTableId") or id_of(table)}


def read_mark(endpoint: Endpoint, table: Members) -> Mark | None:
    """Return a described table's mark; None if it has none of its own. A caller who may not read it is refused."""
    try:
        return mark_in(tags_of(endpoint, table).get(TAG, ""), _ids_of(table))
    except Refused as refusal:
        if refusal.code in UNKNOWN_OPERATION:
            return None
        raise CommandFailed(
            f"cannot tell whether {_place(endpoint, table)} is a masked copy: {refusal}"
        ) from None
    except NewerMark as version:
        raise CommandFailed(
            f"the tag {TAG} of {_place(endpoint, table)} has version {version}, and this Quorate reads"
            f" {VERSION}: use the release that wrote it"
        ) from None


def is_copy_of(mark: Mark | None, source: Members) -> bool:
    """Return whether a mark names a described table as its source."""
    return mark is not None and mark.source_id in _ids_of(source)


def write_mark(endpoint: Endpoint, table: Members, mark: Mark) -> bool:
    """Give a described table a mark. Returns False if the endpoint is an emulator without tags."""
    tags = tag_list({TAG: tag_value(mark, id_of(table))})
    try:
        # dynalite answers with a string.
        endpoint.call("TagResource", {"ResourceArn": table.get("TableArn"), "Tags": tags}, object)
    except Refused as refusal:
        if refusal.code in UNKNOWN_OPERATION:
            return False
        raise CommandFailed(
            f"{_place(endpoint, table)} gets no item without the tag {TAG}, which says that it is a copy: {refusal}"
        ) from None
    return True


def remove_mark(endpoint: Endpoint, table: Members) -> None:
    """Make a described table an ordinary one, which no copy replaces unless it is named by its id."""
    if read_mark(endpoint, table) is not None:
        endpoint.call("UntagResource", {"ResourceArn": table["TableArn"], "TagKeys": [TAG]}, object)


def is_masked(endpoint: Endpoint, table: Members) -> bool:
    """Return whether a described table is a masked copy."""
    mark = read_mark(endpoint, table)
    return mark is not None and mark.is_masked


def refuse_masked(endpoint: Endpoint, table: Members) -> None:
    """Refuse to put another table's items, as they are, into a masked copy."""
    if is_masked(endpoint, table):
        raise CommandFailed(
            f"{_place(endpoint, table)} is a masked copy, which takes items only from `quorate copy --transform`."
            f" If it may hold unmasked ones, remove its tag {TAG}"
        )


def refuse_unmasked_past(endpoint: Endpoint, table: Members, at_ms: int) -> None:
    """Refuse to put back what a masked copy had before it was masked."""
    mark = None
    with suppress(CommandFailed):  # whoever may read a table's past need not be shown its tags
        mark = read_mark(endpoint, table)
    if mark is not None and mark.is_masked and at_ms < mark.masked_ms:
        raise CommandFailed(
            f"{_place(endpoint, table)} is a masked copy, and was none at that time: name a later one."
            f" If it may hold unmasked items, remove its tag {TAG}"
        )


def refuse_original(source: Endpoint, table: Members, target: Endpoint, there: Members) -> None:
    """Refuse to write the items of a marked copy, `table`, into the table that it was made of."""
    mark = None
    with suppress(CommandFailed):  # a source need not show its tags
        mark = read_mark(source, table)
    if mark is not None and is_copy_of(mark, there):
        raise CommandFailed(
            f"{_place(source, table)} is a{' masked' * mark.is_masked} copy of {_place(target, there)}, and would"
            f" overwrite it: check --from and --to. If it is no longer a copy, remove its tag {TAG}"
        )


def how_to_overwrite(loss: str, there: Members) -> str:
    """Return the refusal of a loss in a described table, with the consent to it."""
    return (
        f"{loss}. Check --from and --to. If that is what you mean, give --overwrite {id_of(there)}"
    )


def _place(endpoint: Endpoint, table: Members) -> str:
    return f"{table['TableName']} at {endpoint.url}"
