"""Two regions are compared: their partitions' leaders answer, whatever is between them is a call."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from admin.control.regions.comparing import TIMEOUT_S, Difference, compare
from catalog.regions import region_number
from catalog.rows import PartitionRow
from cli.regions.running import comparison_lines
from datamodel.items.key_encoding import partition_bounds
from proto import admin_pb2
from proto.wire.messages import PUT, Action, Stats, StatsReply
from proto.wire.region_messages import COPY_DONE, AskVersions, SentTo
from runtime.cluster.catalog_view import PartitionList
from runtime.cluster.item_versions import VersionReader
from storagenode.workers.regions.version_pages import VersionPages
from tests.unit.storagenode.feed.test_versions import NAMES, TABLE, Region, delete, key, put

HERE, THERE = NAMES[:2]


class Compared(Region):
    """A region, and how `admin` reads it."""

    def __init__(self, name):
        super().__init__(name)
        self.unsent = 0
        self.is_copied = True
        self.pages = VersionPages(self.engine, self.replica._round.flush)
        bounds = partition_bounds(TABLE, 1)
        rows = PartitionList([PartitionRow(7, TABLE, *bounds, 1, ())])
        view = SimpleNamespace(partitions=lambda *_: rows, tables_by_id={}, rows=lambda _kind: {})
        catalog, table = SimpleNamespace(view=view), SimpleNamespace(table_id=TABLE)
        self.reader = VersionReader(catalog, self, table, lambda: 0.0, no_sleep)

    async def request(self, request, _timeout, _leader=True):
        if isinstance(request, Stats):
            other = THERE if self.name == HERE else HERE
            sent = [SentTo(other, 1, COPY_DONE if self.is_copied else b"")]
            return StatsReply(0, 0, 0, sent=sent, unsent=[self.unsent])
        assert isinstance(request, AskVersions)
        self.pages.answer(self.replica, self.link, request)
        (answer,) = self.link.take()
        return answer

    # as `Remote`

    async def digests(self, ranges):
        found = [await self.reader.digest(each.start, each.end, 500) for each in ranges]
        return [(each.items, each.digest) for each in found]

    def __getattr__(self, name):
        if name in ("states", "listed", "oldest_unsent"):
            return getattr(self.reader, name)
        raise AttributeError(name)


async def no_sleep(_seconds):
    pass


class Pair:
    """Both regions, with the same 1,200 items."""

    def __init__(self):
        self.here, self.there = Compared(HERE), Compared(THERE)
        self.seconds = 0.0
        self.rounds = []
        for first in range(0, 1200, 300):
            self.here.written(*(put(f"k{n}", n) for n in range(first, first + 300)))
        self.there.receive(self.here.new_versions())

    def pass_on(self):
        for version in self.here.new_versions():
            self.there.receive([version])
        for version in self.there.new_versions():
            self.here.receive([version])

    async def sleep(self, seconds):
        self.seconds += seconds
        if self.rounds:
            self.rounds.pop(0)()

    def compare(self):
        async def work():
            sides = {HERE: self.here.reader, THERE: self.there.reader}
            told = compare(
                self.here.reader,
                self.there,
                (HERE, THERE),
                sides,
                lambda: self.seconds,
                self.sleep,
            )
            found = [each async for each in told][-1]
            assert found.is_done
            return found

        return asyncio.run(work())


def own(name):
    return key(name)[10:]


def test_the_same_items_are_identical():
    pair = Pair()
    pair.there.written(delete("k5"))
    pair.pass_on()
    found = pair.compare()
    assert (found.items, found.settled, found.differences) == (1199, 0, [])
    assert pair.seconds == 0, "nothing was looked at again"


def test_real_differences_are_told_by_kind():
    pair = Pair()
    pair.here.written(put("only here", 1))
    pair.there.written(put("only there", 1))
    pair.here.written(put("k1", "x"))
    pair.there.written(put("k2", "x"))
    pair.there.written(delete("k3"))
    # Whatever the versions say: two regions of which one has spoilt an item.
    stamp = 10_000, region_number(HERE)
    pair.here.receive([(put("spoilt", 1), stamp)])
    pair.there.receive([(put("spoilt", 2), stamp)])
    found = pair.compare()
    assert {(each.key, each.kind) for each in found.differences} == {
        (own("only here"), "missing"),
        (own("only there"), "surplus"),
        (own("k1"), "older"),
        (own("k2"), "newer"),
        (own("k3"), "missing"),
        (own("spoilt"), "other"),
    }
    assert all(each.is_real for each in found.differences)
    assert found.settled == 0


def test_what_is_on_its_way_is_settled_also_while_it_is_written_on():
    pair = Pair()
    pair.here.written(put("late", 1))
    pair.here.written(put("hot", 1))
    pair.here.unsent = 1

    def go_on():
        pair.pass_on()
        pair.here.written(put("hot", 2))

    pair.rounds = [lambda: None, lambda: pair.here.written(put("hot", 3)), go_on]
    found = pair.compare()
    assert (found.settled, found.differences) == (2, [])


def test_a_region_that_is_behind_proves_nothing():
    for is_copied in (True, False):
        pair = Pair()
        pair.here.written(put("late", 1))
        pair.here.unsent, pair.here.is_copied = 1, is_copied
        assert pair.compare().differences == [Difference(own("late"), "missing", False)]
        assert pair.seconds >= TIMEOUT_S


def test_a_region_without_items_differs_in_all():
    pair = Pair()
    pair.there = Compared(THERE)
    found = pair.compare()
    assert found.is_cut
    assert len(found.differences) == 1000
    pair.here, pair.there = Compared(HERE), pair.here
    pair.there.name = THERE
    assert pair.compare().is_cut


def test_sets_have_no_order():
    pair = Pair()
    stamp = 10_000, region_number(HERE)
    for region, members in ((pair.here, ["a", "b"]), (pair.there, ["b", "a"])):
        body = json.dumps({"pk": {"S": "s"}, "v": {"SS": members}}).encode()
        region.receive([(Action(PUT, key("s"), body, 9), stamp)])
    assert pair.compare().differences == []


@pytest.mark.parametrize(
    ("found", "lines"),
    [
        ({"items": 7, "is_done": True}, ["t in eu: 7 items, identical"]),
        ({"items": 7, "settled": 2}, ["t in eu: 7 items, identical (2 were on their way)"]),
        ({"error": "away"}, ["t in eu: not compared to the end: away"]),
        (
            {
                "items": 7,
                "is_cut": True,
                "differences": [{"key": "{}", "kind": "missing", "is_real": True}, {"key": "1", "kind": "older"}],
            },
            [
                "t in eu: 7 items, 2 differ",
                "  {}: is missing there",
                "  1: is an older one there; a change may be on its way: the region is behind",
                "  and there are more: these are the first ones",
            ],
        ),
    ],
)  # fmt: skip
def test_what_is_said(found, lines):
    assert list(comparison_lines("t", admin_pb2.RegionComparison(region="eu", **found))) == lines


@pytest.mark.parametrize("is_unsent", [True, False])
def test_a_missing_expiry_is_real_only_if_nothing_is_left_to_send(is_unsent):
    pair = Pair()
    _, timestamp, number = pair.here.items()[key("k1")]
    pair.here.receive([(delete("k1"), (timestamp, number + 1))])
    pair.here.unsent = timestamp + 1_000_000 if is_unsent else 0
    assert pair.compare().differences == [Difference(own("k1"), "surplus", not is_unsent)]
