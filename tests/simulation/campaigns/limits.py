"""The product's time limits, memories and thresholds, as a seed draws them.

Faults last for seconds, and most of the product's limits are longer, so a run would never see what happens behind
them. No guarantee may rest on any of these values: a short limit may only cost availability.
"""

import random
from contextlib import AbstractContextManager

from tests.simulation.clusters.world import World
from tests.support import thresholds

MEMORY = "storagenode.replicas.request_memory.MEMORY_US"
LIMITS = {
    "admin.control.nodes.CALL_TIMEOUT_S": (0.6,),
    "admin.control.nodes.CHANGE_TIMEOUT_S": (1.0,),
    "admin.control.nodes.SPLIT_TIMEOUT_S": (1.0,),
    "admin.control.tables.partitions.LEADER_TIMEOUT_S": (0.2,),
    "proto.wire.link.HELLO_TIMEOUT_S": (0.6,),
    "proto.wire.transaction_messages.ABANDONED_S": (0.005, 0.1, 2.0),
    "router.routing.joint_routes.APART_S": (0.0, 10.0),
    "router.transactions.write_coordinator.CLEAN_UP_S": (0.05,),
    "runtime.cluster.catalog.FEED_WAIT_MS": (500,),
    "runtime.cluster.client.LAGGING_S": (0.0,),
    "runtime.cluster.routing.forwarding.LINGER_S": (0.01,),
    "runtime.cluster.routing.wheel.ATTEMPT_TIMEOUT_S": (0.3,),
    "storagenode.joining.rollbacks.STORE_S": (0.0,),
    "storagenode.health.judgement.SLOW_AFTER_S": (0.5,),
    "storagenode.health.judgement.STALLED_S": (0.9,),
    "storagenode.health.monitor.POLL_S": (0.3,),
    "storagenode.network.forwarding.IDLE_S": (0.5,),
    "storagenode.replicas.leading.deferred_steps.WAIT_S": (0.0, 0.4),
    "storagenode.replicas.reads.reading.BEHIND_WAIT_S": (0.002,),
    "storagenode.replicas.reads.reading.INTENT_WAIT_S": (0.02,),
    "storagenode.replicas.request_memory.RESULT_BYTES_MAX": (100,),
    "storagenode.repair.recounting.SLICES_PER_SNAPSHOT": (1, 3),
    "storagenode.replicas.splits.HOLD_S": (0.01,),
    "storagenode.serving.splitting.SETTLE_S": (0.0,),
    "storagenode.serving.splitting.TIMEOUT_S": (0.5,),
    "storagenode.snapshots.snapshot_receiving.STALL_S": (1.5,),
    "storagenode.snapshots.snapshot_sending.HELD_S": (1.0,),
    "storagenode.workers.abandoned_transactions.resolver.STEP_TIMEOUT_S": (0.5,),
    "storagenode.workers.expiry.expirer.ANSWER_TIMEOUT_S": (0.3,),
    "storagenode.workers.global_indexes.feeder.BATCH_TIMEOUT_S": (0.6,),
    "storagenode.workers.regions.sender.SEND_TIMEOUT_S": (1.5,),
}
"""The values that a seed may draw in place of the product's own."""

THRESHOLDS = {
    name: extremes
    for name, extremes in thresholds.THRESHOLDS.items()
    if name.startswith(
        (
            "proto.wire.frames",
            "router.items",
            "router.routing",
            "runtime.cluster.groups",
            "runtime.cluster.routing.page_spread",
            "storagenode.replicas.batch_pacing",
            "storagenode.replicas.leading",
            "storagenode.replicas.reads.query_pages",
            "storagenode.replicas.request_memory",
            "storagenode.replicas.write_turns",
        )
    )
}
"""The thresholds on the way of a request through a simulated cluster, which has no HTTP server and no LevelDB."""


def drawn(seed: int) -> dict[str, float]:
    """Return the values that differ from the product's own in the runs of a seed."""
    chance = random.Random(f"limits {seed}")
    share = chance.choice((0.0, 0.15, 0.5))
    values = {MEMORY: chance.choice((200_000, 200_000, 1_500_000))} if seed % 2 else {}
    for name, choices in (LIMITS | THRESHOLDS).items():
        # Each has a generator of its own, so that one more limit does not change what a seed draws for the others.
        own = random.Random(f"{name} {seed}")
        if own.random() < share:
            values[name] = own.choice(choices)
    return values


def drawn_limits(world: World) -> AbstractContextManager[None]:
    """Give the product the limits of the world's seed. Enter this before its processes start."""
    values = drawn(world.seed)
    world.log("LIMITS", values)
    return thresholds.applied(values)
