"""Creates and deletes tables, and sends changed rules to their partitions, by jobs that routers store.

    create_table   place -> open -> done
                   place:       groups and replicas are chosen and written, those of global indexes too; as many
                                steps as it takes writes
                   open:        replicas are opened, leaders elected, the table is ACTIVE
    delete_table   close -> done
                   close:       shards of streams are closed, then partitions, then the table's row goes. Its
                                own partitions outlast it while a stream can be read (`stream_reconciler`), or
                                another table's transaction may need them (`endings`)
    apply_rules    configure -> done
                   configure:   every partition gets the table's rules, then statuses follow

A table is ACTIVE when every partition has a leader, for which a majority of its replicas must be open.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from admin.control.jobs import Handler, NotYet, Waits
from admin.control.tables.partitions import PartitionLifecycle
from catalog.global_tables.waiting import waiting_reason, with_waiting_reason
from catalog.job_kinds import (
    APPLY_RULES,
    CREATE_INDEX,
    CREATE_TABLE,
    DELETE_INDEX,
    DISASSOCIATE,
    JobKind,
    Step,
)
from catalog.rows import JobRow, StreamRow, streams_range
from catalog.strong_tables.conversions import opened_row
from catalog.strong_tables.streams import AWAITS_DESTINATIONS, recorded_labels
from catalog.tables.table_descriptions import PARTITIONS_TAG, TableDescription, initial_partitions
from catalog.triggers.rows import DestinationRow, TriggerState, is_in_force
from datamodel.items.global_indexes import GlobalIndex
from runtime.cluster.catalog import CatalogClient, RowWrite, remove, unchanged, update

CREATE_INDEX_STEPS: Final = frozenset((Step.PLACE, Step.OPEN))
DELETE_INDEX_STEPS: Final = frozenset((Step.UNLINK,))
"""Steps of the jobs on indexes (`index_jobs`) in which the table is UPDATING for their sake."""


class TableJobs:
    """Handlers of the jobs on tables (`admin.control.jobs`)."""

    def __init__(
        self,
        catalog: CatalogClient,
        partitions: PartitionLifecycle,
        wall_clock: Callable[[], float],
        on_demand_partitions: int = 1,
    ) -> None:
        """Create the handlers.

        Args:
            catalog: The desired state.
            partitions: The operations on partitions.
            wall_clock: Unix seconds.
            on_demand_partitions: With how many partitions a table on demand starts that asked for nothing.
        """
        self._catalog = catalog
        self._on_demand = on_demand_partitions
        self._partitions = partitions
        self._wall_clock = wall_clock

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job. Deleting starts in `region_jobs`, whose handler then calls `delete`."""
        return {
            CREATE_TABLE: self.create,
            APPLY_RULES: self.apply_rules,
        }

    # --- create ---

    async def create(self, job: JobRow) -> JobRow | None:
        """Do one step of creating a table."""
        table = await self._catalog.fetch_table(job.table_name)
        if table is None or table.table_id != job.table_id or table.status != "CREATING":
            await self._catalog.write([remove(job)])
            return None
        if job.step == Step.PLACE:
            counts = wanted_partitions(table, self._on_demand)
            return await self._partitions.place_next(job, table, counts, Step.OPEN)
        await self._open(job, table)
        return None

    async def _open(self, job: JobRow, table: TableDescription) -> None:
        """Open the replicas, wait for leaders, and let the table be ACTIVE."""
        await self._partitions.open(job, await self._catalog.fetch_partitions(table.table_id))
        if table.is_loading:  # a conversion fills it, and makes it ACTIVE
            await self._catalog.write([update(opened_row(table)), remove(job)])
            return
        indexes = tuple(replace(index, status="ACTIVE") for index in table.global_indexes)
        active = replace(table, global_indexes=indexes).with_status("ACTIVE")
        await self._catalog.write(
            [update(active), remove(job), *(await self.settled_streams(table))]
        )

    async def settled_streams(self, table: TableDescription) -> list[RowWrite]:
        """The writes that let the table's streams be what they are becoming, now that its partitions know."""
        labels = recorded_labels(table) if table.stream is None else [table.stream.label]
        writes = []
        for row in await self._streams(table.table_id):
            if row.status == "ENABLING" and row.label in labels:
                writes.append(update(replace(row, status="ENABLED", version=row.version + 1)))
            elif row.status == "DISABLING" and row.label not in labels:
                writes.append(update(self._disabled(row)))
        return writes

    async def _streams(self, table_id: int, *, is_remote: bool = False) -> list[StreamRow]:
        """Return a table's streams whose shards are in this cluster, or else those in the stretch cluster."""
        rows = await self._catalog.fetch_range(*streams_range(table_id))
        return [row for row in rows if isinstance(row, StreamRow) and row.is_remote == is_remote]

    def _disabled(self, row: StreamRow) -> StreamRow:
        now_ms = int(self._wall_clock() * 1000)
        return replace(row, status="DISABLED", disabled_ms=now_ms, version=row.version + 1)

    # --- rules ---

    async def apply_rules(self, job: JobRow) -> None:
        """Send the table's rules to every partition, after which they are in force."""
        table = await self._catalog.fetch_table(job.table_name)
        if table is None or table.table_id != job.table_id or table.status == "DELETING":
            await self._catalog.write([remove(job)])
            return
        await self._partitions.configure(table)
        if table.is_remote:
            await self._await_stretch_cluster(job, table)
        else:
            await self.settle(job, table)

    async def settle(self, job: JobRow, table: TableDescription) -> None:
        """End a job after all partitions have got the table's rules, and let the statuses follow."""
        changed = table
        if table.time_to_live is not None and table.time_to_live.is_changing:
            changed = replace(changed, time_to_live=replace(table.time_to_live, is_changing=False))
        is_free = not self._is_disassociating(job) and not await self.waits_for_others(table)
        if table.status == "UPDATING" and is_free:
            changed = replace(changed, status="ACTIVE")
        known = unchanged(table)
        if changed is not table:
            known = update(replace(changed, version=table.version + 1))
        await self._catalog.write([remove(job), known, *(await self.settled_streams(table))])

    async def _await_stretch_cluster(self, job: JobRow, table: TableDescription) -> None:
        """End a replica row's job once its streams are settled. The row is UPDATING for as long as it has the job.

        `admin.control.strong_tables` writes the statuses of both.
        """
        if settled := await self.settled_streams(table):
            await self._catalog.write([unchanged(table), *settled])
        streams = await self._streams(table.table_id, is_remote=True)
        if any(row.status in ("ENABLING", "DISABLING") for row in streams):
            raise Waits("the stretch cluster is changing the stream")
        await self._catalog.write([remove(job)])

    def _is_disassociating(self, own: JobRow) -> bool:
        """Whether another job takes the replica out. ACTIVE with replicas would say that it has failed."""
        return not DISASSOCIATE.matches(own) and any(
            DISASSOCIATE.matches(job) and (job.table_id, job.step) == (own.table_id, Step.COPY)
            for job in self._catalog.view.jobs.values()
        )

    async def waits_for_others(self, table: TableDescription) -> bool:
        """Whether the table is UPDATING because of a replica or an index, whose job says when it is over."""
        return _waits_for_region(table) or await self.waits_for_index(table)

    async def waits_for_index(self, table: TableDescription) -> bool:
        """Whether the table is UPDATING because of an index: then the index's job says when it is over."""
        for index in table.global_indexes:
            if index.status == "DELETING":
                kind, steps = DELETE_INDEX, DELETE_INDEX_STEPS
            elif index.status == "CREATING" and not index.is_backfilling:
                kind, steps = CREATE_INDEX, CREATE_INDEX_STEPS
            else:
                continue
            row = await self._catalog.fetch(JobRow, kind.job_id(table.table_id, index.number))
            if row is not None and row.step in steps:
                return True
        return False

    # --- delete ---

    async def delete(self, job: JobRow) -> JobRow | None:
        """Close a table's partitions, and delete its row.

        While a stream of the table can be read, its own partitions stay. One that cannot be closed yet keeps the
        job, but not the table.
        """
        table = await self._catalog.fetch_table(job.table_name)
        if table is not None and (table.table_id, table.status) != (job.table_id, "DELETING"):
            table = None
        if table is not None and AWAITS_DESTINATIONS in job.args:
            await self._await_destinations(job)
        await self._partitions.wait_for_splits(job.table_id)
        if table is not None and table.converts_to and await self._is_owed(job):
            # After a key conversion, triggers move on when they have read the old shards to their ends.
            await self._partitions.configure(table)
            ending = [row for row in await self._streams(job.table_id) if row.status != "DISABLED"]
            if ending:
                await self._catalog.write([update(self._disabled(row)) for row in ending])
            await self._await_destinations(job)
        rows = await self._catalog.fetch_partitions(job.table_id)
        streams = await self._streams(job.table_id)
        last: list[RowWrite] = [] if table is None else [remove(table)]
        if streams and table is not None:
            if "rules_version" not in job.args:
                # Newer rules than any before: they close the shards, and nothing feeds indexes or expires.
                version = table.rules_version + 1
                args = {**job.args, "rules_version": version}
                following = replace(job, args=args, version=job.version + 1)
                newer = replace(table, rules_version=version, version=table.version + 1)
                await self._catalog.write([update(following), update(newer)])
                return following
            # Other regions keep their replicas, so the deletion of these items is not replicated.
            closing = replace(table, replication=None)
            if table.key_refusal:
                # A locked table cannot commit its intents. With a fence, its leaders do not wait for them.
                closing = replace(closing, is_fenced=True)
            await self._partitions.configure(closing)
            ending = [row for row in streams if row.status != "DISABLED"]
            last += [update(self._disabled(row)) for row in ending]
            if not ending:
                # Were the last one gone by now, nobody would close what stays (`stream_reconciler`).
                last.append(unchanged(max(streams, key=lambda row: row.disabled_ms or 0)))
        if streams:
            rows = [row for row in rows if row.index]
        try:
            await self._partitions.close(rows)
        except NotYet as error:
            if last or waiting_reason(job) != str(error):
                await self._catalog.write([update(with_waiting_reason(job, str(error))), *last])
            raise
        await self._catalog.write([remove(job), *last])
        return None

    async def _is_owed(self, job: JobRow) -> bool:
        """Whether a destination needs the partitions of a deleted strong replica, or of a converted table."""
        await self._catalog.catch_up()
        rows = self._catalog.view.rows
        for row in rows(DestinationRow).values():
            state = rows(TriggerState).get(row.id)
            # One without an origin was never ACTIVE, so it is owed nothing.
            has_begun = row.table_id == job.table_id and state is not None and state.origin
            is_running = row.is_enabled or not is_in_force(row, state)
            if is_running and (
                (has_begun and AWAITS_DESTINATIONS in job.args)
                or row.former_table_id == job.table_id
            ):
                return True
        return False

    async def _await_destinations(self, job: JobRow) -> None:
        """Raise `Waits` while such a destination has neither finished nor been disabled."""
        if await self._is_owed(job):
            reason = "its streaming destination has not got the last changes yet"
            if waiting_reason(job) != reason:
                await self._catalog.write([update(with_waiting_reason(job, reason))])
            raise Waits(reason)


def _waits_for_region(table: TableDescription) -> bool:
    """Whether the table is UPDATING because of a replica: then that one's job says when it is over."""
    if table.is_copied and not table.converts_to:
        return True
    replicas = () if table.replication is None else table.replication.replicas
    return any(replica.status in ("CREATING", "DELETING") for replica in replicas)


def wanted_partitions(table: TableDescription, on_demand: int = 1) -> dict[int, int]:
    """Return the initial number of partitions of a table (0) and of each global index; see `initial_partitions`."""
    counts = {0: initial_partitions(table, on_demand)}
    return counts | {i.number: index_partitions(table, i, on_demand) for i in table.global_indexes}


def index_partitions(table: TableDescription, index: GlobalIndex, on_demand: int = 1) -> int:
    """Return an index's initial number of partitions: what its throughput needs, and at least the table's tag."""
    if not index.partition_keys:
        return 1  # all its entries have one hash
    of_index = replace(
        table,
        tags=tuple(tag for tag in table.tags if tag[0] != PARTITIONS_TAG),
        read_units=index.read_units,
        write_units=index.write_units,
        warm_read_units=index.warm_read_units,
        warm_write_units=index.warm_write_units,
        is_warm_asked=index.is_warm_asked,
    )
    needed = initial_partitions(of_index, on_demand)
    is_tagged = of_index.tags != table.tags
    return max(needed, initial_partitions(table)) if is_tagged else needed
