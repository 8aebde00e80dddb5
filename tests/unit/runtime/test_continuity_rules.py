"""Which disks and which catalogs continue the history that a process has seen."""

import msgspec
import pytest

from catalog.rows import RECOVERY_SHIFT
from proto.wire.feed_messages import FeedPage, FeedRecord
from proto.wire.messages import Hello
from runtime.cluster.continuity_rules import DiskState, LastChange, disk_state, why_broken


def hello(batch: int, node_id: str = "n.1", **runs: int) -> Hello:
    return Hello(1, "c", "storagenode", node_id, "n", "az", runs=tuple(runs.items()), batch=batch)


@pytest.mark.parametrize(
    ("now", "state"),
    [
        (hello(20, a=0, b=10), DiskState.UNCHANGED),
        (hello(19, a=0, b=10), DiskState.GONE_BACK),
        (hello(99, a=0, b=10, c=20), DiskState.RESTARTED),
        (hello(99, b=10, c=20), DiskState.RESTARTED),
        (hello(99, a=0, b=10, c=19, d=50), DiskState.GONE_BACK),
        (hello(99, a=0, c=10), DiskState.GONE_BACK),
        (hello(99, c=20), DiskState.UNRELATED),
        (hello(99, "n.2", a=0, b=10), DiskState.UNRELATED),
    ],
)
def test_a_disk_must_have_every_run_and_batch_that_was_heard_of(now, state):
    assert disk_state(hello(20, a=0, b=10), now) is state


def test_the_hello_of_an_older_release_makes_no_disk_suspect():
    stored = msgspec.msgpack.encode(
        [1, 1, "c", "storagenode", "n.1", "n", "az", "", "", 3, 0, "", "h"]
    )
    older = msgspec.msgpack.decode(stored, type=Hello)
    assert disk_state(hello(20, a=0), older) is DiskState.UNCHANGED
    assert disk_state(older, hello(20, a=0)) is DiskState.RESTARTED


def page_with(timestamp: int) -> FeedPage:
    return FeedPage(1, [FeedRecord(50, b"k", None, b"{}", timestamp)], 50)


EMPTY, TRIMMED = FeedPage(1, [], 49), FeedPage(1, [], 20_000, trimmed=True)


@pytest.mark.parametrize(
    ("end", "page", "disk", "is_broken"),
    [
        (50, page_with(7), DiskState.RESTARTED, False),
        (49, page_with(7), DiskState.RESTARTED, False),
        (90, page_with(8), DiskState.RESTARTED, True),
        (50, page_with(7), DiskState.GONE_BACK, True),
        (49, EMPTY, DiskState.UNCHANGED, True),
        (50, EMPTY, DiskState.UNCHANGED, None),
        (20_000, TRIMMED, DiskState.RESTARTED, False),
        (20_000, TRIMMED, DiskState.UNRELATED, True),
        (1 << RECOVERY_SHIFT, TRIMMED, DiskState.UNRELATED, False),
    ],
)
def test_a_catalog_must_have_the_last_change_that_was_followed(end, page, disk, is_broken):
    reason = why_broken(LastChange(50, 7), end, page, disk, has_suspects=disk.is_suspect)
    assert (None if reason is None else bool(reason)) is is_broken
