"""The first stored members, horizon and repairs of a global table keep their meaning. The JSON never changes."""

import json
from pathlib import Path

import msgspec

from catalog.global_tables.ended_replicas import recorded_members
from catalog.global_tables.members import Member, State, members_of, with_member
from catalog.global_tables.repairs import epoch_of, handover_cause, horizon_us
from catalog.regions import Replication
from catalog.stored_rows import parse_row
from storagenode.feed.feed_state import FeedState

STORED = json.loads((Path(__file__).parent / "rows" / "first_members.json").read_text("utf-8"))


def test_members_are_read_and_ranked_as_they_were_stored():
    known = parse_row(STORED["table"]).replication
    assert members_of(known) == {
        "ap-south-1": Member(1, State.ACTIVE, 1, can_repair=False),
        "eu-west-1": Member(2000, State.LEAVING, 3),
        "us-east-1": Member(1000, State.ACTIVE, 1),
    }
    for region, member in members_of(known).items():
        assert (
            with_member(Replication("g", region, ()), region, member).settings[0] in known.settings
        )
    assert (horizon_us(known), handover_cause(known)) == (3_000_000, "job")
    assert recorded_members(parse_row(STORED["ended"])) == {"us-east-1": Member(7, State.GONE, 1)}


def test_a_partition_goes_on_with_its_repair_in_the_same_epoch():
    feed = msgspec.msgpack.decode(bytes.fromhex(STORED["feed"]), type=FeedState)
    rule, epoch = feed.repair_rule, epoch_of(parse_row(STORED["table"]).replication)
    pulled = feed.repairs.pulled_from(*rule.peers)
    assert pulled.last.epoch == pulled.running.epoch == rule.epoch == epoch
    assert (pulled.running.began_us, pulled.cursor) == (8_000_000, b"key")
    assert (feed.repairs.complete_us, rule.horizon_us) == (6_000_000, 3_000_000)
    assert [each.replica_id for each in feed.sent] == [0, 2000]
