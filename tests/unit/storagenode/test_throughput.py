"""What a partition serves at most, and the ledger that the leader of the catalog keeps."""

import msgspec
import pytest

from catalog.throughput.meters import Use
from proto.wire.feed_messages import CAUSE_EXPIRY
from proto.wire.messages import Get, NotLeader, Refused, Value, Write, Written
from proto.wire.throughput_messages import AskUse, Portions, TellUse, UseReply
from storagenode.replicas.replica import Replica
from storagenode.throughput.partition_limits import PartitionLimits
from storagenode.throughput.table_shares import TableShares
from tests.support.partition import FakeLink, World, put


class Partition:
    """One that may serve 3 read units and 2 write units a second."""

    def __init__(self, *, enforces=True):
        self.harness = World().lead()
        limits = PartitionLimits(
            self.harness.environment.now, read_units=3, write_units=2, enforces=enforces
        )
        self.on_write = limits.limited(Write, Replica.on_write)
        self.on_get = limits.limited(Get, Replica.on_get)
        self.link = FakeLink()
        self.count = 0

    def write(self, link=None, **members):
        """Ask for a write; its answer once it is committed."""
        link = link or self.link
        self.count += 1
        request = Write(self.count, 7, self.count.to_bytes(16, "big"), [put(f"k{self.count}")])
        self.on_write(self.harness.replica, link, msgspec.structs.replace(request, **members))
        self.harness.environment.turn()
        if self.harness.group.proposals:
            self.harness.group.commit()
        return link.take()[-1]

    def read(self, *, strong=True):
        self.count += 1
        self.on_get(self.harness.replica, self.link, Get(self.count, 7, put("k1").key, strong))
        return self.link.take()[-1]


def kinds(answers):
    return [type(answer) for answer in answers]


def test_a_partition_takes_so_many_writes_a_second():
    partition = Partition()
    assert kinds(partition.write() for _ in range(4)) == [Written, Written, Refused, Refused]
    refused = partition.write()
    assert (refused.code, refused.limited) == ("ProvisionedThroughputExceededException", (7, True))
    assert partition.harness.replica.status.load.refused_writes == 3
    partition.harness.environment.advance(0.5)
    assert kinds(partition.write() for _ in range(2)) == [Written, Refused]
    assert type(partition.read()) is Value


def test_a_partition_serves_so_many_reads_a_second():
    partition = Partition()
    assert kinds(partition.read() for _ in range(4)) == [Value, Value, Value, Refused]
    partition.harness.environment.advance(1.0)
    assert kinds(partition.read(strong=False) for _ in range(7)) == [Value] * 6 + [Refused]
    assert partition.read().limited == (7, False)


def test_what_was_done_before_is_answered():
    partition = Partition()
    partition.write()
    partition.write()
    assert type(partition.write(request_id=(1).to_bytes(16, "big"))) is Written
    assert type(partition.write()) is Refused


def test_the_systems_own_work_is_neither_refused_nor_counted():
    partition = Partition()
    for _ in range(5):
        assert type(partition.write(cause=CAUSE_EXPIRY)) is Written
    assert kinds(partition.write() for _ in range(3)) == [Written, Written, Refused]
    assert type(partition.write(FakeLink("storagenode"))) is Written
    assert type(partition.write(cause=CAUSE_EXPIRY)) is Written


def test_a_bulk_put_leaves_clients_their_share():
    partition = Partition()
    assert kinds(partition.write(FakeLink("admin")) for _ in range(9)) == [Written] * 9
    assert kinds(partition.write() for _ in range(3)) == [Written, Written, Refused]


def test_a_forwarded_request_has_the_limits_of_its_sender():
    def acting_for(role):
        link = FakeLink("client")
        link.peer = msgspec.structs.replace(link.peer, acts_for=role)
        return link

    partition = Partition()
    assert kinds(partition.write(acting_for("admin")) for _ in range(9)) == [Written] * 9
    answers = [partition.write(acting_for("router")) for _ in range(3)]
    assert kinds(answers) == [Written, Written, Refused]


def test_nothing_is_refused_when_it_is_only_reported():
    partition = Partition(enforces=False)
    assert kinds(partition.write() for _ in range(5)) == [Written] * 5
    load = partition.harness.replica.status.load
    assert (load.refused_writes, load.passed_writes) == (0, 3)


def test_there_may_be_no_limit():
    limits = PartitionLimits(lambda: 0.0, read_units=0, write_units=0)
    assert limits.limited(Write, Replica.on_write) is Replica.on_write
    assert limits.limited(Get, Replica.on_get) is Replica.on_get


# --- the ledger ---

USE = Use(300, 0, True, 1, 100.0, 100.0, 300.0, 5.0, 0.0, 0.0, -1.0, 1.0, 0)


@pytest.fixture
def catalog():
    harness = World().lead()
    shares = TableShares(harness.environment.now)

    def ask(request):
        link = FakeLink()
        shares.answer(link, harness.replica, request)
        return link.take()[0]

    harness.ask = ask
    return harness


def test_the_leader_shares_throughput(catalog):
    answer = catalog.ask(TellUse(1, 0, "r1", 1, 0, [USE]))
    assert isinstance(answer, Portions)
    assert (answer.portions[0].limit, answer.portions[0].share) == (100.0, 1.0)
    figures = catalog.ask(AskUse(2, 0))
    assert isinstance(figures, UseReply)
    assert (figures.usage[0].table_id, figures.usage[0].used) == (300, 1.0)


def test_a_new_leader_begins_anew(catalog):
    catalog.ask(TellUse(1, 0, "r1", 1, 0, [USE]))
    catalog.group.follow()
    assert isinstance(catalog.ask(AskUse(2, 0)), NotLeader)
    catalog.group.lead()
    assert catalog.ask(AskUse(3, 0)).usage == []
