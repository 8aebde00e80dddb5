"""The table client, on partitions that split when a test says so, and a catalog that hears of it late."""

import itertools
from dataclasses import replace

import pytest

from catalog.rows import PartitionRow
from catalog.stored_rows import row_key
from catalog.tables.encryption import Encryption
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import ITEMS_PART, KeySchema, encode_key, table_range
from proto.wire.messages import (
    PUT,
    Action,
    OutcomeUnknown,
    Page,
    Query,
    Reason,
    Refused,
    Unavailable,
    Write,
    Written,
    WrongPartition,
)
from proto.wire.places import Child
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.pending_request import WrongPartitionInDoubt
from runtime.cluster.table_client import PAUSES_S, WRITE_ACTIONS_MAX, WRITE_BYTES_MAX, TableClient
from tests.support.repairing import in_virtual_time, now

SCHEMA = KeySchema("pk", "S", "sk", "S")
TABLE = TableDescription("items", 300, "uuid", "ACTIVE", SCHEMA, (), "PAY_PER_REQUEST", 0)
START, END = table_range(TABLE.table_id)
LOCKED = replace(TABLE, encryption=Encryption(None, refusal="the key is disabled"), version=9)


def put(number, size=10):
    item = {"pk": {"S": "p"}, "sk": {"S": f"{number:03d}"}}
    return Action(PUT, encode_key(TABLE.table_id, SCHEMA, item), encode_item(item), size)


PUTS = [put(number) for number in range(10)]
BODIES = [each.body for each in PUTS]


class Failed(Exception):
    pass


class Cluster:
    """Is both the catalog and the cluster client of `reach`.

    Attributes:
        before: What happens just before a request, by its number. An answer is given in place of the partition's.
        names_children: Whether a partition that has split says where its keys have gone.
    """

    def __init__(self, actions=PUTS, table=TABLE, names_children=False):
        self.view, self.table, self.names_children = CatalogView(), table, names_children
        self.rows = {1: PartitionRow(1, table.table_id, START, END, 1, ())}
        self.items, self.entries = {each.key: each.body for each in actions}, {}
        self.before, self.children, self.requests, self.applied = {}, {}, [], []
        self.refreshes, self.is_catalog_away = 0, False
        self.next_request_id = (number.to_bytes(16) for number in itertools.count()).__next__
        self.reach = TableClient(self, self, table, Failed)
        for row in (table, self.rows[1]):
            self.view.apply(row_key(row), row)

    def split(self, key):
        row, group = next(each for each in self.rows.values() if each.owns(key)), len(self.rows) + 1
        epoch = row.epoch + 1
        self.rows[row.group] = replace(row, end=key, epoch=epoch, version=row.version + 1)
        self.rows[group] = replace(row, group=group, start=key, epoch=epoch)
        self.children[row.group] = Child(
            group=group, start=key, end=row.end, epoch=epoch, replicas=[]
        )

    async def refresh_table(self, _name):
        self.refreshes += 1
        if self.is_catalog_away:
            raise CatalogUnavailable("no leader")
        for row in self.rows.values():
            self.view.apply(row_key(row), row)
        return self.table

    async def request(self, request, _timeout_s, leader):
        assert leader
        self.requests.append(request)
        event = self.before.get(len(self.requests), lambda: None)
        if not callable(event):
            return event
        event()
        row = self.rows[request.group]
        if isinstance(request, Write):
            if all(row.owns(each.key) for each in request.actions):
                self.applied += request.actions
                return Written(0, [])
        elif row.start <= request.start < request.end <= row.end:
            return self._page(request)
        if self.names_children:
            self.view.apply_split(row.group, self.children[row.group])
        return WrongPartition(0, row.group)

    def _page(self, query):
        assert query.strong
        stored = self.items if query.part == ITEMS_PART else self.items | self.entries
        keys = sorted((k for k in stored if query.start <= k < query.end), reverse=query.reverse)
        bodies = [stored[key] for key in keys[: query.limit or None]]
        last = bodies[-1] if len(bodies) == query.limit else None
        return Page(0, b",".join(bodies), len(bodies), len(bodies), 0, last)

    async def scan(self, start=START, end=END, **options):
        found = []
        while start < end:
            bodies, start, end = await self.reach.page(start, end, 1 << 20, 3, **options)
            found += bodies
        return found


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("at", range(10))
@in_virtual_time
async def test_a_split_between_two_pages_loses_and_repeats_no_item(at, reverse):
    cluster = Cluster()
    cluster.before[2] = lambda: cluster.split(PUTS[at].key)
    assert await cluster.scan(reverse=reverse) == sorted(BODIES, reverse=reverse)
    assert len(cluster.rows) == 2


@pytest.mark.parametrize("reverse", [False, True])
@in_virtual_time
async def test_a_range_keeps_its_bounds_over_partitions(reverse):
    cluster = Cluster()
    for at in (1, 4, 8):
        cluster.split(PUTS[at].key)
    found = await cluster.scan(PUTS[2].key, PUTS[8].key, reverse=reverse)
    assert found == sorted(BODIES[2:8], reverse=reverse)
    assert cluster.refreshes == 1


@in_virtual_time
async def test_a_split_in_the_middle_of_a_write_applies_each_action_once():
    cluster, actions = Cluster(), [put(number) for number in range(250)]
    cluster.before[2] = lambda: cluster.split(actions[150].key)
    assert await cluster.reach.write(actions[::-1]) == []
    assert cluster.applied == actions
    sent = [(each.group, len(each.actions)) for each in cluster.requests]
    assert sent == [(1, 100), (1, 100), (1, 50), (2, 100)]
    assert len({each.request_id for each in cluster.requests}) == 4


@pytest.mark.parametrize(
    ("sizes", "pieces"),
    [
        ([], []),
        ([1] * WRITE_ACTIONS_MAX, [WRITE_ACTIONS_MAX]),
        ([1] * (WRITE_ACTIONS_MAX + 1), [WRITE_ACTIONS_MAX, 1]),
        ([WRITE_BYTES_MAX - 1, 1], [2]),
        ([WRITE_BYTES_MAX - 1, 2], [1, 1]),
        ([WRITE_BYTES_MAX + 1], [1]),
    ],
)
@in_virtual_time
async def test_a_large_write_is_sent_in_pieces(sizes, pieces):
    cluster = Cluster()
    await cluster.reach.write([put(*each) for each in enumerate(sizes)])
    assert [len(each.actions) for each in cluster.requests] == pieces


@in_virtual_time
async def test_a_write_returns_only_the_reasons_of_refused_actions():
    cluster, refused = Cluster(), Reason("ConditionalCheckFailed")
    cluster.before[1] = Written(0, [], reasons=[Reason("None"), refused])
    assert await cluster.reach.write(PUTS[:2]) == [refused]


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (OutcomeUnknown(0, "no answer in time"), "partition 1 of table items may or may not"),
        (WrongPartitionInDoubt(0, 1), "partition 1 of table items may or may not"),
        (Unavailable(0, "no answer in time"), "partition 1 of table items does not answer"),
        (Refused(0, "InternalServerError", "a bug"), "^a bug$"),
    ],
)
@in_virtual_time
async def test_a_write_is_not_repeated_after_other_failures(answer, reason):
    cluster = Cluster()
    cluster.before[1] = answer
    with pytest.raises(Failed, match=reason):
        await cluster.reach.write(PUTS)
    assert len(cluster.requests) == 1


@pytest.mark.parametrize("reverse", [False, True])
@in_virtual_time
async def test_a_partition_that_the_copy_of_the_catalog_lacks_is_looked_up(reverse):
    cluster = Cluster()
    cluster.view.apply(row_key(cluster.rows[1]), None)
    assert await cluster.scan(reverse=reverse) == sorted(BODIES, reverse=reverse)
    assert cluster.refreshes == 1


@in_virtual_time
async def test_the_catalog_is_needed_only_if_the_partition_does_not_name_its_child():
    named, unnamed = Cluster(names_children=True), Cluster()
    for cluster in (named, unnamed):
        cluster.split(PUTS[5].key)
        cluster.is_catalog_away = True
    assert await named.scan() == BODIES
    with pytest.raises(Failed, match="the catalog does not answer: no leader"):
        await unnamed.scan()


@pytest.mark.parametrize("successor", [None, replace(TABLE, table_id=301)])
@in_virtual_time
async def test_a_table_that_is_gone_is_not_waited_for(successor):
    cluster = Cluster()
    cluster.before[1], cluster.table = WrongPartition(0, 1), successor
    with pytest.raises(Failed, match="deleted or replaced"):
        await cluster.scan()
    assert len(cluster.requests) == 1


@in_virtual_time
async def test_attempts_have_a_limit():
    def missing(times):
        cluster = Cluster(PUTS[:1])
        cluster.before = dict.fromkeys(range(1, times + 1), WrongPartition(0, 1))
        return cluster

    began = now()
    assert await missing(len(PAUSES_S)).scan() == BODIES[:1]
    assert now() - began == pytest.approx(sum(PAUSES_S), abs=0.01)
    cluster = missing(len(PAUSES_S) + 1)
    with pytest.raises(Failed, match="keep moving"):
        await cluster.scan()
    assert len(cluster.requests) == len(PAUSES_S) + 1


@in_virtual_time
async def test_entries_of_local_indexes_are_left_out():
    cluster = Cluster()
    cluster.reach = replace(cluster.reach, table=replace(TABLE, local_indexes=(object(),)))
    cluster.entries[PUTS[-1].key + b"entry"] = BODIES[0]
    assert await cluster.scan() == BODIES


@in_virtual_time
async def test_a_locked_table_gets_no_request_except_a_write_that_says_so():
    cluster = Cluster(table=LOCKED)
    for call in (
        cluster.scan(),
        cluster.reach.write(PUTS),
        cluster.reach.ask(START, lambda row: Query(0, row.group, START, END, True), Page),
    ):
        with pytest.raises(Failed, match="the key is disabled"):
            await call
    assert not cluster.requests
    await cluster.reach.write(PUTS, even_if_locked=True)
    assert cluster.applied == PUTS


@in_virtual_time
async def test_a_table_that_is_locked_between_two_attempts_gets_no_further_one():
    cluster = Cluster()
    cluster.split(PUTS[5].key)
    cluster.before[1] = lambda: cluster.view.apply(row_key(LOCKED), LOCKED)
    with pytest.raises(Failed, match="the key is disabled"):
        await cluster.scan()
    assert len(cluster.requests) == 1
