"""Two regions with a backup store, and the steps of clients and operator. Each step tells the history."""

from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Any

from admin.control.regions import requests
from tests.simulation.archives.store import SimStore
from tests.simulation.clusters import processes
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.copies import call, delete, images_of
from tests.simulation.clusters.workload import staged
from tests.simulation.clusters.world import ErrorLog, Process, World
from tests.simulation.erasures.history import History, Item, Items, Moment, Table, fault
from tests.simulation.operator.terminal import Terminal
from tests.simulation.patching import mutated
from tests.simulation.regions.restores import TABLE, Scene

KEYS = tuple(f"t{tenant}#{number}" for tenant in range(3) for number in range(2))
APART_S = 0.05
"""The time between two steps, which orders their stamps."""
CHEAP = (
    (Process, "WALL_DRIFT_S_MAX", 0.0),
    (requests, "INTERVAL_S", 1.0),
    (processes, "SCRUB_INTERVAL_S", 4000.0),
    (processes, "SHARD_AGE_S", 4000.0),
    (processes, "TTL_INTERVAL_S", 20.0),
    (processes, "FILES_CHECK_S", 20.0),
)


def _item(attributes: dict[str, Any]) -> Item:
    return frozenset(int(name[1:]) for name in attributes if name != "pk")


class Regions(Scene):
    """All clocks agree, so that clients can tell which write was the last, and what a point in time has."""

    def _cluster(self, letter: str, region: str) -> Cluster:
        cluster = super()._cluster(letter, region)
        for process in cluster.processes:
            process.wall_offset_s = self.clusters[0].nodes[0].wall_offset_s
        return cluster


class Stage:
    """`shared` is the global table. All others are in region a, except for the restores that check b's past."""

    def __init__(self, world: World, directory: Path, *, has_store: bool = True) -> None:
        self.world, self.history, self._has_store = world, History(), has_store
        if has_store:
            world.archive_store = SimStore(world)
        self.scene = scene = Regions(world, directory, "ab")
        self._clusters = {"a": scene.a, "b": scene.b}
        self._terminals = {name: Terminal(each) for name, each in self._clusters.items()}
        for key in scene.items:
            delete(scene.a, TABLE, key)
        self.shared = self._add(TABLE, "ab", {})
        self.await_items(self.shared)

    def _call(self, region: str, operation: str, **members: Any) -> Any:
        self.scene.wait(APART_S)
        return call(self._clusters[region], operation, **members)

    def _log(self, step: str, *details: object) -> None:
        self.world.stats[step] += 1
        self.world.log("STEP", step, *details)

    def _now_s(self) -> float:
        return self.scene.a.routers[0].wall_s()

    # --- items ---

    def scan(self, region: str, name: str) -> Items:
        page = self._call(region, "Scan", TableName=name, ConsistentRead=True)
        return {each["pk"]["S"]: _item(each) for each in page["Items"]}

    def check(self, what: object, *sides: Any) -> None:
        if found := fault(*sides):
            self.world.violate(found[0], (what, found[1]))

    def check_table(self, table: Table) -> None:
        for region, items in table.items.items():
            self.check((table.name, region), self.scan(region, table.name), items)

    def await_items(self, table: Table, meanwhile: Callable[[], None] = lambda: None) -> None:
        deadline = self.world.now + 40.0
        while self.world.now < deadline and any(
            self.scan(region, table.name) != items for region, items in table.items.items()
        ):
            meanwhile()
            self.scene.wait(0.1)
        self.check_table(table)

    def put(self, table: Table, region: str, key: str) -> None:
        item = frozenset((self.history.next_number(),))
        self._log("puts", table.name, region, key, *item)
        self._put(table.name, region, key, item)
        self._written(table, region, key, item)

    def _put(self, name: str, region: str, key: str, item: Item) -> None:
        attributes = {f"w{number}": {"BOOL": True} for number in sorted(item)}
        self._call(region, "PutItem", TableName=name, Item={"pk": {"S": key}, **attributes})

    def update(self, table: Table, region: str, key: str) -> None:
        number = max(self.blind_update(table, region, key))
        self._written(table, region, key, table.items[region].get(key, frozenset()) | {number})

    def blind_update(self, table: Table, region: str, key: str) -> Item:
        """Update an item without telling the history, and return it."""
        number = self.history.next_number()
        self._log("updates", table.name, region, key, number)
        answer = self._call(
            region,
            "UpdateItem",
            TableName=table.name,
            Key={"pk": {"S": key}},
            UpdateExpression=f"SET w{number} = :yes",
            ExpressionAttributeValues={":yes": {"BOOL": True}},
            ReturnValues="ALL_NEW",
        )
        return _item(answer["Attributes"])

    def delete(self, table: Table, region: str, key: str) -> None:
        self._log("deletes", table.name, region, key)
        self._call(region, "DeleteItem", TableName=table.name, Key={"pk": {"S": key}})
        self._written(table, region, key, None)

    def _written(self, table: Table, region: str, key: str, item: Item | None) -> None:
        self.history.write(table, region, key, item)
        self.await_items(table)

    # --- tables and their past ---

    def _add(self, name: str, regions: str, source: Moment | Items) -> Table:
        for region in regions if self._has_store else ():
            setting = {"PointInTimeRecoveryEnabled": True}
            members = {"TableName": name, "PointInTimeRecoverySpecification": setting}
            self._call(region, "UpdateContinuousBackups", **members)
            self.scene.until(
                lambda at=region: self._is_archived(at, name), "no-archive", every_s=0.2
            )
        table_id = self._call(regions[0], "DescribeTable", TableName=name)["Table"]["TableId"]
        return self.history.add(name, table_id, regions, source)

    def _is_archived(self, region: str, name: str) -> bool:
        answer = self._call(region, "DescribeContinuousBackups", TableName=name)
        recovery = answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
        earliest_s = recovery.get("EarliestRestorableDateTime", float("inf"))
        return earliest_s < recovery.get("LatestRestorableDateTime", 0.0)

    def point(self, table: Table, region: str) -> Moment:
        self.scene.wait(APART_S)
        moment = self.history.remember(table, region, round(self._now_s(), 3))
        self._log("points in time", table.name, region, moment.number)
        return moment

    def back_up(self, table: Table, region: str) -> Moment:
        answer = self._call(region, "CreateBackup", TableName=table.name, BackupName="backup")
        return self._backed_up(table, region, answer["BackupDetails"]["BackupArn"])

    def _backed_up(self, table: Table, region: str, arn: str) -> Moment:
        def status() -> str:
            answer = self._call(region, "DescribeBackup", BackupArn=arn)
            return answer["BackupDescription"]["BackupDetails"]["BackupStatus"]

        self.scene.until(lambda: status() == "AVAILABLE", "no-backup", status, every_s=0.2)
        moment = self.history.remember(table, region, arn)
        self._log("backups", table.name, region, moment.number)
        return moment

    def _restore(self, moment: Moment, name: str) -> None:
        self._log("restores", moment.table.name, moment.region, moment.number, "as", name)
        region, source = moment.region, moment.source
        if isinstance(source, str):
            self._call(region, "RestoreTableFromBackup", BackupArn=source, TargetTableName=name)
        else:
            members = {"SourceTableName": moment.table.name, "RestoreDateTime": source}
            self._call(region, "RestoreTableToPointInTime", TargetTableName=name, **members)
        what = f"moment {moment.number} of {moment.table.name} in {region}"
        self.check(what, self.scan(region, name), moment.items, moment.alternatives)

    def restore(self, moment: Moment, name: str) -> Table:
        """Restore a moment of region a as a table that stays."""
        self._restore(moment, name)
        return self._add(name, "a", moment)

    def check_moment(self, moment: Moment) -> None:
        self._restore(moment, f"check-{self.history.next_number()}")

    def copy(self, table: Table, name: str) -> Table:
        """Copy a table through the API, as `quorate copy` does."""
        self._log("copies", table.name, "to", name)
        self.scene.create(self.scene.a, name)
        for key, item in self.scan("a", table.name).items():
            self._put(name, "a", key, item)
        return self._add(name, "a", table.items["a"])

    def drop(self, table: Table) -> None:
        """Delete a table. Its points in time go with it, and it leaves a last backup."""
        self._log("deleted tables", table.name)
        self._call("a", "DeleteTable", TableName=table.name)
        scene, history = self.scene, self.history
        scene.until(lambda: not scene.has_table(scene.a, table.name), "not-deleted", every_s=0.2)
        table.is_deleted = True
        history.moments = [
            each
            for each in history.moments
            if each.table is not table or isinstance(each.source, str)
        ]
        listed = self._call("a", "ListBackups", TableName=table.name, BackupType="SYSTEM")
        (arn,) = (
            e["BackupArn"] for e in listed["BackupSummaries"] if e["TableId"] == table.table_id
        )
        self._backed_up(table, "a", arn)

    # --- erasures ---

    def erase(self, table: Table, region: str, target: str, ancestors: Sequence[Table] = ()) -> int:
        """Erase a key, or a prefix that ends with `#`, and return the exit code."""
        self._log("erasures", table.name, region, target, [each.name for each in ancestors])
        keys = [key for key in KEYS if key.startswith(target)]
        is_alone = self.history.is_apart and table is self.shared
        result = self._terminals[region].quorate(
            "erase",
            table.table_id if table.is_deleted else table.name,
            "--partition-key-prefix" if target.endswith("#") else "--partition-key",
            target,
            f"--max-items={len(table.items[region].keys() & keys)}",
            "--allow-no-match",
            f"--timeout={3 if is_alone else 40}",
            *(f"--ancestor={each.table_id}" for each in ancestors),
            patience_s=60.0,
        )
        # Relatives that still have the items give exit code 4 as well.
        if result.code not in ((4,) if is_alone else (0, 4)):
            self.world.violate("not-erased", str(result))
        self.history.erase(table, region, keys, ancestors)
        if not table.is_deleted:
            self.check_table(table)
        return result.code

    def is_called_free(self, region: str) -> bool:
        """Whether a region's report calls the global table free of all erased items, in all regions."""
        shown = self._terminals[region].quorate("erase", TABLE, "--report", is_logged=False).shown
        return bool(shown) and all(each["is_free_in_all_regions"] for each in shown["erasures"])

    # --- regions ---

    def part(self) -> None:
        self._log("regions apart")
        self.scene.cut("a", "b")
        self.history.is_apart = True

    def meet(self) -> None:
        """Mend the link. A region that has heard of all erasures shows only what it had, or will have."""
        self._log("regions meet")
        table = self.shared
        knowing = {name: dict(items) for name, items in table.items.items()}
        erasing = [name for name in table.items if table.unheard.keys() - {name}]
        for region in table.unheard:
            del knowing[region]
        self.history.meet(table)
        self._converge(knowing, erasing)

    def _converge(self, before: dict[str, Items], erasing: Collection[str]) -> None:
        table, seen = self.shared, list[Moment]()

        def look() -> None:
            for region, items in before.items():
                self.check((TABLE, region), self.scan(region, TABLE), table.items[region], items)
                if self._has_store and len(seen) < 2 and self.world.rng.random() < 0.3:
                    seen.append(self.point(table, region))
                    seen[-1].alternatives = dict(items)

        def is_done() -> bool:
            look()
            return all(map(self.is_called_free, erasing))

        self.scene.mend()
        self.scene.until(is_done, "not-erased", every_s=0.3)
        self.await_items(table, look)

    def set_back(self, meanwhile: Callable[[], None], key: str, *, restarts: bool = False) -> None:
        """Region b goes back to before `meanwhile`, which erases a key. A client updates that before they meet."""
        scene, table, history = self.scene, self.shared, self.history
        images = images_of(scene.b)
        meanwhile()
        self._log("regions set back")
        scene.cut("a", "b")
        # Its archive begins a new window, and its catalog has lost the later backups.
        history.moments = [each for each in history.moments if each.region != "b"]
        store = self.world.archive_store
        if store is not None:  # or it would learn of the erasure there before a client comes
            store.is_faulty = True
            store.go_away(60.0)
        scene.bring_back(images)
        if len(self.blind_update(table, "b", key)) == 1:
            self.world.violate("not-set-back", key)
        if restarts:
            scene.bring_back(images_of(scene.b))
            self.scan("b", TABLE)
        if store is not None:
            store.is_faulty = False
        scene.wait(self.world.rng.choice((0.0, 4.0)))
        self._converge({"a": dict(table.items["a"])}, "b")


def play(
    script: Callable[[Stage], None], seed: int, *, has_store: bool = True, is_tracing: bool = False
) -> World:
    """One run; what it raises carries the world as `.world`."""

    def staging(world: World, directory: Path, error_log: ErrorLog) -> None:
        with mutated(CHEAP):
            script(Stage(world, directory, has_store=has_store))
        assert not error_log.found, error_log.found

    return staged(seed, staging, is_tracing=is_tracing)
