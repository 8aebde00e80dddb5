"""The options of a storage node."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from raft.group import Settings
from runtime.access.secret_cipher import MasterKeys
from runtime.settings import general as settings
from runtime.settings.backups import ARCHIVE_BACKLOG_MAX, ARCHIVE_COPY_RATE, ARCHIVE_INTERVAL
from runtime.settings.history import HISTORY_DAYS
from runtime.settings.placement import HOST_NAME, ROUND_TRIP
from runtime.settings.setting import set_by
from storagenode.joining.bootstrap import InitialNode


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """What a person decides of a node.

    Attributes:
        name: Stable name.
        az: Availability zone.
        link_listen: Address for links.
        grpc_listen: Address for gRPC.
        metrics_listen: Address for `/metrics`.
        initial_cluster: Nodes that form, or formed, the first cluster.
        host_name: The machine that it shares with other nodes; empty: none.
        round_trip_ms: The longest round trip between two zones.
        advertise: Link address under which others reach this node; None: where it listens.
        item_collection_size_max: Bytes of an item collection in a table with local indexes.
        scrub_interval_s: How often the replicas of each partition are compared; 0: never.
        snapshot_rate: Bytes per second of snapshots sent, and as many received; 0: no limit.
        vector_memory_mb: The most memory for the vectors that are searched.
        disk_reserve: Bytes of free space that are kept for the catalog and for deletions; 0: none.
        held_log_percent: The share of the disk for log entries that other replicas lack.
        eventual_read_lag_s: How old eventual reads are, on purpose; 0: as new as can be.
        stream_retention_s: How long records of streams can be read.
        stream_shard_age_s: After how long a stream's shard is closed and the next one opened.
        deletion_pause_s: How long nothing is deleted for its age after a cold start or a restore.
        clock_jump_s_max: How far the cluster's time follows clocks that jump ahead; 0: no limit.
        ttl_interval_s: How often expired items are looked for.
        transaction_tokens_s: How long tokens of transactions that were done are remembered at least.
        backfill_rate: Items per second that are read to fill new global indexes; 0: no limit.
        index_backlog_max: Changes that a global index may be behind before writes to its table are refused.
        region_copy_rate: Bytes per second that are copied to and from other regions; 0: no limit.
        region_repair_interval_s: How often global tables are repaired from other regions; 0: only on request.
        region_backlog_max: Changes that a partition keeps for a region that is away.
        region_deletions_max: Bytes of tombstones that the node keeps for other regions; 0: a share of its disk.
        archive_interval_s: How often a partition writes its changes to the backup store.
        archive_copy_rate: Bytes per second that are read for base copies; 0: no limit.
        archive_backlog_max: Changes that a partition keeps while the backup store is away.
        partition_read_units: That a replica serves in a second; 0: no limit.
        partition_write_units: That a partition takes in a second; 0: no limit.
        enforces_throughput: Whether requests beyond that are refused, or only counted.
        keep_damaged: Stop on damage, instead of starting again as a new disk.
        recovery_mode: Whether the node runs only for `quorate recover`, without its usual flags.
        encrypts: Whether a cluster that this node founds encrypts. It then founds none without a master key.
        refuses_plain: Whether it ends rather than serve a plain cluster, as `--encryption on` asks.
        master_keys: Returns the node's master keys.
        checkpoint_bytes: Bytes of applied log after which a checkpoint is taken; None: the usual amount.
        raft: Raft's timing and sizes.
    """

    name: str
    az: str
    link_listen: str
    grpc_listen: str
    metrics_listen: str
    initial_cluster: Sequence[InitialNode]
    host_name: str = set_by(HOST_NAME)
    round_trip_ms: int = set_by(ROUND_TRIP)
    advertise: str | None = set_by(settings.ADVERTISE)
    item_collection_size_max: int = set_by(settings.ITEM_COLLECTION_SIZE_MAX)
    scrub_interval_s: float = set_by(settings.SCRUB_INTERVAL)
    snapshot_rate: int = set_by(settings.SNAPSHOT_RATE)
    vector_memory_mb: int = set_by(settings.VECTOR_MEMORY_MB)
    disk_reserve: int = set_by(settings.DISK_RESERVE)
    held_log_percent: int = set_by(settings.HELD_LOG_PERCENT)
    eventual_read_lag_s: float = 0.0
    stream_retention_s: float = set_by(settings.STREAM_RETENTION)
    stream_shard_age_s: float = set_by(settings.STREAM_SHARD_AGE)
    deletion_pause_s: float = set_by(settings.DELETION_PAUSE)
    clock_jump_s_max: float = set_by(settings.CLOCK_JUMP_MAX)
    ttl_interval_s: float = set_by(settings.TTL_INTERVAL)
    backfill_rate: float = set_by(settings.BACKFILL_RATE)
    index_backlog_max: int = set_by(settings.INDEX_BACKLOG_MAX)
    region_copy_rate: int = set_by(settings.REGION_COPY_RATE)
    region_repair_interval_s: float = set_by(settings.REGION_REPAIR_INTERVAL)
    region_backlog_max: int = set_by(settings.REGION_BACKLOG_MAX)
    region_deletions_max: int = set_by(settings.REGION_DELETIONS_MAX)
    archive_interval_s: float = set_by(ARCHIVE_INTERVAL)
    archive_copy_rate: int = set_by(ARCHIVE_COPY_RATE)
    archive_backlog_max: int = set_by(ARCHIVE_BACKLOG_MAX)
    transaction_tokens_s: float = set_by(settings.TRANSACTION_TOKENS)
    partition_read_units: float = set_by(settings.PARTITION_READ_UNITS)
    partition_write_units: float = set_by(settings.PARTITION_WRITE_UNITS)
    enforces_throughput: bool = True
    keep_damaged: bool = set_by(settings.KEEP_DAMAGED)
    recovery_mode: str = set_by(settings.RECOVERY_MODE)
    history_days: int = set_by(HISTORY_DAYS)
    encrypts: bool = True
    refuses_plain: bool = False
    master_keys: MasterKeys = tuple
    checkpoint_bytes: int | None = None
    raft: Settings = field(default_factory=Settings)

    @property
    def is_in_service(self) -> bool:
        """Whether the node works on its own accord: it joins, trims, expires, archives and rewrites files.

        All of that depends on flags, which a node that `quorate recover` has started does not have.
        """
        return self.recovery_mode == settings.NO_RECOVERY

    @property
    def meets_peers(self) -> bool:
        """Whether the node replicates. Otherwise it only reads its own log again, and reports what it has."""
        return self.recovery_mode != settings.SURVEY
