"""What the items of a global table must be: of everything that was written anywhere, what was written last.

Log entries tell only what a client cannot know: whether a write without an answer took effect, and the order of
concurrent writes. No entry is believed. A write must be one that a client of that region asked for, and what
clients were told to be done must be there. What regions take from each other must be what one of them has written.
A write's stamp, which orders it, must be a time that the simulator's clocks showed while its request was open.

An expiry is no write. It needs an item whose time has come, and removes that version and no later one, whatever
stamp the product gives it.

Of writes of one log entry to the same item, which have the same time, the last one counts.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, TypeAlias

from catalog.regions import region_number
from catalog.rows import FIRST_USER_TABLE_ID
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import ITEMS_PART, KEYSPACE_SIZE, index_of_key, part_of
from proto.wire.feed_messages import CAUSE_EXPIRY, CAUSE_REGION
from proto.wire.region_messages import Version
from storagenode.replicas.log_entries import Entry, WriteOutcome
from storagenode.replicas.replica import Replica
from tests.simulation.clusters.clocks import leads_of
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import World
from tests.simulation.history.writes import Change, Stamped, why_misdated
from tests.simulation.regions.asked import Asked
from tests.support.clients.environment import NO_ANSWER

Written: TypeAlias = tuple[Version, bytes | None]
NOTHING: Written = ((0, 0), None)
SET_BACK_MAX_S = 60.0
AHEAD_MAX_S = 60.0 + SET_BACK_MAX_S
"""No region takes what is further ahead of its clocks: a minute, and as much as one may have been set back."""


class Truth:
    """Versions of all items.

    Attributes:
        newest: By key without the table's number: the version that is true, and the item.
        may_expire: Whether a client has asked for time to live.
        has_skipped: Whether a sender has recorded that it left changes to a repair.
    """

    def __init__(
        self, world: World, regions: Mapping[str, Cluster], asked: Mapping[str, Asked]
    ) -> None:
        self._world = world
        self._regions = regions
        self._stamped: dict[str, list[Stamped]] = {region: [] for region in regions}
        self._asked = asked
        self.may_expire = self.has_skipped = False
        self._expired: dict[bytes, set[Version]] = {}
        self.newest: dict[bytes, Written] = {}
        self._written: dict[tuple[bytes, Version], bytes | None] = {}
        self._values: set[tuple[str, str]] = set()
        self._deletions: Counter[str] = Counter()
        self._applied: dict[tuple[str, int], int] = {}
        self._held: dict[tuple[str, int, bytes], Version] = {}
        self._dropped: set[tuple[str, int]] = set()

    def _clock(self, region: str) -> float:
        """Return the latest time, in Unix seconds, that any node of a region has."""
        return max(node.wall_s() for node in self._regions[region].nodes)

    def applied(self, region: str, replica: Replica, entry: Entry, index: int) -> None:
        """A replica in a region is about to apply an entry."""
        if replica.table_id < FIRST_USER_TABLE_ID or index_of_key(replica.start):
            return
        place = region, replica.group_id
        if index <= self._applied.get(place, 0):
            return
        self._applied[place] = index
        told = None if entry.feed is None else entry.feed.sent
        self.has_skipped |= any(each.skipped_us for each in told or ())
        has_replicas = bool(replica.feed.sent if told is None else told)
        for outcome in entry.outcomes:
            if outcome.cause == CAUSE_REGION:
                self._take(region, replica, outcome)
            else:
                if outcome.cause == CAUSE_EXPIRY:
                    self._expire(region, replica, outcome)
                else:
                    self._write(region, replica, outcome, entry.timestamp)
                if not has_replicas:
                    self._forget_deletions(region, replica, outcome)

    def _forget_deletions(self, region: str, replica: Replica, outcome: WriteOutcome) -> None:
        """While no other region has the table, what is deleted leaves nothing: what is written later wins, also by
        a clock that is behind.
        """
        for key, body, _ in outcome.mutations:
            if body is None and part_of(key) == ITEMS_PART:
                self._held.pop((region, replica.table_id, key), None)
                self.newest.pop(key[KEYSPACE_SIZE:], None)

    def _write(self, region: str, replica: Replica, outcome: WriteOutcome, timestamp: int) -> None:
        version = timestamp, region_number(region)
        for key, body, _ in outcome.mutations:
            if part_of(key) != ITEMS_PART:
                continue
            held = self._held.get((region, replica.table_id, key), (0, 0))
            if version < held:
                self._world.violate("written-under", (region, key, version, held))
            self._held[region, replica.table_id, key] = version
            short = key[KEYSPACE_SIZE:]
            change = _item(self._written.get((short, held))), _item(body)
            if not self._asked[region].spend(*change):
                self._world.violate("never-asked", (region, *change))
            seen, leads_s = Change(self._world.now, *change), leads_of(self._regions[region])
            self._stamped[region].append(Stamped(seen, timestamp, leads_s))
            self._written[short, version] = body
            self._tell("WRITTEN", region, replica, short, version, body)
            if version >= self.newest.get(short, NOTHING)[0]:
                self.newest[short] = version, body
            if body is None:
                self._deletions[region] += 1
            else:
                self._values.add((region, decode_item(body)["v"]["N"]))

    def _expire(self, region: str, replica: Replica, outcome: WriteOutcome) -> None:
        for key, body, _ in outcome.mutations:
            if part_of(key) != ITEMS_PART:
                continue
            short = key[KEYSPACE_SIZE:]
            held = self._held.get((region, replica.table_id, key), (0, 0))
            item = _item(self._written.get((short, held))) or {}
            is_due = "e" in item and int(item["e"]["N"]) <= self._clock(region) + SET_BACK_MAX_S
            if body is not None or not (is_due and self.may_expire):
                self._world.violate("live-item-expired", (region, item))
            version = held[0], held[1] + 0.5  # no write lies between the two
            self._expired.setdefault(short, set()).add(version)
            self._held[region, replica.table_id, key] = version
            self._written[short, version] = None
            self._tell("EXPIRED", region, replica, short, version, None)
            if version > self.newest.get(short, NOTHING)[0]:
                self.newest[short] = version, None

    def _take(self, region: str, replica: Replica, outcome: WriteOutcome) -> None:
        """What comes from another region was written there, and is newer than what is here."""
        bodies = {key: body for key, body, _ in outcome.mutations if part_of(key) == ITEMS_PART}
        for key, timestamp, number in outcome.versions or ():
            version, short = (timestamp, number), key[KEYSPACE_SIZE:]
            if timestamp > 1_000_000 * (self._clock(region) + AHEAD_MAX_S):
                self._world.violate("clock-believed", (region, short, version))
            held = self._held.get((region, replica.table_id, key), (0, 0))
            if (short, version) not in self._written and bodies.get(key) is None:
                # No client has made this deletion, so it can only stand for an expiry.
                earlier = (each for each in self._expired.get(short, ()) if each < version)
                version = max(earlier, default=version)
                if version < held and self._written[short, held] is not None:
                    self._world.violate("live-item-expired", (region, self._written[short, held]))
            if (short, version) not in self._written:
                self._world.violate("never-written", (region, short, version))
            body = bodies.get(key)
            self._tell("TAKEN", region, replica, short, version, body)
            if body != self._written[short, version]:
                detail = (region, short, version, body, self._written[short, version])
                self._world.violate("written-otherwise", detail)
            # (A deletion that all regions have is forgotten. A call that comes twice may bring it back.)
            is_known_deletion = version == held and body is None
            if version <= held and not is_known_deletion:
                self._world.violate("taken-back", (region, short, version, held))
            self._held[region, replica.table_id, key] = version

    def _tell(
        self,
        what: str,
        region: str,
        replica: Replica,
        key: bytes,
        version: Version,
        body: bytes | None,
    ) -> None:
        self._world.stats[f"versions {what.lower()}"] += 1
        number = None if body is None else decode_item(body)["v"]["N"]
        self._world.log(what, region, replica.group_id, key[-1:].decode(), version, number)

    def dropped(self, region: str, table_id: int) -> None:
        """A region takes its replica apart. A remaining one must have each item's version, or a newer one."""
        if (region, table_id) in self._dropped:
            return
        self._dropped.add((region, table_id))
        own: dict[bytes, Version] = {}
        others: dict[bytes, Version] = {}
        for (holder, number, key), version in self._held.items():
            short = key[KEYSPACE_SIZE:]
            if (holder, number) == (region, table_id):
                own[short] = version
            elif (holder, number) not in self._dropped:
                others[short] = max(version, others.get(short, version))
        lost = {
            key: version
            for key, version in own.items()
            if others.get(key, (0, 0)) < version
            and (
                key in others or self._written[key, version] is not None
            )  # else nobody has the item
        }
        if lost:
            self._world.violate("dropped-with-changes", (region, shown(lost)))

    def check_answers(self, puts: set[tuple[str, str]], deletions: Counter[str]) -> None:
        """What clients were told to be done was done.

        Args:
            puts: (region, number) of each item that was written.
            deletions: How many items were deleted in each region.
        """
        if lost := puts - self._values:
            self._world.violate("lost", sorted(lost))
        if left := deletions - self._deletions:
            self._world.violate("not-deleted", left)

    def check_stamps(self) -> None:
        """Hold the stamp of each write to the time of its request."""
        for region, changes in self._stamped.items():
            routers = {router.name for router in self._regions[region].routers}
            # A transaction's participants write after its answer, and a replica that goes may refuse the
            # repeat of a write that it has done. So these answers do not end a request.
            calls = [
                replace(call, status=NO_ANSWER)
                if call.is_refused or call.operation == "TransactWriteItems"
                else call
                for call in self._world.calls
                if call.router in routers
            ]
            self._world.stats["stamps held to their requests"] += len(changes)
            if reason := why_misdated(changes, calls, TABLE):
                self._world.violate("misdated", (region, reason))

    def expired_last(self) -> set[bytes]:
        """Return the keys whose newest version is an expiry."""
        return {key for key, versions in self._expired.items() if self._is_newest(key, versions)}

    def _is_newest(self, key: bytes, versions: set[Version]) -> bool:
        return self.newest.get(key, NOTHING)[0] in versions

    def items(self) -> dict[bytes, Written]:
        """Those that must be there in the end."""
        return {key: found for key, found in self.newest.items() if found[1] is not None}


def _item(body: bytes | None) -> dict[str, Any] | None:
    return None if body is None else decode_item(body)


def shown(items: dict[bytes, Any]) -> dict[str, Any]:
    """For reports."""
    return {key[-14:].hex(): value for key, value in items.items()}
