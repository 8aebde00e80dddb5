"""What a partition tells its archive of other regions' writes, and other regions of its own."""

import pytest

from catalog.regions import region_number
from proto.wire.archive_messages import Watermark
from proto.wire.feed_messages import GlobalIndexRule
from storagenode.workers.archive.origins import Watermarks, origin_of
from tests.unit.storagenode.feed.test_versions import END, NAMES, START, Region, delete, put

PEER = NAMES[1]
NUMBER = region_number(PEER)


def origins(region, owned=(START, END)):
    rule = region.replica.feed.rules.replication
    return [origin_of(region.engine, each, rule, owned) for each in region.feed()]


def test_a_change_has_its_versions_stamp_or_that_of_a_newer_one():
    region = Region()
    region.receive([(put("a", 1), (5, NUMBER)), (put("b", 1), (6, NUMBER))])
    assert origins(region) == [(5, PEER), (6, PEER)]
    region.receive([(delete("b"), (8, NUMBER))])
    assert origins(region) == [(5, PEER), (8, PEER), (8, PEER)]


def test_an_expiry_and_an_item_that_a_split_took_count_from_their_arrival():
    region = Region()
    region.receive([(put("a", 1), (5, NUMBER))])
    assert origins(region, (START, START)) == [(region.feed()[0].timestamp, "")]
    region.receive([(delete("a"), (5, NUMBER + 1))])
    assert origins(region) == [(each.timestamp, "") for each in region.feed()]


@pytest.mark.parametrize("archive", ["", "folder"])
@pytest.mark.parametrize("indexes", [[], [GlobalIndexRule(2, "by-v", [("v", "N")])]])
def test_only_an_archived_partition_records_versions_that_change_nothing(archive, indexes):
    region = Region(archive=archive, global_indexes=indexes)
    region.receive([(put("a", 1), (5, NUMBER))])
    actions = put("a", 1), delete("absent"), put("b", 1)
    region.receive([(each, (6, NUMBER)) for each in actions])
    same = [each.key for each in region.feed() if each.is_same]
    assert same == ([each.key for each in actions[:2]] if archive else [])
    assert len(region.feed()) - len(same) == region.replica.item_count == 2


def test_only_a_regions_own_writes_advance_its_written_time():
    region = Region()
    region.receive([(put("a", 1), (5, NUMBER))])
    first_us = region.replica.written_us
    region.receive([(put("a", 2), (first_us + 10, NUMBER))])
    assert region.replica.capture().state.written_us == first_us < region.replica.timestamp
    region.write(put("a", 3))
    region.environment.turn()
    region.settle()
    assert region.replica.capture().state.written_us == region.replica.timestamp
    assert origins(region)[-1] is None


def test_an_idle_partition_keeps_two_watermarks_and_each_segment_begins_with_one():
    told = Watermarks()
    for complete_us, written_us in ((10, 1), (20, 1), (30, 25), (40, 35), (15, 1)):
        told.add(3, Watermark(complete_us, written_us))
    told.add(5, Watermark(50, 45))
    assert told.of_segment(0, 3) == []
    assert told.of_segment(2, 5) == [(1, Watermark(20, 1)), (1, Watermark(40, 35))]
    told.drop(5)
    assert told.of_segment(5, 6) == [(0, Watermark(40, 35)), (0, Watermark(50, 45))]
