"""What a process has, or how it is configured: the bits of `messages.Hello.features`.

A peer closes a link on a message that it does not know, and refuses a log entry of a newer form. So a sender checks
the peer's bits before it sends what the previous release may lack. A bit is never reused. Some bits have no reader
here, and are set because the previous release tests them.
"""

from typing import Final

SHARED_GROUPS: Final = 1 << 0
"""The storage node can hold partitions in shared groups (`storagenode.groups`)."""

ROUTES: Final = 1 << 2
"""The storage node reports leaders and forwards requests (`route_messages`), and honours `Hello.acts_for`."""

JOINT_TRANSACTIONS: Final = 1 << 3
"""The storage node knows the step JOINT (`transaction_messages`)."""

TRACES: Final = 1 << 4
"""The storage node makes spans, and takes `messages.Traced` and `trace_messages`. Not set without a collector."""

RECOUNTS: Final = 1 << 8
"""The storage node corrects the counters that a split has estimated (`storagenode.repair.recounting`)."""

DISK_RESERVE: Final = 1 << 9
"""The storage node takes `group_messages.DiskFull`."""

SHARED_VECTORS: Final = 1 << 14
"""The storage node takes `vector_messages.VectorsKept`, and answers searches that its leader relays."""

INSPECTIONS: Final = 1 << 15
"""The process, of any role, takes `inspection_messages.Inspect`. A storage node also relays it."""

TIMED_SHARD_IDS: Final = 1 << 16
"""The router or admin honours the catalog's setting of that name (`runtime.streams.stream_ids`). It also honours
quarantines, which came with the same release."""

USES_STRETCH: Final = 1 << 17
"""The router or admin was started with `--stretch-catalog`."""

OF_A_REGION: Final = 1 << 20
"""The process belongs to a region, and only uses this cluster, the stretch cluster. It is not listed as one of
this cluster's processes."""

CLUSTER_TIME: Final = 1 << 21
"""The storage node answers `clock_messages.AskTime`."""

DISK_REPORTS: Final = 1 << 24
"""The storage node takes `disk_messages.DiskReport`."""

HEALTH: Final = 1 << 22
"""The storage node takes `health_messages`."""

KEYED_DIGESTS: Final = 1 << 25
"""The router or admin knows tables with a secret (`datamodel.items.key_encoding`)."""
