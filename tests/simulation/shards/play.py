"""One run: writes come in bursts, shards close by age, and partitions split in between while processes fail.

The checker knows only the clients' requests and answers. Each reader must be told every acknowledged write that it
is owed, once, and those of an item in order.
"""

import math
from functools import partial
from itertools import count

from admin.control.splits.split_jobs import leave_split
from datamodel.items.key_encoding import middle_bound
from tests.simulation.clusters import workload
from tests.simulation.clusters.changes import global_index
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.walks import TABLE
from tests.simulation.history.tables import TableHistory
from tests.simulation.history.writes import name_of, writes_by_item
from tests.simulation.one_table import TableWorkload
from tests.simulation.parts import Preset, wait
from tests.simulation.shards.readers import ChildFollower, LatestAdapter

NAMES = [f"k{number:02}" for number in range(24)]
FROM_CREATION_SHARE = 0.5
"""The other runs enable the stream when the table has items, so that its first shard is empty."""
READERS = (ChildFollower, LatestAdapter)
STREAM = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}}


class ShardFate(Fate):
    def kinds(self):
        faults = self._block, self._isolate, self._reset, self._kill, self._crash, self._pause
        return (*((0.1, each) for each in faults), (0.1, self._move), (0.2, self._regroup))


class Shards(TableWorkload):
    """Writes items, splits their partitions, and judges what the readers were told."""

    table = TABLE

    def __init__(self, cluster):
        super().__init__(cluster)
        self.readers, self._numbers = [], count()
        # With few partition keys, splits fall inside an item collection.
        self._collections = self.rng.choice((1, 3, len(NAMES)))
        self._arn, self._enabled_at = "", math.inf

    def set_up(self):
        rng, types = self.rng, {"pk": "S", "sk": "S", "v": "N"}
        is_from_creation = rng.random() < FROM_CREATION_SHARE
        made = self._call(
            "CreateTable",
            KeySchema=[
                {"AttributeName": "pk", "KeyType": "HASH"},
                {"AttributeName": "sk", "KeyType": "RANGE"},
            ],
            AttributeDefinitions=[
                {"AttributeName": k, "AttributeType": t} for k, t in types.items()
            ],
            GlobalSecondaryIndexes=[global_index("of-v")],
            BillingMode="PAY_PER_REQUEST",
            Tags=[{"Key": "quorate:partitions", "Value": rng.choice("112")}],
            **STREAM if is_from_creation else {},
        )
        wait(self.world, self._status_unless_active, "no-table")
        for name in NAMES:
            self._call("PutItem", Item=self._item(name))
        if not is_from_creation:
            made = self._call("UpdateTable", **STREAM)
        self._arn = made["TableDescription"]["LatestStreamArn"]
        self.readers = [kind(self.cluster, self._arn) for kind in READERS]
        for reader in self.readers:
            self.world.after(rng.choice((0, 0, 4 * rng.random())), reader.begin)
        wait(self.world, self._status_unless_active, "no-stream")
        self._enabled_at = -math.inf if is_from_creation else self.world.now

    def _status_unless_active(self):
        return self._call("DescribeTable")["Table"]["TableStatus"].replace("ACTIVE", "")

    def begin(self):
        self._every(self.rng.choice((0.2, 0.5)), self._burst)
        self._every(self.rng.choice((0, 1)), self._write)
        self._every(10, lambda: self._send("GetItem", Key=self._key(self.rng.choice(NAMES))))
        self._every(0.9, lambda: self._at_admin(self._split))

    def _key(self, name):
        return {"pk": {"S": str(NAMES.index(name) % self._collections)}, "sk": {"S": name}}

    def _item(self, name):
        return self._key(name) | {"v": {"N": str(next(self._numbers))}}

    def _write(self):
        self._send("PutItem", Item=self._item(self.rng.choice(NAMES)))

    def _burst(self):
        for _ in range(12):
            self.world.after(0.2 * self.rng.random(), self._write)

    async def _split(self, catalog):
        """Split as the control plane does for size, for load, and for a partition with few items."""
        row = self.rng.choice(catalog.view.partitions(catalog.view.tables[TABLE].table_id).rows)
        how = self.rng.choice(({}, {}, {"by_load": True}, {"at": middle_bound(row.start, row.end)}))
        await leave_split(catalog, row, 0, reason="test", **how)

    def stop(self):
        """Write every item once more, so that each shard which a reader lacks has something that it is owed."""
        super().stop()
        wait(self.world, lambda: any(each.placed_at == math.inf for each in self.readers), "unread")
        for name in NAMES:
            self._send("PutItem", Item=self._item(name))

    def difference(self):
        writes = writes_by_item(self.world.calls, TABLE)
        for reader in self.readers:
            told = {each["NewImage"]["v"]["N"] for each in reader.told}
            since = max(self._enabled_at, reader.placed_at)
            owed = [
                each.value["v"]["N"]
                for own in writes.values()
                for each in own
                if since < each.sent and each.acknowledged < math.inf
            ]
            if missing := [each for each in owed if each not in told]:
                return f"{type(reader).__name__} lacks {len(missing)} of {len(owed)}: {missing}"
        return self._unanswered

    def check(self):
        writes = writes_by_item(self.world.calls, TABLE)
        for reader in self.readers:
            images = {}
            for change in reader.told:
                name, old, new = name_of(change["Keys"]), change.get("OldImage"), change["NewImage"]
                if images.get(name, old) != old or new not in (each.value for each in writes[name]):
                    self.world.violate("stream-read", (type(reader).__name__, images, change))
                images[name] = new
            self.world.stats[f"changes told to {type(reader).__name__}"] += len(reader.told)
        history = TableHistory(self.world, TABLE)
        wait(
            self.world,
            partial(history.why_reads_differ, partial(call, self.cluster)),
            "not-as-asked",
        )


class Run(Preset):
    faults_s = 10.0
    settle_s = 40.0

    def __init__(self, world, directory, _error_log):
        cluster = Cluster(world, directory, Site(REGION, "", {}, 3, 2))
        self.world, self.fate, self.parts = world, ShardFate(cluster), [Shards(cluster)]


simulate = partial(workload.simulate, preset=Run)
