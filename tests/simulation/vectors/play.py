"""One run: vectors are written, removed and searched while partitions split and move, and processes fail.

An index is added meanwhile. After the faults, each search must equal the exact answer over what clients wrote.
Searches keep ranges in memory all along, so a change that a range misses is noticed.
"""

from functools import partial

from admin.control.splits.split_jobs import leave_split
from storagenode.replicas.reads.vectors import inverted_file, ranges, searches
from tests.simulation.clusters import workload
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.processes import REGION
from tests.simulation.one_table import TableWorkload
from tests.simulation.parts import Preset, wait
from tests.support.vectors import (
    FUNCTIONS,
    addition,
    index,
    is_exact,
    item,
    keys,
    scores,
    search,
    table,
)

KEYS = [f"k{number}" for number in range(40)]
SCARCE_BYTES, AMPLE_BYTES = 30_000, 1 << 20
# So few vectors are all compared, but they still pass through lists.
SMALL = (
    (inverted_file, "EXACT_MAX", 4),
    (inverted_file, "LIST_MAX", 6),
    (inverted_file, "LIST_MIN", 2),
    (ranges, "STEP_ENTRIES", 3),
    (searches, "CHANGES_PER_STEP", 3),
)


def set_memory(node, bytes_max):
    """Change the memory for vectors of a node that runs. A node that starts has enough."""
    if node.is_running:
        node.product.node.vectors.searches.memory.bytes_max = bytes_max


class VectorFate(Fate):
    def kinds(self):
        faults = self._block, self._isolate, self._reset, self._kill, self._crash, self._pause
        return (
            *((0.2, each) for each in faults),
            (0.2, self._move),
            # This cuts off the first index's leader, which may then need a snapshot.
            (0.4, lambda: self.cut_off(2)),
            (0.5, self._regroup),
            (2.0, self._cut_shared_logs),
        )


class Vectors(TableWorkload):
    """Writes and searches vectors, and changes their indexes, leaders and memory."""

    table = "items"

    def __init__(self, cluster):
        super().__init__(cluster)
        self.holder = cluster  # the cluster that has the partitions
        self.function = self.rng.choice(FUNCTIONS)
        self.indexes = [
            index("whole", self.function, kind="INLINE_FILTER"),
            index(
                "shops", self.function, projection="KEYS_ONLY", shop="HASH", kind="INLINE_FILTER"
            ),
        ]
        self.rng.shuffle(self.indexes)

    def patches(self):
        return SMALL

    def set_up(self):
        self._call("ListTables")
        self._call("CreateTable", **table(self.indexes[0]))
        self._call(
            "UpdateTimeToLive", TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"}
        )

    def begin(self):
        self._every(20, self._write)
        self._every(12, self._search)
        self._every(0.6, lambda: self._at_admin(self._split, self.rng.choice(self.holder.admins)))
        self._every(0.7, self._add_index)
        self._every(1.5, self._hand_over)
        self._every(0.5, self._change_memory)

    def check(self):
        # A search needs all ranges of its index at once. The small memory holds only two or three of them.
        for node in self.holder.nodes:
            set_memory(node, AMPLE_BYTES)
        for node in self.holder.nodes * 2:
            wait(self.world, self._difference, "not-exact", poll_s=2.0)
            self._hand_over(node)
            self.world.run(self.world.now + 0.2)

    def _difference(self):
        statuses = [
            each["IndexStatus"] for each in self._call("DescribeTable")["Table"]["VectorIndexes"]
        ]
        items = self._checked_items()
        if statuses != ["ACTIVE"] * 2 or any("t" in each for each in items):
            self._add_index()
            return statuses, items
        for where in ({}, {"kind": "x"}, {"shop": "a"}, {"shop": "b"}, {"shop": "a", "kind": "y"}):
            vectors = {
                each["pk"]["S"]: [int(number["N"]) for number in each["v"]["L"]]
                for each in items
                if "v" in each and all(each.get(name) == {"S": where[name]} for name in where)
            }
            for count in (100, 3):
                found = scores(self._call("SearchVectors", **self._request([2, -1], where, count)))
                if not is_exact(found, self.function, [2, -1], vectors, count):
                    return where, found, vectors
        return None

    def _request(self, vector, where, count):
        return search(vector, where, TopK=count, IndexName="shops" if "shop" in where else "whole")

    def _vector(self):
        return [self.rng.randint(1, 9), self.rng.randint(-9, 9)]

    def _item(self, key):
        rng = self.rng
        whole = item(key, self._vector(), shop=rng.choice("aab"), kind=rng.choice("xy"))
        if rng.random() < 0.1:
            whole["t"] = {"N": str(int(self.cluster.routers[0].wall_s()) + 1)}
        return {name: value for name, value in whole.items() if name == "pk" or rng.random() < 0.9}

    def _write(self):
        one, other = self.rng.sample(KEYS, 2)
        match self.rng.randrange(8):
            case 0:
                self._send("DeleteItem", Key=item(one))
            case 1:
                self._send("UpdateItem", Key=item(one), UpdateExpression="SET v[1] = v[0]")
            case 2 | 3:
                puts = [
                    {"Put": {"TableName": self.table, "Item": self._item(key)}}
                    for key in (one, other)
                ]
                self._send("TransactWriteItems", TransactItems=puts)
            case _:
                self._send("PutItem", Item=self._item(one))

    def _search(self):
        def check(status, answer):
            self.world.stats[f"searches {status}"] += 1
            if status == 500 or (status == 200 and len(set(keys(answer))) != len(keys(answer))):
                self.world.violate("bad-answer", answer)

        where = self.rng.choice(({}, {"shop": "a"}, {"shop": "b", "kind": "x"}))
        self._send("SearchVectors", check, **self._request(self._vector(), where, 100))

    def _add_index(self):
        self._send("UpdateTable", **addition(self.indexes[1]))

    def _hand_over(self, node=None):
        """Give leaderships back and forth, so that ranges which were kept as a follower serve again."""
        node = node or self.rng.choice(self.holder.nodes)

        def hand_over():
            for replica in list(node.replicas.values()):
                if replica.status.is_leading and replica.table_id:
                    replica.status.group.transfer_leadership()

        if node.is_running:
            node.post(hand_over)

    def _change_memory(self):
        if (node := self.rng.choice(self.holder.nodes)).is_running:
            set_memory(node, self.rng.choice((SCARCE_BYTES, AMPLE_BYTES, AMPLE_BYTES)))

    async def _split(self, catalog):
        one = catalog.view.tables[self.table]
        if rows := catalog.view.partitions(
            one.table_id, self.rng.randrange(one.next_index_number)
        ).rows:
            await leave_split(catalog, self.rng.choice(rows), 0, reason="test")


class Run(Preset):
    faults_s = 7.5

    def __init__(self, world, directory, _error_log):
        cluster = Cluster(world, directory, Site(REGION, "", {}, world.rng.choice((3, 4)), 1))
        self.world, self.fate, self.parts = world, VectorFate(cluster), [Vectors(cluster)]


simulate = partial(workload.simulate, preset=Run)
