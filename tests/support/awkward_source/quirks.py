"""The habits of AWS that trouble a reader. docs/sources/dynamodb.md has the rules behind them."""

from dataclasses import dataclass

HOUR_S = 3600.0


@dataclass(frozen=True)
class Quirks:
    """How awkward the service is. Chances are from 0 to 1, and times are seconds of the service's clock.

    A test may assign `service.quirks = replace(service.quirks, ...)` at any time.

    Attributes:
        shards: The number of shards with which a stream begins.
        empty_pages: The most empty pages in a row before a record that is visible, or before a closed shard's end.
        empty_page_chance: That empty pages precede a record. They also precede a new iterator's first record.
        page_records: The most records in a page. Each page has a random limit up to this.
        ends_with_records: The chance that a closed shard's last records come without a next iterator.
        record_delay_s: The longest time from a write until its record is visible.
        child_delay_s: The longest time from a shard's end until a child is listed. Each child has its own delay.
        empty_listing_chance: That DescribeStream lists no shard at all.
        listings_per_s: The calls of DescribeStream that a second allows.
        rollover_s: The age at which a shard ends and one child takes over.
        retention_s: The age at which records are trimmed. A shard goes that long after its end.
        iterator_s: The age at which an iterator expires.
        has_timestamps: Whether AT_TIMESTAMP is served. Emulators refuse it.
        has_shard_filter: Whether DescribeStream heeds ShardFilter. Emulators ignore it.
        throttle_chance: That a request for items or records is throttled.
        error_chance: That a request gets InternalServerError, before or after it takes effect.
        unprocessed_chance: That a batch leaves some of its keys or items unprocessed.
        page_items: The most items in a page of a scan. Each page has a random limit up to this.
        stale_s: For how long after a write an eventually consistent read shows the item as it was.
        shuffles: Whether attributes and the members of sets come in a random order.
        changing_s: For how long a table is CREATING, and a stream ENABLING or DISABLING.
        time_to_live_interval_s: The time that must pass between two changes of a table's time to live.
        backups_s: For how long after it is ACTIVE a new table refuses UpdateContinuousBackups.
        tags_lock_s: For how long a change of tags refuses the next one.
        policy_pending_s: For how long a change of a policy does not show, and refuses the next one as in use.
        cooldown_s: For how long a change of a policy or of deletion protection throttles the next one.

    The last five are about the longest that were measured (DDB-TABLE-143, 103, 248 and 445, DDB-BACKUP-002).
    """

    shards: int = 4
    empty_pages: int = 3
    empty_page_chance: float = 0.1
    page_records: int = 40
    ends_with_records: float = 0.5
    record_delay_s: float = 0.3
    child_delay_s: float = 2.0
    empty_listing_chance: float = 0.05
    listings_per_s: float = 10
    rollover_s: float = 4 * HOUR_S
    retention_s: float = 24 * HOUR_S
    iterator_s: float = 900.0
    has_timestamps: bool = True
    has_shard_filter: bool = True
    throttle_chance: float = 0.03
    error_chance: float = 0.01
    unprocessed_chance: float = 0.1
    page_items: int = 40
    stale_s: float = 1.0
    shuffles: bool = True
    changing_s: float = 0.3
    time_to_live_interval_s: float = 1872.0
    backups_s: float = 6.2
    tags_lock_s: float = 3.4
    policy_pending_s: float = 2.7
    cooldown_s: float = 15.0


FRIENDLY = Quirks(
    shards=1,
    empty_pages=0,
    page_records=1000,
    ends_with_records=0,
    record_delay_s=0,
    child_delay_s=0,
    empty_listing_chance=0,
    listings_per_s=float("inf"),
    throttle_chance=0,
    error_chance=0,
    unprocessed_chance=0,
    page_items=1000,
    stale_s=0,
    shuffles=False,
    changing_s=0,
    backups_s=0,
    tags_lock_s=0,
    policy_pending_s=0,
    cooldown_s=0,
)
"""Nothing is left to chance but the sizes of pages. A test of one habit starts from here."""
