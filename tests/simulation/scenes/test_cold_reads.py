"""Whole clusters in which reads wait for the disk, and complete late and out of order."""

from collections.abc import Callable

from proto.wire.transaction_messages import JOINT
from storagenode.groups.generations import ALONE
from tests.simulation.clusters.mutations.harms import COLD_READS
from tests.simulation.planted import planted
from tests.simulation.running import reach
from tests.simulation.scenes.counters import Counters, Json, addition


def test_clients_are_told_the_truth_whenever_reads_end() -> None:
    with planted(COLD_READS):
        reach("clusters", *(f"cold reads: {kind}" for kind in ("items", "pages", "writes")))


def begin_cold_transaction(counters: Counters) -> tuple[list[tuple[int, Json]], Callable[[], None]]:
    """Send a transaction whose second item is cold. Return the list for its reply, and what ends its wait."""
    node, replica = counters.leader(counters.high)
    jobs: list[Callable[[], None]] = []
    node.product.node.disk_waits.threads.run = lambda _, *job: jobs.extend(job)
    replica.leadership.held._reader._cold_reads = 1
    counters.steps = []
    replies = counters.begin("TransactWriteItems", counters.transaction())
    counters.wait(lambda: jobs)
    return replies, lambda: node.post(lambda: [each() for each in jobs])


def test_a_cold_transaction_holds_up_no_write_and_is_still_one_entry(counters: Counters) -> None:
    replies, end_wait = begin_cold_transaction(counters)
    assert counters.call("UpdateItem", addition(counters.low))[0] == 200
    assert (replies, counters.values()) == ([], (2, 1))
    end_wait()
    counters.wait(lambda: replies)
    assert (replies[0][0], counters.steps, counters.values()) == (200, [JOINT], (3, 2))


def test_a_cold_transaction_is_done_once_if_a_partition_leaves_during_its_wait(
    counters: Counters,
) -> None:
    replies, end_wait = begin_cold_transaction(counters)
    counters.move(counters.high, ALONE)
    end_wait()
    counters.wait(lambda: replies)
    assert (replies[0][0], counters.values()) == (200, (2, 2))
