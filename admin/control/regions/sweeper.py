"""A restored region removes the items that the other regions have deleted since its copy was made.

Copies from the others bring what is new, but not deletions whose records they have forgotten. So each item is
looked up there. The others refuse this region's writes until that is done (`watcher.py`); clients go on.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import grpc
import msgspec
from msgspec.structs import replace

from admin.control.jobs import NotYet
from admin.control.reconcilers import Reconciler
from admin.control.regions.comparing import RegionsNotComparable, Remote
from admin.control.regions.watcher import change_and_configure
from admin.control.schedule import Schedule
from admin.control.tables.partitions import PartitionLifecycle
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
from datamodel.catalog.rows import REGIONS, SettingRow
from datamodel.catalog.stored_rows import parse_row
from datamodel.catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import table_range
from datamodel.items.shown_keys import shown_key
from proto import replication_pb2, replication_pb2_grpc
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
        forgotten: For items that are old enough and that nobody else knows: versions that would delete them.
    """

    deleted: dict[bytes, Version] = field(default_factory=dict)
    forgotten: dict[bytes, Version] = field(default_factory=dict)


def judged(
    ours: Sequence[ItemState], theirs: Sequence[Sequence[ItemState]], horizon_us: int
) -> Verdict:
    """Which of our items are deleted elsewhere. Pure.

    Args:
        ours: Items of this region.
        theirs: What each other region has under their keys.
        horizon_us: No younger deletion has been forgotten.
    """
    newest: dict[bytes, ItemState] = {}
    for state in (each for states_there in theirs for each in states_there):
        if state.key not in newest or newest[state.key].version < state.version:
            newest[state.key] = state
    verdict = Verdict()
    for item in ours:
        other, (timestamp, region) = newest[item.key], item.version
        if other.version > item.version and not other.digest:
            verdict.deleted[item.key] = other.version
        elif other.version == (0, 0) and timestamp <= horizon_us:
            # Just above the item's: whatever is written meanwhile wins.
            verdict.forgotten[item.key] = timestamp + 1, region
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
        regions = await self._regions_by(witness, table)
        if regions:
            others = [region for region in regions if region != table.replication.region]
            # A replica that was still being filled may never have had an item.
            known = map(table.replication.replica, others)
            is_sure = any(each is not None and each.status == "ACTIVE" for each in known)
            async with AsyncExitStack() as stack:
                remotes = []
                for region in others:
                    channel = await stack.enter_async_context(self._channel(region))
                    remotes.append(Remote(channel, region, table.name, table.replication.global_id))
                while True:
                    state = await self._sweep_page(table, remotes, state, is_sure=is_sure)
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

    def _channel(self, region: str) -> Any:
        setting = self._catalog.view.settings.get(REGIONS)
        if setting is None or not setting.values.get(region):
            raise NotYet(f"nobody said where {region} is")
        return self._open_channel(str(setting.values[region]))

    async def _regions_by(self, witness: str, table: TableDescription) -> tuple[str, ...]:
        """Return the regions that have the table by the witness's account; none unless both it and this region
        do.
        """
        ours, known = table.replication, self._catalog.view.settings.get(REGIONS)
        assert ours is not None, "only those are swept"
        if ours.replica(witness) is None and (known is None or witness not in known.values):
            return ()  # an operator has removed it
        request = replication_pb2.DescribeTableRequest(table_name=table.name, to=witness)
        async with self._channel(witness) as channel:
            stub: Any = replication_pb2_grpc.ReplicationStub(channel)  # type: ignore[no-untyped-call]
            try:
                answer = await stub.DescribeTable(request, timeout=TIMEOUT_S)
            except grpc.aio.AioRpcError as error:
                raise NotYet(f"{witness}: {error.code().name}: {error.details()}") from error
        found = parse_row(msgspec.json.decode(answer.description)) if answer.description else None
        if not isinstance(found, TableDescription) or found.status == "DELETING":
            return ()
        theirs = found.replication
        if theirs is None or theirs.global_id != ours.global_id:
            return ()
        return theirs.regions if ours.region in theirs.regions else ()

    async def _sweep_page(
        self, table: TableDescription, remotes: Sequence[Remote], state: Watched, *, is_sure: bool
    ) -> Watched:
        """Sweep one page and return the state after it. Its `next_key` is empty at the table's end."""
        reader = VersionReader(self._client, self._catalog.view, table.table_id, self._client.now)
        ours, upto = await reader.listed(bytes.fromhex(state.next_key), b"", PAGE_ITEMS)
        keys = [each.key for each in ours]
        verdict = judged(ours, [await each.states(keys) for each in remotes], state.horizon_us)
        deletions = {**verdict.deleted, **(verdict.forgotten if is_sure else {})}
        await self._delete(table, deletions)
        if verdict.forgotten:
            prefix = table_range(table.table_id)[0]
            some = list(verdict.forgotten)[:KEYS_LOGGED_MAX]
            log.warning(
                "old items that no other region has are removed"
                if is_sure
                else "old items that no other region has are kept, but may have been deleted",
                extra={
                    "table": table.name,
                    "count": len(verdict.forgotten),
                    "keys": " ".join(shown_key(prefix + key, table.key_schema) for key in some),
                },
            )
        return replace(
            state,
            next_key=upto.hex(),
            removed=state.removed + len(deletions),
            doubtful=state.doubtful + (0 if is_sure else len(verdict.forgotten)),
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
