"""Rules of replication between regions switched off, one at a time, and the harm that each then does."""

from typing import Any

from msgspec import structs

import storagenode.replicas.leading.feed
import storagenode.replicas.replica
import storagenode.workers.regions.batches
from catalog.global_tables import next_steps
from proto.wire.link import Link
from proto.wire.messages import Write
from proto.wire.region_messages import Version
from router.regions import service
from router.regions.service import RegionService
from runtime.cluster import table_rules
from storagenode.engines.engine import TOMBSTONES
from storagenode.feed.feed_state import configured
from storagenode.replicas.leading.versions import LeaderVersions
from storagenode.replicas.versions import NO_VERSION, versioned_mutations
from storagenode.workers.expiry.expirer import Expirer
from storagenode.workers.expiry.other_regions import OtherRegions
from storagenode.workers.expiry.turns import ExpiryTurns
from storagenode.workers.regions import sender, tombstones
from storagenode.workers.regions.batches import RegionBatch
from storagenode.workers.regions.sender import _Sender
from tests.simulation.patching import nothing, rewritten, yes
from tests.simulation.planted import Harm
from tests.simulation.regions import scenes
from tests.simulation.regions.renewals import CUT_OFF, LATE_UNDELIVERED, UNDELIVERED
from tests.simulation.regions.truth import AHEAD_MAX_S


def _without_deletions(*args: Any) -> Any:
    return [each for each in versioned_mutations(*args) if each[0][:1] != TOMBSTONES]


async def _send_once(self: _Sender, batch: RegionBatch) -> bool:
    """What a region does not take the first time counts as taken."""
    await self._try(batch, list(batch.versions()), batch.size_bytes)
    return True


def _ties_stay(self: LeaderVersions, *args: Any) -> tuple[Version, int]:
    """Of two versions of the same time that which was there first stays."""
    (timestamp, _), number = _KNOWN(self, *args)
    return (timestamp, 1 << 16), number


def _last_come_last_kept(self: LeaderVersions, *args: Any) -> tuple[Version, int]:
    """Whatever comes replaces what is there."""
    return NO_VERSION, _KNOWN(self, *args)[1]


_KNOWN = LeaderVersions._known


def _believe_clocks(self: LeaderVersions, _: Link, request: Write, __: int) -> bool:
    """Any time is right, be it far ahead of ours."""
    newest = max(version[0] for version in request.versions or ())
    self.newest = max(self.newest, newest)
    return False


def _ignore_clocks(self: LeaderVersions, *args: Any) -> bool:
    """A later write can have an earlier time than what it replaces."""
    newest = self.newest
    refused = _REFUSES(self, *args)
    self.newest = newest
    return refused


_REFUSES = LeaderVersions.refuses


def _keep_peers(state: Any, *args: Any) -> Any:
    """A region that has let its replica go is sent to like the others."""
    change = configured(state, *args)
    if change is None or change.sent is None:
        return change
    known = {each.region for each in change.sent}
    kept = [each for each in state.sent if each.region not in known]
    return structs.replace(change, sent=[*change.sent, *kept])


_REPLICATION_RULE = table_rules._replication_rule


def _rule_while_a_peer_stays(table: Any) -> Any:
    """Partitions take nothing more from the last other replica as soon as it is to go."""
    has_peer = table.replication is not None and len(table.replication.regions) > 1
    return _REPLICATION_RULE(table) if has_peer else None


_BATCHES = storagenode.workers.regions.batches
_ONLY_OWN_KEYS = rewritten(
    _BATCHES,
    "next_batch",
    "!= CAUSE_REGION:",
    "!= CAUSE_REGION and source.start <= record.key < source.end:",
)
"""A partition that has split sends no earlier change of the keys that it has given away."""


def _take_all(self: RegionService, region: str) -> None:
    """Whoever answers is taken for the region that was meant."""


def _expire_all(self: ExpiryTurns, *_: Any) -> bool:
    """Every region deletes what has expired."""
    return True


MUTATIONS: dict[str, Any] = {
    "deletions leave no record": (
        storagenode.replicas.replica,
        "versioned_mutations",
        _without_deletions,
    ),
    "noted before it is taken": (_Sender, "_send", _send_once),
    "changes of others sent on": (_BATCHES, "CAUSE_REGION", -1),
    "of two at one time the first stays": (LeaderVersions, "_known", _ties_stay),
    "older versions replace newer ones": (LeaderVersions, "_known", _last_come_last_kept),
    "what is in flight is not looked at": (LeaderVersions, "take", lambda *_: None),
    "deletions forgotten at once": (tombstones, "forgettable_us", lambda _: 1 << 62),
    "clocks that are wrong believed": (LeaderVersions, "refuses", _believe_clocks),
    "clocks of others not heeded": (LeaderVersions, "refuses", _ignore_clocks),
    "regions that left are sent to": (storagenode.replicas.leading.feed, "configured", _keep_peers),
    "splits leave changes behind": (sender, *_ONLY_OWN_KEYS[1:]),
    "whoever answers is the region": [
        (RegionService, "_check_meant", _take_all),
        (service, "_check_members", nothing),
    ],
    "expired items deleted by all": (ExpiryTurns, "is_ours", _expire_all),
    "changes gone with their table": (next_steps, "_has", yes),
    "replicas that go are no peers": (table_rules, "_replication_rule", _rule_while_a_peer_stays),
}


def _in_scene(script: Any, violation: str, ahead_s: float = 0.0) -> Harm:
    return Harm(violation, preset=scenes.Scene, script=script, ahead_s=ahead_s)


HARMS = {
    "deletions leave no record": _in_scene(scenes.late_writes, "taken-back"),
    "noted before it is taken": _in_scene(scenes.late_writes, "regions-differ"),
    "changes of others sent on": Harm("never-written"),
    "of two at one time the first stays": _in_scene(
        scenes.writes_behind_a_fast_clock, "regions-differ", 30.0
    ),
    "older versions replace newer ones": _in_scene(scenes.late_writes, "taken-back"),
    "what is in flight is not looked at": _in_scene(scenes.two_versions_at_once, "regions-differ"),
    # A partition refuses what is older than the deletions that it has forgotten, so the harm is a lost write.
    "deletions forgotten at once": _in_scene(scenes.late_writes, "regions-differ: own"),
    "clocks that are wrong believed": _in_scene(
        scenes.write_by_a_wrong_clock, "clock-believed", 2 * AHEAD_MAX_S
    ),
    "clocks of others not heeded": _in_scene(
        scenes.writes_behind_a_fast_clock, "written-under", 30.0
    ),
    "regions that left are sent to": _in_scene(
        scenes.writes_after_a_replica_has_left, "changes-stay"
    ),
    "splits leave changes behind": _in_scene(scenes.split_with_unsent_changes, "regions-differ"),
    "whoever answers is the region": _in_scene(scenes.address_of_another_region, "regions-differ"),
    "expired items deleted by all": _in_scene(scenes.Scene.let_items_expire, "expired-elsewhere"),
    "changes gone with their table": _in_scene(
        scenes.last_peer_dropped_with_an_unsent_write, "dropped-with-changes"
    ),
    "replicas that go are no peers": _in_scene(
        scenes.last_peer_dropped_with_an_unsent_write, "not-handed-over"
    ),
}

_STAMPED_NOW = (Expirer, "_versions", lambda *_: None)
_UNASKED = (OtherRegions, "allow_upto", lambda *_: 1 << 62)


async def _none_replaced(self: OtherRegions, _: int, __: str, versions: Any) -> list[bytes]:
    return list(versions)


_NOT_LOOKED_UP = (OtherRegions, "unreplaced", _none_replaced)

EXPIRY_MUTATIONS: dict[str, Any] = {
    "a region expires by itself, with a new write": [_STAMPED_NOW, _UNASKED, _NOT_LOOKED_UP],
    "an expiry has the present time": _STAMPED_NOW,
    "other regions are not asked": [_UNASKED, _NOT_LOOKED_UP],
    "due items are not looked up": _NOT_LOOKED_UP,
}
"""The planted bugs of `renewals.py`."""
EXPIRY_HARMS = {
    "a region expires by itself, with a new write": Harm("live-item-expired", fault=CUT_OFF),
    "an expiry has the present time": Harm(
        "not-as-written: written late", fault=LATE_UNDELIVERED, fates=("written late",)
    ),
    "other regions are not asked": Harm("live-item-expired", fault=CUT_OFF),
    "due items are not looked up": Harm("live-item-expired", fault=UNDELIVERED),
}
