"""Global tables during the upgrade from the previous release, on real processes."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.cluster.harness import ROOT
from tests.upgrade.regions import (
    A,
    B,
    C,
    Region,
    await_deletion,
    await_items,
    await_replicas,
    await_up_to_date,
    linked,
    live,
    until,
    upgrade_at_once,
)
from tests.upgrade.releases import FIRST_CANDIDATE, PREVIOUS, check_out
from tests.upgrade.rolling import ORDER

pytestmark = pytest.mark.timeout(1200)

FEW = {f"item {n}": n for n in range(20)}
MANY = {f"item {n}": n for n in range(12_000)}
"""Each restart or new leader copies a page of 500 at once, whatever the rate. These outlast many of them."""
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    source = tmp_path_factory.mktemp("release") / "old"
    check_out(PREVIOUS, source)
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


def test_two_regions_are_upgraded_process_by_process_under_writes_and_deletes(tmp_path, old):
    slow = Region(tmp_path, B, old, "--region-copy-rate", "1024")
    with linked(Region(tmp_path, A, old, "--storage-nodes", "3"), slow) as (a, b):
        shared, filled = dict(FEW), dict(MANY)
        a.create("shared", shared)
        a.update("shared", "Create", b)
        await_replicas("shared", a, b)
        b.create("filled", filled)
        b.update("filled", "Create", a)
        writers = [Writer(r, "shared", list(FEW)[n::2], shared) for n, r in enumerate((a, b))]
        writers.append(Writer(b, "filled", list(MANY), filled))

        # The new replica is upgraded before its source, which serves it slowly.
        for region in (a, b):
            until(
                lambda: a.is_half_filled("filled", len(live(filled))), "a replica is being filled"
            )
            for role in ORDER:
                for process in region.processes(role):
                    with writing(writers):
                        region.replace(process["name"])
                    await_items("shared", live(shared), a, b)
                await_up_to_date("shared", a, b)

        with writing(writers):
            (node,) = (each["name"] for each in b.processes("storagenode"))
            b.terminate(node)
            b.restart(node, "--region-copy-rate", "0")
            await_replicas("filled", a, b)
        for table, model in (("shared", shared), ("filled", filled)):
            await_up_to_date(table, a, b)
            await_items(table, live(model), a, b)


@pytest.fixture(scope="module")
def mixed(tmp_path_factory, old):
    """A region of today, an older one, and one in which only the router is older."""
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
        """Put one item, and delete the oldest."""
        deleted = next(iter(model))
        del model[deleted]
        model[key] = len(key)
        region.write(table, {key: model[key], deleted: None})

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
    await_up_to_date(table, *regions)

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
        region.create(table, StreamSpecification=STREAM)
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


def test_a_table_beside_a_failed_replica_remembers_deletions_after_the_upgrade(tmp_path):
    check_out(FIRST_CANDIDATE, old := tmp_path / "old")  # it forgot them in such a table
    with linked(Region(tmp_path, A, old), Region(tmp_path, B, old)) as (a, b):
        a.create("namesake", FEW)
        (admin,) = (each["name"] for each in a.processes("admin"))
        a.pause(admin)  # the name must be free at the request, and taken when the admin acts on it
        a.update("namesake", "Create", b)
        b.create("namesake", FEW)
        a.resume(admin)
        until(lambda: a.shown("namesake") == ("ACTIVE", {B: "CREATION_FAILED"}), "a failed replica")
        upgrade_at_once(a, b)

        def remembers_a_deletion():
            a.write("namesake", {"again": 1})
            a.write("namesake", {"again": None})
            global_id = a.row("namesake").replication.global_id
            return a.call("Prove", table_name="namesake", global_id=global_id).deletions

        until(remembers_a_deletion, "a deletion is remembered")
        assert a.items("namesake") == b.items("namesake") == FEW
