"""A table with plain keys and clients at work, and what scenes do to convert it and to judge the outcome."""

from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import md5
from unittest import mock

from admin.control.conversions import handover
from admin.control.key_conversion.requests import starting_writes, undoing_writes
from catalog.global_tables.waiting import waiting_reason
from catalog.job_kinds import Step
from catalog.rows import NEXT_TABLE_ID, JobRow, SettingRow
from catalog.tables.key_conversions import COPY_ID, hidden_name
from datamodel.items.key_encoding import table_range
from tests.simulation.clusters.clients import definition
from tests.simulation.patching import mutated
from tests.simulation.scenes.strong_tables.conversions import (
    COUNTERS,
    NEAR,
    SMALL,
    TABLE,
    Work,
    key_of,
)
from tests.simulation.strong.installation import A, Layout, OneRegion, three_regions
from tests.support.clients.environment import error_code
from tests.support.plain_keys import finishing_conversions, plain_keys

OTHER = "others"
"""A table with a secret, whose id lies between those of the converted table and its copy."""
_ADD = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
_OWN = ("single", "shared")


class KeyWork(Work):
    """Adds three clients on the last router, which send nothing twice.

    One adds to a counter, and one to a counter in each of two tables. The third reads an item that is always there.

    Attributes:
        old_id: The table's id before its conversion.
        done: By counter, the additions that were acknowledged.
        doubtful: By counter, those whose outcome is unknown.
    """

    def __init__(self, regions, items: int) -> None:
        with plain_keys():
            super().__init__(regions, items)
        regions.create(A, definition(OTHER, 1, has_indexes=False))
        self.cluster = regions.clusters[A]
        self.old_id = self.table.table_id
        assert not self.table.key_schema.secret
        self._wrong = []
        self.done, self.doubtful = dict.fromkeys(_OWN, 0), dict.fromkeys(_OWN, 0)
        for table, name in ((TABLE, "single"), (TABLE, "shared"), (OTHER, "shared")):
            regions.must(A, "PutItem", TableName=table, Item=key_of(name) | {"n": {"N": "0"}})

    @property
    def table(self):
        return self.cluster.view.tables[TABLE]

    @property
    def copy_name(self) -> str:
        return hidden_name(TABLE, int(self.job().args[COPY_ID]))

    def reason(self) -> str:
        job = self.job()
        return "" if job is None else waiting_reason(job)

    def enable_stream(self) -> str:
        """Give the table a stream, and return its ARN."""
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        answer = self.regions.must(A, "UpdateTable", TableName=TABLE, StreamSpecification=stream)
        self.regions.until(lambda: self.table.status == "ACTIVE")
        return answer["TableDescription"]["LatestStreamArn"]

    # --- clients ---

    def begin(self) -> None:
        super().begin()
        self._running += 3
        both = [
            {"Update": {"TableName": t, "Key": key_of("shared"), **_ADD}} for t in (TABLE, OTHER)
        ]
        self._send("single", "UpdateItem", {"TableName": TABLE, "Key": key_of("single"), **_ADD})
        self._send("shared", "TransactWriteItems", {"TransactItems": both})
        self._send(
            "", "GetItem", {"TableName": TABLE, "Key": key_of("single"), "ConsistentRead": True}
        )

    def _send(self, counter: str, operation: str, members) -> None:
        world, least = self.regions.world, self.done["single"]

        def answered(status, body):
            if status not in (0, 200, 500, 503) and "Transaction" not in error_code(body):
                self._wrong.append((operation, body))
            elif status == 200 and not counter:
                if int(body["Item"]["n"]["N"]) < least:
                    self._wrong.append(("a stale strong read", body))
            elif status == 200:
                self.done[counter] += 1
            elif counter and status in (0, 500):
                self.doubtful[counter] += 1
            pause_s = self.THINK_S * world.rng.random()
            world.after(pause_s, self._go_on, lambda: self._send(counter, operation, members))

        self.cluster.routers[-1].call(operation, members, answered)

    def scan(self, **members):
        return {name: item for name, item in super().scan(**members).items() if name not in _OWN}

    def check(self) -> None:
        assert not self._wrong
        super().check()
        for name in _OWN:
            assert 0 <= self.count(TABLE, name) - self.done[name] <= self.doubtful[name], name
        assert self.count(TABLE, "shared") == self.count(OTHER, "shared")

    def count(self, table: str, name: str) -> int:
        found = self.regions.must(
            A, "GetItem", TableName=table, Key=key_of(name), ConsistentRead=True
        )
        return int(found["Item"]["n"]["N"])

    # --- the conversion ---

    def change_catalog(self, plan) -> None:
        """Write what `plan(catalog)` returns, from the acting admin."""
        admin = next(a for a in self.cluster.admins if a.is_running and a.product.lease.is_held)
        catalog = admin.product.catalog

        async def planned():
            return await plan(catalog), None

        self.regions.in_admin(admin, catalog.change(planned, 20))

    def convert(self) -> None:
        """Begin the conversion."""
        secret = self.regions.world.rng.randbytes(32)

        async def plan(catalog):
            table, counter = (
                await catalog.fetch_table(TABLE),
                await catalog.fetch(SettingRow, NEXT_TABLE_ID),
            )
            return starting_writes(
                catalog.view, table, counter, uuid=secret.hex(), secret=secret, now_ms=0
            )

        self.change_catalog(plan)

    @contextmanager
    def before_the_fence(self) -> Iterator[None]:
        """Begin the conversion, and run a block once it copies. The fence waits for the block's end."""
        with mock.patch.object(handover, "why_fence_must_wait", return_value="a scene"):
            self.convert()
            self.regions.until(lambda: self.step() == Step.COPY)
            yield

    def cancel(self) -> None:
        job_id, copy_name = self.job().job_id, self.copy_name

        async def plan(catalog):
            job = await catalog.fetch(JobRow, job_id)
            return undoing_writes(
                job, await catalog.fetch_table(TABLE), await catalog.fetch_table(copy_name), 0
            )

        self.change_catalog(plan)

    def await_end(self, within_s: float = 90.0) -> None:
        """Wait until the table is converted and the job is gone. No disk may then have an old key."""

        def why_not() -> str:
            table = self.cluster.view.tables.get(TABLE)
            is_over = table is not None and table.key_schema.secret and self.job() is None
            return "" if is_over else f"{self.step()}: {self.reason()}"

        self.regions.wait(why_not, "not-converted", within_s)
        assert self.disks_with_old_keys() == []

    def await_undone(self) -> None:
        """Wait until nothing is left of a conversion that was given up."""

        def why_not() -> str:
            view = self.cluster.view
            unowned = {row.table_id for row in view.groups()} - view.tables_by_id.keys()
            left = [*view.jobs, *unowned, *(name for name in view.tables if name.startswith("~"))]
            return f"left: {left}" if left else ""

        self.regions.wait(why_not, "not-undone")

    def disks_with_old_keys(self) -> list[str]:
        """Return the nodes that have a plain key of an item or of an index's entry, durably or not."""
        values = ((0, (*self._names, *COUNTERS, *_OWN)), (1, [f"w{n}" for n in range(5)]))
        heads = [
            table_range(self.old_id, index)[0] + md5(name.encode()).digest()[:8]
            for index, names in values
            for name in names
        ]
        heads += [head.replace(b"\0", b"\0\xff") for head in heads]  # as a token has its primary

        def has_any(store) -> bool:
            keys = [*store.durable, *(key for batch, _ in store.batches for key, _ in batch)]
            return any(head in key for key in keys for head in heads)

        return [node.name for node in self.cluster.nodes if has_any(node.machine.store)]


@contextmanager
def with_plain_keys(items: int = 12, *, seed: int = 0, nodes: int = 3) -> Iterator[KeyWork]:
    """Yield the clients of a new table with plain keys. They have not begun yet."""
    layout = Layout(NEAR, nodes={A: nodes}, routers={A: 2})
    bounds = (*SMALL, (handover, "FENCE_AGAIN_S", (0.0,)))
    with (
        mutated(bounds),
        finishing_conversions(),
        three_regions(seed, layout, kind=OneRegion) as regions,
    ):
        for node in regions.clusters[A].nodes:
            node.send_at_once()
        yield KeyWork(regions, items)
