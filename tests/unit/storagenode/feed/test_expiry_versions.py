"""An expiry in a global table removes the version that expired, in every region, and no later one."""

import pytest

from proto.wire.feed_messages import CAUSE_EXPIRY
from proto.wire.messages import Write
from proto.wire.region_messages import SentTo
from storagenode.replicas.leading.versions import AHEAD_MAX_US
from storagenode.replicas.versions import expiry_version
from storagenode.workers.regions.batches import next_batch
from tests.unit.storagenode.feed.test_replication import (
    THERE,
    Sending,
    configure,
    run,
    source,
)
from tests.unit.storagenode.feed.test_versions import Region, delete, key, put, value


def expire(region, version):
    versions = [expiry_version(version, {9, region.number})]
    write = Write(region.next_id(), 7, b"", [delete("a")], cause=CAUSE_EXPIRY, versions=versions)
    region.replica.on_write(region.link, write)
    region.environment.turn()
    region.settle()
    region.link.take()


def expired():
    region = Region()
    region.receive([(put("a", 1), (500, 9))])
    expire(region, (500, 9))
    return region


def sent(batch):
    return [(each.timestamp, each.region, each.is_deleted) for each in batch.versions()]


@pytest.mark.parametrize(
    ("number", "regions", "expected"),
    [
        (9, {9, 20}, (5, 10)),
        (9, {9, 10}, (5, 11)),
        (0xFFFE, {0xFFFE}, (5, 0xFFFF)),
        (0xFFFF, {0xFFFF, 1}, (6, 2)),
    ],
)
def test_its_version_is_the_next_that_no_write_can_have(number, regions, expected):
    assert expiry_version((5, number), regions) == expected


@pytest.mark.parametrize(("timestamp", "expected"), [(499, None), (500, None), (501, 2)])
def test_only_a_later_version_brings_the_item_back(timestamp, expected):
    region = expired()
    region.receive([(put("a", 2), (timestamp, 9))])
    assert value(region, "a") == expected


def test_a_write_in_the_same_log_entry_stays():
    region = Region()
    region.receive([(put("a", 1), (500, 9))])
    region.write(put("a", 2))
    expire(region, (500, 9))
    assert value(region, "a") == 2


def test_an_item_with_a_stamp_in_the_future_expires():
    region = Region()
    region.wall += 2 * AHEAD_MAX_US
    region.written(put("a", 1))
    region.wall -= 2 * AHEAD_MAX_US
    expire(region, region.items()[key("a")][1:])
    assert value(region, "a") is None


def test_the_feed_has_its_real_time_and_other_regions_get_its_version():
    region = expired()
    assert region.feed()[-1].timestamp >= region.wall > 501
    assert sent(next_batch(region.engine, source(region), SentTo(THERE, 0))) == [(500, 10, True)]


def test_one_that_a_split_has_taken_away_counts_as_skipped():
    async def work():
        sending = Sending()
        here = sending.here
        configure(here, b"1")
        here.written(put("a", 1))
        expire(here, here.items()[key("a")][1:])
        here.replica.end = key("a")
        await sending.until(lambda: not sending.figures()[0])
        assert here.replica.feed.sent_to(THERE).skipped_us
        await sending.end()

    run(work)
