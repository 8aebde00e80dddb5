"""Whole clusters hide their keys: new disks at once, and those of 1.0.0rc2, zone by zone."""

from contextlib import contextmanager

import pytest

from storagenode.encryption import key_hiding
from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.key_file import decode_key_file
from storagenode.engines.hidden import conversion
from tests.simulation.clusters.copies import call, create
from tests.simulation.clusters.disk import Machine, SimEngine
from tests.simulation.encryption.play import HIDING
from tests.simulation.encryption.scenes import keyed_cluster
from tests.simulation.patching import mutated
from tests.support.old_forms import ReadableKeysCipher

TABLE, MARK = "songs", "MARKED-SORT-KEY"
TAKES_S = 60.0


@contextmanager
def hiding_cluster(directory):
    with mutated(HIDING), keyed_cluster(directory) as (world, cluster):
        yield world, cluster


class Songs:
    """A table with one large collection, and its model."""

    def __init__(self, cluster, count):
        self._cluster, self._model = cluster, {}
        call(
            cluster,
            "CreateTable",
            TableName=TABLE,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[
                {"AttributeName": "pk", "KeyType": "HASH"},
                {"AttributeName": "sk", "KeyType": "RANGE"},
            ],
            AttributeDefinitions=[{"AttributeName": n, "AttributeType": "S"} for n in ("pk", "sk")],
        )
        create(cluster, "other")
        for number in range(count):
            self.write(number, number)

    def write(self, number, value):
        """Put an item, or for None delete it."""
        key = {"pk": {"S": "all"}, "sk": {"S": f"{MARK}-{number:03}"}}
        if value is None:
            call(self._cluster, "DeleteItem", TableName=TABLE, Key=key)
            self._model.pop(number, None)
        else:
            self._model[number] = key | {"v": {"N": str(value)}}
            call(self._cluster, "PutItem", TableName=TABLE, Item=self._model[number])

    def check(self):
        items = call(self._cluster, "Scan", TableName=TABLE, ConsistentRead=True)["Items"]
        assert items == [item for _, item in sorted(self._model.items())]
        self._cluster.world.run(self._cluster.world.now + 3.0)
        for node in self._cluster.nodes:
            # The first reads through the directories, and the second without them.
            for stored in (
                node.product.core.engine.iterate(b"d", b"e"),
                node.machine.engine.raw(b"d", b"e"),
            ):
                keys = [int(key[-3:]) for key, _ in stored if MARK.encode() in key]
                assert keys == sorted(self._model)


def shows_keys(node):
    return any(MARK.encode() in key for key in node.machine.engine._values)


def is_hidden(node):
    return bool(decode_key_file(node.machine.keys).hidden)


def state_of(cluster):
    return cluster.admins[0].product.encryption.state()


@contextmanager
def upgraded_cluster(directory, monkeypatch):
    """Yield a cluster with readable keys and its table. Its nodes are about to hide them."""
    with hiding_cluster(directory) as (world, cluster):
        with monkeypatch.context() as patch:
            patch.setattr(key_hiding.KeyHiding, "is_due", False)
            patch.setattr(DiskCipher, "_wrapped", ReadableKeysCipher._wrapped)
            world.run(1.0)
            songs = Songs(cluster, 60)
        assert all(map(shows_keys, cluster.nodes))
        assert not state_of(cluster).is_complete
        yield world, cluster, songs


def test_no_key_is_ever_written_readably_to_a_founder_or_a_later_disk(tmp_path):
    written, write = [], SimEngine.write

    def watched(engine, mutations, *, sync=False):
        mutations = list(mutations)
        written.extend(key for key, _ in mutations)
        write(engine, mutations, sync=sync)

    with mutated(((SimEngine, "write", watched),)), hiding_cluster(tmp_path) as (world, cluster):
        world.run(1.0)
        songs, node = Songs(cluster, 10), cluster.nodes[2]
        node.end(machine=True)
        node.machine.wipe()
        node.restart()

        def has_songs():
            engine = node.machine.engine
            return engine and any(MARK.encode() in key for key in engine.true_values())

        assert world.run(world.now + TAKES_S, has_songs)
        songs.check()
        assert world.run(world.now + TAKES_S, lambda: state_of(cluster).is_complete)
        assert not any(key.startswith(b"d" + bytes(7)) for key in written)  # the system's tables
        assert not any(MARK.encode() in key for key in written)


def test_one_zone_converts_at_a_time(tmp_path, monkeypatch):
    with upgraded_cluster(tmp_path, monkeypatch) as (world, cluster, songs):
        at_once = set()

        def is_done():
            begun = (each.product.core.engine.stored.state.layout.new for each in cluster.nodes)
            done = sum(map(is_hidden, cluster.nodes))
            at_once.add(sum(each is not None for each in begun) - done)
            assert done == len(cluster.nodes) or not state_of(cluster).is_complete
            return state_of(cluster).is_complete and not state_of(cluster).work

        assert world.run(world.now + TAKES_S, is_done)
        assert at_once == {0, 1}
        assert not any(map(shows_keys, cluster.nodes))
        songs.check()


def test_a_disk_pauses_above_its_reserve_and_holds_up_no_other(tmp_path, monkeypatch):
    with upgraded_cluster(tmp_path, monkeypatch) as (world, cluster, songs):
        short, *others = cluster.nodes
        reserve = Machine.SIZE_BYTES - short.product.core.reserve.room_bytes()
        enough = reserve + Machine.SIZE_BYTES // key_hiding.ROOM_DIVISOR
        store = short.product.core.engine.stored
        assert world.run(world.now + TAKES_S, lambda: store.state.layout.bound)
        short.machine.free_bytes = enough - 1
        assert world.run(world.now + TAKES_S, lambda: all(map(is_hidden, others)))
        world.run(world.now + 3.0)
        assert shows_keys(short)
        assert list(state_of(cluster).work) == [
            f"{short.name} cannot hide its keys until its disk has 256 MB free above --disk-reserve"
        ]
        songs.write(7, None)
        songs.check()

        short.machine.free_bytes = enough
        assert world.run(world.now + TAKES_S, lambda: state_of(cluster).is_complete)
        assert not shows_keys(short)


@pytest.mark.parametrize("seed", range(2))
def test_a_conversion_survives_power_cuts_under_writes(tmp_path, monkeypatch, seed):
    with upgraded_cluster(tmp_path, monkeypatch) as (world, cluster, songs):
        rng = world.rng
        rng.seed(seed)
        monkeypatch.setattr(conversion, "STEP_RECORDS", 3)

        def is_at_work(node):
            return node.product and node.product.core.engine.stored.state.layout.bound

        for node in cluster.nodes:
            for _ in range(2):
                assert world.run(world.now + TAKES_S, lambda n=node: is_at_work(n) or is_hidden(n))
                songs.write(rng.randrange(70), rng.choice((None, 1000)))
                world.stats["cuts amid a conversion"] += bool(is_at_work(node))
                node.end(machine=True)
                node.restart()
                songs.write(rng.randrange(70), rng.choice((None, 2000)))
        assert world.run(world.now + TAKES_S, lambda: state_of(cluster).is_complete)
        assert world.stats["cuts amid a conversion"] >= 3
        assert not any(map(shows_keys, cluster.nodes))
        songs.check()
