"""Step 3: keeps a copy from before the upgrade from bringing back items whose deletion is forgotten. Pure.

Releases up to 0.17.6 forget a deletion after ten minutes, and have no horizon. Instead a restored region sweeps: it
looks up each of its items in the others, which refuse its writes until it takes a heartbeat again.
This release has no sweep, so it makes the replicas STALE before it takes the heartbeat.

No region has forgotten anything in that way since a router of this release has stored its heartbeat. So a copy that
has such a heartbeat needs no sweep.
"""

from collections.abc import Iterable
from typing import Final

from catalog.global_tables.members import Event, members_of
from catalog.global_tables.membership import replication_of, with_event
from catalog.global_tables.watching import WATCH, Settings, Watch, Watched, state_of
from catalog.migrations.departures import unmigrated_peers
from catalog.migrations.m1_members import adopted
from catalog.rows import SettingRow
from catalog.tables.table_descriptions import TableDescription

SWEEPING: Final = "sweeping"
SWEPT: Final = "receiving"
"""Values of `Watched.stage`. A router sets the first, and the admin the second."""
_OLDER_FIELD: Final = "horizon_us"


def is_upgraded(watched: SettingRow | None) -> bool:
    """Return whether a router of this release has taken the last heartbeat in a setting `watched/<region>`."""
    return watched is not None and _OLDER_FIELD not in watched.values


def predates_repairs(table: TableDescription) -> bool:
    """Return whether a table is a replica that has not begun to take part in repairs."""
    if table.replication is None:
        return False
    own = members_of(table.replication).get(table.replication.region)
    return own is None or not own.can_repair


def sweep_order(
    name: str, row: SettingRow | None, theirs: Watch, tables: Iterable[TableDescription]
) -> SettingRow | None:
    """Return what a setting `watched/<region>` is to be if a heartbeat must wait for the admin; else None."""
    if not theirs.has_lost_time or is_upgraded(row):
        return None
    own = state_of(row, Watched)
    if own.found_ms >= theirs.found_ms:
        return row if own.stage == SWEEPING else None
    if row is None and not any(map(predates_repairs, tables)):
        return None
    row = row or SettingRow(name, {_OLDER_FIELD: 0}, 0)
    values = {**row.values, "stage": SWEEPING, "found_ms": theirs.found_ms}
    return SettingRow(name, values, row.version + 1)


def made_stale(table: TableDescription) -> TableDescription:
    """Return a replica, in the same version, as one that serves and gives nothing."""
    return with_event(adopted(table), replication_of(table).region, Event.FOUND_STALE)


def after_recovery(table: TableDescription, settings: Settings, sent_us: int) -> TableDescription:
    """Return a table that `quorate recover` has set back to `sent_us` or later; STALE if that needs a sweep."""
    peers = [] if table.replication is None else unmigrated_peers(table.replication)
    horizons = (state_of(settings.get(WATCH + each), Watch).horizon_us for each in peers)
    return made_stale(table) if sent_us < max(horizons, default=0) else table
