"""What senders do only for a replica that cannot pull, because its region or this one runs an older release.

Such a replica gets a copy of all items and deletions, whoever wrote them: when it is new, when `RegionRule.let_go`
changes, and in place of a dropped backlog. All copies of a node share one rate limit, but changes do not wait.
"""

from typing import Final

from datamodel.catalog.global_tables.members import members_of
from datamodel.catalog.global_tables.watching import WATCH, Watch, state_of
from datamodel.catalog.job_kinds import RECOVER_TABLE, REPLICATE, Step
from datamodel.catalog.regions import Replication
from datamodel.items.key_encoding import ITEMS_PART, part_of, part_start
from datamodel.items.stored_items import open_record, record_region, record_timestamp
from proto.wire.region_messages import COPY_DONE
from runtime.cluster.catalog_view import CatalogView
from storagenode.engines.engine import DATA, DELETED, View, data_range, deleted_range
from storagenode.replicas.versions import deleted_version
from storagenode.workers.regions.batches import RegionBatch, Source
from storagenode.workers.regions.pace import COPIED_BYTES_MIN

PAGE_ITEMS: Final = 200
PASSED_OVER_BYTES: Final = 64
"""Bytes that an item counts for if it is only scanned."""
PAGE_LOOKS: Final = 2000
LOOK_BYTES: Final = 2 << 10
"""A large record counts as one more scanned record for each multiple of this size."""


def is_too_new(view: CatalogView, table_id: int, replication: Replication, region: str) -> bool:
    """Return whether an older admin still waits for two heartbeats to follow the creation of a region's replica.

    Until then it would not notice that the region has lost the replica, with all that was copied to it.
    """
    there = replication.replica(region)
    if there is None or there.status != "CREATING" or members_of(replication):
        return False
    watch = state_of(view.settings.get(WATCH + region), Watch)
    if watch.stage or not watch.beat:
        return False
    return any(
        job.step == Step.SHARE or job.args.get(f"beat/{region}") in (watch.beat, watch.beat - 1)
        for job in view.jobs.values()
        if job.table_id == table_id and REPLICATE.matches(job)
    )


def is_recovering(view: CatalogView, table_id: int) -> bool:
    """Return whether the other regions are yet to be told that `quorate recover` has set a table back.

    Its partitions can have items whose deletion an older region has forgotten, and must not send until then.
    """
    job = view.jobs.get(RECOVER_TABLE.job_id(table_id))
    return job is not None and job.step not in (Step.LINK, Step.SETTLE)


def take_page(view: View, source: Source, batch: RegionBatch, since: int, bytes_max: int) -> int:
    """Add the items behind `batch.copied`, then deletions. Return the bytes that they count for in the rate limit.

    With a time stamp `since`, only items that were written here after it are added, and all deletions.

    Raises:
        EngineFailure, Corruption: They cannot be read.
    """
    count = looks = counted_bytes = 0
    ranges = (data_range(source.start, source.end), deleted_range(source.start, source.end))
    for start, end in ranges:
        if batch.copied >= end:
            continue
        cursor = view.walk(max(start, batch.copied + b"\0"), end)
        try:
            for found, record in cursor:
                if record is None:
                    batch.copied = found
                    return counted_bytes
                prefix, key = found[:1], found[1:]
                if prefix == DATA and part_of(key) != ITEMS_PART:
                    cursor.skip_to(part_start(found, ITEMS_PART, len(DATA)))
                    continue
                if prefix == DELETED:
                    body = None
                    timestamp, region = deleted_version(record)
                else:
                    body = open_record(record)
                    timestamp, region = record_timestamp(record), record_region(record)
                batch.copied = found
                looks += 1 + len(record) // LOOK_BYTES
                # No deletion is passed over: an expiry's version tells neither when nor where it was made.
                is_sent = timestamp <= since or region not in (0, source.region)
                if since and is_sent and prefix == DATA:
                    counted_bytes += PASSED_OVER_BYTES
                    if looks >= PAGE_LOOKS:
                        return counted_bytes
                    continue
                if prefix == DELETED:
                    # (An item that came later says more; one of the same log entry has the same version.)
                    if view.get(DATA + key) is None:
                        batch.take(key, (timestamp, region or source.region), None)
                else:
                    batch.take(key, (timestamp, region or source.region), body)
                counted_bytes += max(len(found) + len(record), COPIED_BYTES_MIN)
                count += 1
                if count >= PAGE_ITEMS or batch.size_bytes >= bytes_max:
                    return counted_bytes
        finally:
            cursor.close()
    batch.copied = COPY_DONE
    return counted_bytes
