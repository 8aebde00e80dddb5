"""What each region's table has held at any time, by the log entries that were applied to it.

Unlike the product, this history forgets no deletion. A restore takes a table back exactly as far as its disks.
"""

import math
import re
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from catalog.regions import region_number
from catalog.rows import CATALOG_GROUP, table_key
from catalog.stored_rows import parse_row
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import ITEMS_PART, KEYSPACE_SIZE, index_of_key, part_of
from proto.wire.feed_messages import CAUSE_EXPIRY, CAUSE_REGION
from storagenode.replicas.replica import Replica
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.walks import TABLE
from tests.simulation.mixed.global_tables.installation import HOURS_S
from tests.simulation.parts import Part

ROW_KEY = table_key(TABLE)


class Held(NamedTuple):
    """A version of an item, or of its deletion, and since when a table has had it."""

    version: tuple[int, float]
    body: bytes | None
    since: float


NOTHING = Held((0, 0), None, 0.0)


@dataclass(eq=False, repr=False)
class Table:
    """The table of one region, until it is gone or the region is restored.

    Attributes:
        row: Its last row in the catalog.
        asked_at: When a client asked for it, at the earliest.
        made_at: When its row appeared.
        items: The successive states of each item, by the key without the table's number.
        memberships: Until when it was a replica, by the id of the global table.
        closed_at: When its deletion began.
        restored_at: When it came back from a copy of the disks; 0 if it never did.
        copied_at: When that copy was made.
        was_stale: Whether it has been found stale.
    """

    region: Any
    row: Any
    asked_at: float
    made_at: float
    items: dict[bytes, tuple[Held, ...]] = field(default_factory=dict)
    memberships: dict[str, float] = field(default_factory=dict)
    opened_at: float = math.inf
    closed_at: float = math.inf
    restored_at: float = 0.0
    copied_at: float = 0.0
    was_stale: bool = False

    def __repr__(self):
        return f"{self.region}/{self.row.table_id}"

    @property
    def global_id(self):
        """The id of its global table; empty for a regional table."""
        return self.row.replication.global_id if self.row.replication else ""

    @property
    def is_withheld(self):
        """Whether its row says that it is unfilled or stale."""
        return bool(self.row.replication and self.row.replication.awaits_copy)

    @property
    def serves(self):
        return not self.is_withheld and self.row.status in ("ACTIVE", "UPDATING")

    def held(self, key, at=math.inf):
        return next((it for it in reversed(self.items.get(key, ())) if it.since <= at), NOTHING)

    def bodies(self):
        """Return the items that it has now."""
        return {key: states[-1].body for key, states in self.items.items() if states[-1].body}

    def copy(self):
        return replace(self, items=dict(self.items), memberships=dict(self.memberships))


def name_of(key):
    """Return the sort key of an item, for reports."""
    return re.search(rb"[a-z0-9]+$", key)[0].decode()


class History(Part):
    """Follows all log entries, and judges those that change items.

    Attributes:
        tables: The present table of each region that has one.
        all_tables: All tables that there have been.
        numbers: The region and the attribute `v` of each item that was written.
        on_row: Gets a region and each new row of its table, or None.
    """

    def __init__(self, installation):
        self._installation, self._world = installation, installation.world
        self.tables, self.all_tables, self.numbers = {}, [], set()
        self.on_row = None
        self._applied = {region: {} for region in installation.regions}
        self._written = {}
        self._newest_deletions = {}
        self._regional_deletions = {}  # since when a regional table has had each, by key and version

    def patches(self):
        perform = Replica._perform

        def watching(replica, entry, index):
            region = self._installation.running()
            if index > self._applied[region].get(replica.group_id, 0):
                self._applied[region][replica.group_id] = index
                self._apply(region, replica, entry)
            perform(replica, entry, index)

        yield Replica, "_perform", watching

    # --- tables ---

    def add(self, table):
        self.tables[table.region] = table
        self.all_tables.append(table)

    def end(self, region):
        """Note that a region has its table no longer."""
        if (table := self.tables.pop(region, None)) and table.global_id:
            table.memberships[table.global_id] = self._installation.now()

    def save(self, region):
        """Return what `restore` needs beside a copy of the region's disks that is made now."""
        table = self.tables.get(region)
        copy = table and replace(table.copy(), copied_at=self._installation.now())
        return copy, dict(self._applied[region])

    def restore(self, region, table=None, applied=()):
        self.end(region)
        self._applied[region] = dict(applied)
        if table:
            self.add(replace(table.copy(), restored_at=self._installation.now()))

    def is_in_step(self, region, node):
        """Return whether a storage node has applied all that any replica of its partitions has."""
        applied = self._applied[region]
        return all(it.applied_index >= applied.get(group, 0) for group, it in node.replicas.items())

    def empty(self, region, holes):
        """Note that these ranges of a recovery's plan begin again without items."""
        table = self.tables.get(region)
        for hole in holes:
            self._applied[region].pop(hole.row.group, None)
            if table and table.row.table_id == hole.row.table_id and not hole.row.index:
                keyspace = hole.start[:KEYSPACE_SIZE]
                for key in [it for it in table.items if hole.start <= keyspace + it < hole.end]:
                    del table.items[key]
                    self._world.stats["items lost with all their disks"] += bool(table.global_id)

    def replicas(self, global_id, since=math.inf):
        """Return the tables that have been replicas of a global table since a time; by default, that are now."""
        return [it for it in self.all_tables if it.memberships.get(global_id, -1) >= since]

    # --- items ---

    def lacks(self, table, sources, at=math.inf, forgotten_at=0.0):
        """Name the items of which each of the sources had a later state at that time than the table has now.

        Deletions that a source got before `forgotten_at` do not count.
        """

        def is_owed(key, wanted):
            return (wanted.body or wanted.since >= forgotten_at) and not self.has(
                table, key, wanted
            )

        return sorted(
            name_of(key)
            for key in (sources[0].items if sources else ())
            if all(is_owed(key, each.held(key, at)) for each in sources)
        )

    def has(self, table, key, wanted):
        """Return whether a table has a state of an item, or a later one."""
        own = table.held(key)
        if own.version >= wanted.version:
            return True
        if wanted.body is None and self._is_written_after(key, own.version, wanted):
            return True
        # A table that was filled after a deletion had been forgotten knows neither that nor the item.
        is_deleted = self._newest_deletions.get(key, NOTHING.version) >= wanted.version
        return own.body is None and is_deleted

    def _is_written_after(self, key, version, deletion):
        """Return whether a write followed a regional table's deletion. It wins, even by a clock that is behind."""
        since = self._regional_deletions.get((key, deletion.version), math.inf)
        return self._written.get((key, version), NOTHING).since > since

    def _note_regional(self, table):
        """Note that a table has no replicas, so that it may forget the deletions of the time when it had some."""
        for key, (*_, last) in table.items.items():
            if last.body is None:
                self._regional_deletions.setdefault((key, last.version), self._installation.now())

    def _apply(self, region, replica, entry):
        if replica.group_id == CATALOG_GROUP:
            for key, body, _ in (each for it in entry.outcomes for each in it.mutations):
                if key == ROW_KEY:
                    self.on_row(region, body and parse_row(decode_item(body)))
                    if (table := self.tables.get(region)) and not table.global_id:
                        self._note_regional(table)
            return
        table = self.tables.get(region)
        if not table or table.row.table_id != replica.table_id or index_of_key(replica.start):
            return
        for outcome in () if entry.split else entry.outcomes:  # a split's filler is of no item
            bodies = {key: body for key, body, _ in outcome.mutations if part_of(key) == ITEMS_PART}
            versions = {key: (stamp, number) for key, stamp, number in outcome.versions or ()}
            for whole_key in bodies | versions:
                key, body = whole_key[KEYSPACE_SIZE:], bodies.get(whole_key)
                version = versions.get(whole_key, (entry.timestamp, region_number(region.name)))
                new = Held(version, body, self._installation.now())
                number = body and decode_item(body)["v"]["N"]
                self._world.log("ITEM", table, name_of(key), number, version, outcome.cause)
                if outcome.cause == CAUSE_REGION:
                    self._take(table, key, new)
                    continue
                if outcome.cause == CAUSE_EXPIRY:
                    self._check_expiry(table, key, new, has_replicas=bool(versions))
                self.numbers.add((region.name, number))
                self._write(table, key, new, has_replicas=replica.feed.is_global)

    def _check_expiry(self, table, key, new, *, has_replicas):
        old = table.held(key)
        item = decode_item(old.body) if old.body else {}
        is_due = "e" in item and int(item["e"]["N"]) <= new.since
        if not is_due or (has_replicas and new.version[0] != old.version[0]):
            self._world.violate("live-item-expired", (table, item, new.version))
        if has_replicas:
            took_effect("an item of a mixed run expired in a global table")

    def _write(self, table, key, new, *, has_replicas):
        if new.version < table.held(key).version:
            self._world.violate("written-under", (table, name_of(key), new, table.held(key)))
        if new.body is None:
            known = self._newest_deletions.get(key, new.version)
            self._newest_deletions[key] = max(known, new.version)
            if not has_replicas:
                self._regional_deletions[key, new.version] = new.since
        self._world.stats["versions written"] += 1
        # An expiry has the stamp of its item.
        if new.body and abs(lead_s := new.version[0] / 1e6 - new.since) > HOURS_S / 2:
            self._world.stats[f"stamps that are hours {'ahead' if lead_s > 0 else 'behind'}"] += 1
        self._written[key, new.version] = new
        table.items[key] = (*table.items.get(key, ()), new)

    def _take(self, table, key, new):
        old, written = table.held(key), self._written.get((key, new.version))
        detail = table, name_of(key), new.version, old.version
        if written is None or written.body != new.body:
            self._world.violate("never-written", detail)
        if new.version <= old.version and not self._is_written_after(key, new.version, old):
            if old.body or new.body:
                self._world.violate("taken-back" if old.body else "deleted-item-returned", detail)
            return  # a forgotten deletion may come again
        if new.version[1] == region_number(table.region.name) and table.restored_at:
            took_effect("a restored region got its own lost write back")
        self._world.stats["versions taken"] += 1
        table.items[key] = (*table.items.get(key, ()), new)
