"""A restored region removes the items that the other regions have deleted since its copy was made.

Copies from the others bring what is new, but not deletions whose records they have forgotten. So each item is
looked up there. The others refuse this region's writes until that is done (`watcher.py`); clients go on.

An item that nobody else knows was either deleted or never sent. It is removed only on evidence that it had arrived
(decision 0075).
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import Any, Final

from msgspec.structs import replace

from admin.control.jobs import NotYet
from admin.control.reconcilers import Reconciler
from admin.control.regions.comparing import RegionsNotComparable, Remote
from admin.control.regions.new_replicas import fetch_table_in
from admin.control.regions.watcher import change_and_configure, endpoint_of
from admin.control.schedule import Schedule
from admin.control.tables.partitions import PartitionLifecycle
from datamodel.catalog.global_tables.departures import last_repair_ms
from datamodel.catalog.global_tables.watching import (
    RECEIVING,
    SWEEPING,
    WATCHED,
    Watched,
    next_row,
    state_of,
    states,
    swept,
)
from datamodel.catalog.regions import Replication, region_number
from datamodel.catalog.rows import REGIONS, SettingRow
from datamodel.catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import table_range
from datamodel.items.shown_keys import shown_key
from proto.wire.feed_messages import CAUSE_REGION
from proto.wire.messages import DELETE, Action, Write, Written
from proto.wire.region_messages import ItemState, Version
from runtime.cluster.catalog import CatalogClient, update
from runtime.cluster.client import ClusterClient
from runtime.cluster.item_versions import NotReadable, VersionReader
from runtime.cluster.key_gate import key_refusal
from runtime.cluster.table_rules import local_index_rules

log = logging.getLogger(__name__)

INTERVAL_S: Final = 1.0
"""Seconds between attempts. It is short: the other regions refuse this one's writes until the sweep ends."""
TIMEOUT_S: Final = 5.0
PAGE_ITEMS: Final = 500
DELETIONS_MAX: Final = 32
"""Maximum number of concurrent deletions."""
KEYS_LOGGED_MAX: Final = 20
"""Maximum number of keys logged for one page."""


@dataclass(slots=True)
class Verdict:
    """What other regions say of some items.

    Attributes:
        deleted: The versions of the deletions that another region remembers, by key.
        forgotten: For items that had reached another region, and that none knows now: versions that delete them.
        kept: The keys of old items that no other region knows, or is known to have had.
    """

    deleted: dict[bytes, Version] = field(default_factory=dict)
    forgotten: dict[bytes, Version] = field(default_factory=dict)
    kept: list[bytes] = field(default_factory=list)


def judged(
    ours: Sequence[ItemState],
    theirs: Sequence[Sequence[ItemState]],
    horizon_us: int,
    arrived_us: Mapping[int, float],
    is_superseded: bool = False,
) -> Verdict:
    """Which of our items are deleted elsewhere. Pure.

    A partition forgets a deletion only when all regions have all earlier writes. So an item that is no younger than
    a `forgotten_us` had arrived, and the deletion of a younger one would still be remembered.

    Args:
        ours: Items of this region.
        theirs: What each other region has under their keys.
        horizon_us: Younger items may have been written to the copy, and no deletion of theirs was forgotten.
        arrived_us: By the number of a region: up to when our own data shows that another one had its writes.
        is_superseded: Whether this region may have gone on from other data since the copy was made. That state has
            reported all its writes as sent without knowing those of the copy, so `forgotten_us` is not enough.
    """
    elsewhere: dict[bytes, list[ItemState]] = {}
    for state in (each for states_there in theirs for each in states_there):
        elsewhere.setdefault(state.key, []).append(state)
    verdict = Verdict()
    for item in ours:
        others, (timestamp, region) = elsewhere[item.key], item.version
        newest = max(others, key=lambda each: each.version)
        if newest.version > item.version and not newest.digest:
            verdict.deleted[item.key] = newest.version
        elif newest.version == (0, 0) and timestamp <= horizon_us:
            has_arrived = timestamp <= arrived_us.get(region, 0)
            if any(timestamp <= (each.forgotten_us or 0) for each in others):
                is_deleted = has_arrived or not is_superseded
            else:
                # Only an older release can have forgotten its deletion without a record.
                is_deleted = has_arrived and any(each.forgotten_us is None for each in others)
            if is_deleted:
                # Just above the item's: whatever is written meanwhile wins.
                verdict.forgotten[item.key] = timestamp + 1, region
            else:
                verdict.kept.append(item.key)
    return verdict


class RegionSweeper(Reconciler):
    """Sweeps all tables once for each region that has found this one older. It goes on from the last page."""

    name = "region_sweep"

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        partitions: PartitionLifecycle,
        open_channel: Any,
        wall_clock: Callable[[], float],
    ) -> None:
        """Create; channels lead to other regions, the clock tells Unix seconds."""
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._client = client
        self._partitions = partitions
        self._open_channel = open_channel
        self._wall_clock = wall_clock
        self._errors: dict[str, str] = {}  # as last logged

    async def reconcile(self) -> None:
        """Sweep to the end, or until somebody does not answer."""
        for witness, state in states(self._catalog.view.settings, Watched).items():
            if state.stage != SWEEPING:
                continue
            try:
                await self._sweep(witness)
            except (NotYet, NotReadable, RegionsNotComparable) as error:
                if self._errors.get(witness) != str(error):
                    self._errors[witness] = str(error)
                    extra = {"region": witness, "reason": str(error)}
                    log.warning(
                        "this restored region cannot look for deleted items yet", extra=extra
                    )

    async def _sweep(self, witness: str) -> None:
        await self._catalog.catch_up()
        row = self._catalog.view.settings[WATCHED + witness]
        state = state_of(row, Watched)
        if state.stage != SWEEPING:
            return
        for table in sorted(self._catalog.view.tables.values(), key=lambda each: each.table_id):
            serves = table.status in ("ACTIVE", "UPDATING")
            if serves and table.replication is not None and table.table_id >= state.table_id:
                row = await self._sweep_table(table, witness, row)
        state = replace(state_of(row, Watched), stage=RECEIVING)
        await self._store(row, state)
        extra = {"region": witness, "removed": state.removed, "doubtful": state.doubtful}
        log.warning(
            "this restored region has removed the items that others had deleted", extra=extra
        )

    async def _store(self, row: SettingRow, state: Watched) -> SettingRow:
        following = next_row(row.name, row, state)
        await self._catalog.write([update(following)])
        return following

    async def _sweep_table(
        self, table: TableDescription, witness: str, row: SettingRow
    ) -> SettingRow:
        """Sweep one table; return the setting's row as it is stored afterwards."""
        assert table.replication is not None, "only those are swept"
        state = state_of(row, Watched)
        if state.table_id != table.table_id:
            state = replace(state, table_id=table.table_id, next_key="")
        replica = table.replication.replica(witness)
        theirs = await self._replication_in(witness, table)
        if theirs is not None:
            own, regions = table.replication.region, theirs.regions
            repaired_ms = max(last_repair_ms(each, own) for each in (table.replication, theirs))
            is_superseded = repaired_ms * 1000 > state.beat_us
            async with AsyncExitStack() as stack:
                others, remotes = [each for each in regions if each != own], []
                for region in others:
                    if await self._is_yet_to_be_made(region, table.name, theirs):
                        continue
                    channel = await stack.enter_async_context(self._channel(region))
                    remotes.append(Remote(channel, region, table.name, theirs.global_id))
                while True:
                    state = await self._sweep_page(table, others, remotes, state, is_superseded)
                    if not state.next_key:
                        break
                    row = await self._store(row, state)
            # This stores the counts too. If what follows fails, the table's first pages are swept again.
            row = await self._store(row, state)
            now_ms = int(self._wall_clock() * 1000)
            cause = f"{witness}:{state.found_ms}"
            change = partial(swept, regions=regions, cause=cause, now_ms=now_ms)
            await change_and_configure(self._catalog, self._partitions, table, change, now_ms)
        elif replica is not None:
            extra = {"table": table.name, "region": witness}
            log.warning("a restored table has no replica in another region any more", extra=extra)
        return await self._store(row, replace(state, table_id=table.table_id + 1, next_key=""))

    async def _is_yet_to_be_made(self, region: str, name: str, theirs: Replication) -> bool:
        """Return whether a region lacks the new replica that the witness names.

        It has nothing to tell, and cannot be waited for: a witness that awaits its own copy makes no replica, and
        that copy may have to come from this region, after the sweep.
        """
        replica = theirs.replica(region)
        if replica is None or replica.status != "CREATING":
            return False
        found = await fetch_table_in(region, name, self._catalog, self._open_channel)
        known = None if found is None else found.replication
        return known is None or known.global_id != theirs.global_id

    def _channel(self, region: str) -> Any:
        return self._open_channel(endpoint_of(self._catalog.view.settings.get(REGIONS), region))

    async def _replication_in(self, witness: str, table: TableDescription) -> Replication | None:
        """Return the witness's account of the table's replicas; None unless both it and this region have one."""
        ours, known = table.replication, self._catalog.view.settings.get(REGIONS)
        assert ours is not None, "only those are swept"
        if ours.replica(witness) is None and (known is None or witness not in known.values):
            return None  # an operator has removed it
        found = await fetch_table_in(witness, table.name, self._catalog, self._open_channel)
        if found is None or found.status == "DELETING":
            return None
        theirs = found.replication
        if theirs is None or theirs.global_id != ours.global_id:
            return None
        return theirs if ours.region in theirs.regions else None

    async def _sweep_page(
        self,
        table: TableDescription,
        others: Sequence[str],
        remotes: Sequence[Remote],
        state: Watched,
        is_superseded: bool,
    ) -> Watched:
        """Sweep one page and return the state after it. Its `next_key` is empty at the table's end.

        `others` are the table's other regions, and `remotes` those of them that have their replicas.
        """
        assert table.replication is not None, "only those are swept"
        reader = VersionReader(self._client, self._catalog.view, table.table_id, self._client.now)
        start = bytes.fromhex(state.next_key)
        # This is read first: what had arrived by then is found below, unless it was deleted.
        sent = await reader.sent_upto(start)
        arrived_us = dict.fromkeys(map(region_number, others), inf)
        arrived_us[region_number(table.replication.region)] = max(sent.get(r, 0) for r in others)
        ours, upto = await reader.listed(start, b"", PAGE_ITEMS)
        keys = [each.key for each in ours]
        theirs = [await each.states(keys) for each in remotes]
        verdict = judged(ours, theirs, state.horizon_us, arrived_us, is_superseded)
        deletions = verdict.deleted | verdict.forgotten
        await self._delete(table, deletions)
        if verdict.kept:
            prefix = table_range(table.table_id)[0]
            shown = " ".join(
                shown_key(prefix + key, table.key_schema) for key in verdict.kept[:KEYS_LOGGED_MAX]
            )
            extra = {"table": table.name, "count": len(verdict.kept), "keys": shown}
            log.warning("old items that no other region has are kept", extra=extra)
        return replace(
            state,
            next_key=upto.hex(),
            removed=state.removed + len(deletions),
            doubtful=state.doubtful + len(verdict.kept),
        )

    async def _delete(self, table: TableDescription, deletions: Mapping[bytes, Version]) -> None:
        """Delete items as another region's deletions would: only where nothing newer is there."""
        prefix, indexes = table_range(table.table_id)[0], local_index_rules(table)

        async def is_done(key: bytes) -> bool:
            partition = self._catalog.view.partitions(table.table_id).find(prefix + key)
            if partition is None:
                return False
            actions, timeout_ms = [Action(DELETE, prefix + key, b"{}")], int(TIMEOUT_S * 1000)
            request = Write(
                0,
                partition.group,
                b"",
                actions,
                timeout_ms,
                indexes,
                CAUSE_REGION,
                versions=[deletions[key]],
            )
            answer = await self._client.request(request, TIMEOUT_S)
            return isinstance(answer, Written) and not answer.reasons

        keys = list(deletions)
        for first in range(0, len(keys), DELETIONS_MAX):
            if refusal := key_refusal(self._catalog.view, table.table_id):
                raise NotYet(refusal)
            if not all(await asyncio.gather(*map(is_done, keys[first : first + DELETIONS_MAX]))):
                raise NotYet(f"a partition of {table.name} does not take a deletion")
