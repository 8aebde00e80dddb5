"""What a region remembers of a replica that has ended, so that no late or restored region makes it again. Pure.

The setting `ended/<global id>` has the members as they last were, and the region answers with them.
"""

from collections.abc import Container, Mapping
from typing import Final

import msgspec

from catalog.global_tables.members import Member
from catalog.rows import SettingRow

ENDED: Final = "ended/"
RECORDS_MAX: Final = 1_000
"""Maximum records in a region. A region that still lists a forgotten replica would have it made again."""


def ended_record(
    global_id: str, region: str, members: Mapping[str, Member], now_ms: int, asked_ms: int = 0
) -> SettingRow:
    """Return the record of this region's replica.

    Other ended members are left out. A region whose operator has removed all others must not tell them that they
    have lost one another. `asked_ms` is when this region decided to end the replica; 0 if that is not known.
    """
    kept = {name: each for name, each in members.items() if name == region or not each.has_ended}
    text = msgspec.json.encode(kept).decode()
    asked = {"asked_ms": asked_ms} if asked_ms else {}
    return SettingRow(ENDED + global_id, {"members": text, "ended_ms": now_ms, **asked})


def recorded_members(record: SettingRow) -> dict[str, Member]:
    """Return the members in a record, by region."""
    return msgspec.json.decode(str(record.values["members"]), type=dict[str, Member])


def last_peers(
    settings: Mapping[str, SettingRow], table_uuids: Container[str], global_id: str
) -> set[str]:
    """Return the regions that kept a table's items when its replica here ended.

    That replica was of the global table with this id, or of one that it founded under one of these TableIds.
    """
    ids = (name.removeprefix(ENDED) for name in settings if name.startswith(ENDED))
    own = (each for each in ids if each == global_id or each.partition(".")[0] in table_uuids)
    members = (recorded_members(settings[ENDED + each]) for each in own)
    return {region for each in members for region in each if not each[region].has_ended}


def ends_later_replica(record: SettingRow, later: Member) -> bool:
    """Return whether a record also ends a later replica of this region.

    It does if this region made that replica, was restored to a copy with the earlier one, and then ended that.
    Whoever deletes a table means the one that the region has, and does not expect another in its place.
    """
    return bool(later.incarnation) and int(record.values.get("asked_ms", 0)) > later.replica_id


def surplus_records(settings: Mapping[str, SettingRow]) -> list[SettingRow]:
    """Return the oldest records, which must go to make room for one more."""
    records = [row for name, row in settings.items() if name.startswith(ENDED)]
    records.sort(key=lambda row: (row.values["ended_ms"], row.name), reverse=True)
    return records[RECORDS_MAX - 1 :]
