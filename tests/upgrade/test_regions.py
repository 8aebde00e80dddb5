"""Global tables during the upgrade from a release without repairs, on real processes."""

import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from datamodel.catalog.global_tables.members import State
from tests.cluster.harness import ROOT
from tests.upgrade.regions import (
    LAST_WITHOUT_REPAIRS,
    A,
    B,
    C,
    Region,
    await_deletion,
    await_items,
    await_replicas,
    introduce,
    linked,
    until,
)
from tests.upgrade.releases import check_out
from tests.upgrade.rolling import ORDER

pytestmark = pytest.mark.timeout(1200)

FEW = {f"item {n}": n for n in range(20)}
MANY = {f"item {n}": n for n in range(3000)}
"""Far more than a node copies at once after its start."""


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    source = tmp_path_factory.mktemp("release") / "old"
    check_out(LAST_WITHOUT_REPAIRS, source)
    return source


class Writer:
    """Puts and deletes keys that nobody else writes, and repeats each write until it is acknowledged."""

    def __init__(self, region, table, keys, model):
        self.region, self.table, self.keys, self.model = region, table, keys, model
        self.count = 0

    def run(self, stop):
        chance = random.Random(self.region.region + self.table)
        while not stop.wait(0.3):
            key, number = chance.choice(self.keys), chance.choice((None, self.count))
            until(lambda k=key, n=number: self._write(k, n), "a write is acknowledged")
            self.model[key] = number
            self.count += 1

    def _write(self, key, number):
        # A region with one process of each kind serves nothing while that restarts.
        with suppress(BotoCoreError, ClientError):
            self.region.write(self.table, {key: number})
            return True
        return False


@contextmanager
def writing(writers):
    """Write throughout a block, and a few more times after it."""
    stop = threading.Event()
    with ThreadPoolExecutor(len(writers)) as pool:
        running = [pool.submit(each.run, stop) for each in writers]
        try:
            yield
            goals = [(each, each.count + 5) for each in writers]
            until(lambda: all(each.count >= goal for each, goal in goals), "further writes")
        finally:
            stop.set()
        for each in running:
            each.result()


def live(model):
    return {key: number for key, number in model.items() if number is not None}


def test_three_regions_are_upgraded_under_writes_while_replicas_are_filled(tmp_path, old):
    slow = Region(tmp_path, B, old, "--region-copy-rate", "1024")
    with linked(Region(tmp_path, A, old), slow, Region(tmp_path, C, old)) as (a, b, c):
        # One new replica is upgraded before its source, and one after it.
        homes = {"shared": (a, b, c), "early": (b, a), "late": (b, c)}
        models = {"shared": dict(FEW), "early": dict(MANY), "late": dict(MANY)}
        for table, regions in homes.items():
            regions[0].create(table, models[table])
            for count, other in enumerate(regions[1:], 2):
                regions[0].update(table, "Create", other)
                if table == "shared":
                    await_replicas(table, *regions[:count])
        writers = [
            Writer(r, "shared", list(FEW)[n::3], models["shared"]) for n, r in enumerate((a, b, c))
        ]
        writers += [Writer(b, table, list(MANY), models[table]) for table in ("early", "late")]

        def is_half_filled(region, table):
            if (region.shown(table) or [""])[0] != "CREATING":
                return False
            return (
                0
                < region.call("DescribeTable", table_name=table).item_count
                < len(live(models[table]))
            )

        for region in (a, b, c):
            for role in ORDER:
                until(lambda: is_half_filled(c, "late"), "a replica is being filled")
                if region is not c:
                    until(lambda: is_half_filled(a, "early"), "another is being filled")
                with writing(writers):
                    region.upgrade(role)
                await_items("shared", live(models["shared"]), a, b, c)
            until(lambda r=region: r.member("shared").can_repair, "it takes part in repairs")
            assert region is c or not region.proof("shared").is_current

        with writing(writers):
            (node,) = (each["name"] for each in b.processes("storagenode"))
            b.terminate(node)
            b.restart(node, "--region-copy-rate", "0")
            for table, regions in homes.items():
                await_replicas(table, *regions)
        for table, regions in homes.items():

            def is_proved(table=table, regions=regions):
                proofs = [each.proof(table) for each in regions]
                return all(
                    p.is_current and p.complete_us and p.epoch == proofs[0].epoch for p in proofs
                )

            until(is_proved, f"current proofs of {table}")
            await_items(table, live(models[table]), *regions)


def test_half_done_jobs_end_after_all_regions_have_restarted_with_this_release(tmp_path, old):
    with linked(Region(tmp_path, A, old), Region(tmp_path, B, old)) as (a, b):
        tables = "deleted", "dropped", "abandoned", "let-go", "kept"
        for table in tables:
            a.create(table, FEW)
            a.update(table, "Create", b)
        for table in tables:
            await_replicas(table, a, b)
        b.stop()
        changes = {"unsent": 1, "item 0": None}
        for table in tables:
            a.write(table, changes)
        for table in ("deleted", "abandoned"):
            a.db.delete_table(TableName=table)
        for table in ("dropped", "let-go"):
            a.update(table, "Delete", b)
        for table in ("abandoned", "let-go"):
            a.regions("abandon-changes", table)
        await_deletion("abandoned", a)
        await_replicas("let-go", a)
        assert a.shown("deleted")[0] == a.shown("dropped")[1][B] == "DELETING"

        a.stop()
        a.start_upgraded()
        b.start_upgraded()
        introduce(a, b)
        changed = live(FEW | changes)
        for table, region, items in (
            ("deleted", b, changed),
            ("dropped", a, changed),
            ("abandoned", b, FEW),
            ("let-go", a, changed),
            ("let-go", b, FEW),
        ):
            await_replicas(table, region)
            assert region.items(table) == items
        for table, region in ("deleted", a), ("dropped", b), ("abandoned", a):
            await_deletion(table, region)
        until(lambda: a.proof("kept").is_current and b.proof("kept").is_current, "current proofs")
        assert a.items("kept") == b.items("kept") == changed


def test_a_restored_copy_brings_no_item_back(tmp_path, old):
    with linked(Region(tmp_path, A, old), Region(tmp_path, B, old)) as (a, b):
        for table in ("kept", "dropped"):
            a.create(table, FEW)
            a.update(table, "Create", b)
            await_replicas(table, a, b)
        rest = dict(list(FEW.items())[10:])

        def restart(region, copy, start):
            """Stop a region, put a copy back or else make it, and start the region."""
            region.stop()
            if (tmp_path / copy).exists():
                shutil.rmtree(region.data_dir)
                shutil.copytree(tmp_path / copy, region.data_dir)
            else:
                shutil.copytree(region.data_dir, tmp_path / copy)
            start()
            introduce(a, b)

        restart(b, "before", b.start)
        a.update("dropped", "Delete", b)
        await_replicas("dropped", a)
        for table in ("kept", "dropped"):
            a.write(table, dict.fromkeys(FEW.keys() - rest))
        await_items("kept", rest, b)
        a.upgrade(*ORDER)
        until(lambda: a.member("kept").can_repair, "it takes part in repairs")

        # A copy from after the upgrade gets what it lacks from the older region.
        restart(a, "after", a.start_upgraded)
        dropped, changes = rest, {"later": 1, "item 19": None}
        a.write("kept", changes)
        rest = live(rest | changes)
        await_items("kept", rest, b)
        restart(a, "after", a.start)
        await_items("kept", rest, a, b)
        await_replicas("kept", a, b)

        # Under its own release an earlier copy sweeps, and gets what it lacks from the upgraded region.
        restart(b, "before", b.start)
        await_items("kept", rest, a, b)
        # The deletions that the other region remembers can arrive before the sweep has ended.
        swept = "has removed the items that others had deleted"
        until(lambda: swept in b.log_path.read_text(), "the copy has swept")

        restart(b, "before", b.start_upgraded)
        until(lambda: a.shown("kept") == ("ACTIVE", {B: "CREATION_FAILED"}), "the copy is refused")
        assert b.member("kept").state is State.STALE
        with pytest.raises(ClientError):
            b.items("kept")
        a.update("kept", "Delete", b)
        await_deletion("kept", b)
        await_replicas("kept", a)
        a.update("kept", "Create", b)
        await_replicas("kept", a, b)
        assert a.items("kept") == b.items("kept") == rest
        assert a.items("dropped") == dropped
        assert a.shown("dropped") == ("ACTIVE", {})


@pytest.fixture(scope="module")
def mixed(tmp_path_factory, old):
    """An upgraded region, an older one, and one in which only the router is older."""
    directory = tmp_path_factory.mktemp("mixed")
    regions = {
        "new": Region(directory, A, ROOT),
        "old": Region(directory, B, old),
        "half": Region(directory, C, old),
    }
    with linked(*regions.values()):
        regions["half"].upgrade("storagenode", "admin")
        yield regions


@pytest.mark.parametrize("table", ["new-old-half", "old-half-new", "half-new-old", "old-new-half"])
def test_replicas_come_and_go_between_releases(mixed, table):
    first, second, third = regions = [mixed[name] for name in table.split("-")]
    model = dict(FEW)

    def write(region, key):
        model[key] = len(model)
        region.write(table, {key: model[key]})

    def add(source, target, *others):
        source.update(table, "Create", target)
        until(lambda: (target.shown(table) or [""])[0] == "ACTIVE", "the new replica serves")
        assert target.items(table) == model
        await_replicas(table, source, target, *others)

    first.create(table, model)
    add(first, second)
    add(second, third, first)
    for units, region in enumerate(regions, 1000):
        write(region, region.region)
        region.db.update_table(TableName=table, OnDemandThroughput={"MaxWriteRequestUnits": units})
        until(
            lambda u=units: all(r.row(table).max_write_units == u for r in regions), "the setting"
        )
        await_replicas(table, *regions)
    await_items(table, model, *regions)

    write(second, "before the drop")
    first.update(table, "Delete", second)
    await_deletion(table, second)
    await_replicas(table, first, third)
    await_items(table, model, first, third)
    add(third, second, first)

    write(first, "before the deletion")
    first.db.delete_table(TableName=table)
    await_deletion(table, first)
    await_replicas(table, second, third)
    await_items(table, model, second, third)

    write(third, "before the disassociation")
    third.db.update_table(TableName=table, DisassociationProtectionEnabled=False)
    third.update(table, "Disassociate", third, DisassociationMode="WAIT_FOR_REPLICATION")
    for region in (second, third):
        await_replicas(table, region)
        assert region.items(table) == model
    assert first.shown(table) is None


@pytest.mark.parametrize("table", ["new-old", "old-new"])
def test_tables_of_version_2017_join_and_leave_between_releases(mixed, table):
    first, second = regions = [mixed[name] for name in table.split("-")]
    for region in regions:
        region.create(
            table,
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
        )
    group = [{"RegionName": each.region} for each in regions]
    first.db.create_global_table(GlobalTableName=table, ReplicationGroup=group)

    def statuses(region):
        known = region.row(table).replication
        return known and [each.status for each in known.replicas]

    until(lambda: statuses(first) == statuses(second) == ["ACTIVE"], "both have joined")
    second.write(table, FEW)
    await_items(table, FEW, first)
    first.db.update_global_table(GlobalTableName=table, ReplicaUpdates=[{"Delete": group[1]}])
    until(lambda: (statuses(first), statuses(second)) == ([], None), "one has left")
    assert second.items(table) == FEW
