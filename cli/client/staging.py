"""The mark of a staging table: which table it is a copy of, and whether its items are masked.

`copy --replace` and `copy --transform` leave it, and `switch` removes it. Only commands look at it, never the API.
It is the tag `TAG`, whose value has four words: `VERSION`, `masked` or `unmasked`, the source's id and the
table's own. A fifth is `Mark.masked_ms`, unless that is 0. Tags travel with copies and restores, so a mark with
another table's id counts for nothing.

All functions that take an endpoint raise `CommandFailed` or `Stopped`.
"""

import hashlib
from contextlib import suppress
from typing import Final, NamedTuple

from cli.base.failures import CommandFailed
from cli.client.definitions import Members
from cli.client.endpoints import Endpoint, Refused
from cli.client.tables import UNKNOWN_OPERATION, tag_list, tags_of

TAG: Final = "quorate:copy-of"
VERSION: Final = "1"
NOT_YET_MS: Final = 1 << 62
"""The `Mark.masked_ms` of a table whose unmasked items are still being replaced."""


class Mark(NamedTuple):
    """What a table remembers. It counts as masked once a function has filled it, whatever that function does.

    A masked copy may have had unmasked items before the time `masked_ms`.
    """

    source_id: str
    is_masked: bool
    masked_ms: int = 0


def id_of(table: Members) -> str:
    """Return a table's `TableId`. For an emulator that gives none, return a digest of its ARN and creation."""
    origin = f"{table.get('TableArn', table['TableName'])} {table.get('CreationDateTime')}"
    return str(table.get("TableId") or hashlib.sha256(origin.encode()).hexdigest()[:16])


def read_mark(endpoint: Endpoint, table: Members) -> Mark | None:
    """Return a described table's mark; None if it has none of its own. A caller who may not read it is refused."""
    try:
        words = tags_of(endpoint, table).get(TAG, "").split()
    except Refused as refusal:
        if refusal.code in UNKNOWN_OPERATION:
            return None
        raise CommandFailed(
            f"cannot tell whether {_place(endpoint, table)} is a masked copy: {refusal}"
        ) from None
    if id_of(table) not in words[3:]:
        return None
    if words[0] != VERSION:
        raise CommandFailed(
            f"the tag {TAG} of {_place(endpoint, table)} has version {words[0]}, and this Quorate reads"
            f" {VERSION}: use the release that wrote it"
        )
    masked_ms = words[4] if words[4:] else "0"
    return Mark(
        words[2], words[1] != "unmasked", int(masked_ms) if masked_ms.isdecimal() else NOT_YET_MS
    )


def write_mark(endpoint: Endpoint, table: Members, mark: Mark) -> bool:
    """Give a described table a mark. Returns False if the endpoint is an emulator without tags."""
    kind = "masked" if mark.is_masked else "unmasked"
    value = f"{VERSION} {kind} {mark.source_id} {id_of(table)} {mark.masked_ms or ''}"
    tags = tag_list({TAG: value.rstrip()})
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
    if mark is not None and mark.source_id == id_of(there):
        raise CommandFailed(
            f"{_place(source, table)} is a{' masked' * mark.is_masked} copy of {_place(target, there)}, and would"
            f" overwrite it: check --from and --to. If it is no longer a copy, remove its tag {TAG}"
        )


def _place(endpoint: Endpoint, table: Members) -> str:
    return f"{table['TableName']} at {endpoint.url}"
