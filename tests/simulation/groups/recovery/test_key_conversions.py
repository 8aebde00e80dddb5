"""A table's keys are converted while one node's catalog stands still. Then only that node is left."""

from unittest import mock

import pytest

from admin.control.key_conversion.requests import starting_writes
from catalog.rows import CATALOG_GROUP, NEXT_TABLE_ID
from cli.recovery import catalog_repair
from cli.recovery.wording import describe
from raft.turns import Turns
from tests.simulation.clusters import processes
from tests.simulation.clusters.copies import call, contents, create, delete, put
from tests.simulation.groups.recovery import operator
from tests.simulation.groups.recovery.scenes import await_whole, view_of
from tests.simulation.parts import finish
from tests.simulation.scenes.calm import calm_cluster
from tests.support.plain_keys import finishing_conversions, plain_keys

TABLE, SECRET = "songs", bytes(range(32))
UUID = "00000000-0000-4000-8000-000000000001"
BEFORE, AFTER = {"kept": 1, "changed": 1, "gone": 1}, {"kept": 1, "changed": 2, "new": 2}
STREAM = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}}


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "SNAPSHOT_RATE", 0)
    with calm_cluster(tmp_path, 0.0005) as (_, cluster):
        yield cluster


def until(cluster, condition):
    assert cluster.world.run(cluster.world.now + 120.0, lambda: bool(condition()))


def convert_and_recover(cluster, stands_still, **members):
    """The catalog of one node gets no entries once its table `stands_still`. Return what the command has shown."""
    world = cluster.world
    world.run(world.now + 3.0)
    catalog = cluster.admins[0].product.catalog
    with plain_keys():
        create(cluster, TABLE, **members)
    put(cluster, TABLE, **BEFORE)
    await_whole(cluster)
    keeper, *victims = sorted(
        cluster.nodes, key=lambda n: n.replicas[CATALOG_GROUP].status.is_leading
    )
    own, step, dropped = keeper.replicas[CATALOG_GROUP].replica_id, Turns._step, []

    def step_or_drop(turns, replica, node, message):
        is_keepers = (message.group, message.target) == (CATALOG_GROUP, own)
        if is_keepers and (dropped or stands_still(catalog.view.tables[TABLE])):
            dropped.append(message)
        else:
            step(turns, replica, node, message)

    with mock.patch.object(Turns, "_step", step_or_drop), finishing_conversions():
        view = catalog.view
        asked = view, view.tables[TABLE], view.settings[NEXT_TABLE_ID]
        now_ms = int(keeper.wall_s() * 1000)
        writes = starting_writes(*asked, uuid=UUID, secret=SECRET, now_ms=now_ms)
        finish(cluster.admins[0], catalog.write(writes))
        until(cluster, lambda: view_of(cluster).tables[TABLE].key_schema.secret)
        put(cluster, TABLE, changed=2, new=2)
        delete(cluster, TABLE, "gone")
        world.run(world.now + 10.0)
        for node in cluster.nodes:
            node.end(machine=True)
    assert dropped
    lines = []
    with mock.patch.object(operator, "describe", lambda *of: lines.extend(describe(*of)) or ()):
        operator.lose_and_recover(cluster, victims)
    world.run(world.now + 20.0)
    return "\n".join(lines)


@pytest.mark.parametrize("members", [{}, STREAM], ids=["old partitions gone", "kept for a stream"])
def test_a_catalog_that_knows_the_copy_goes_on_with_it(cluster, members):
    shown = convert_and_recover(cluster, lambda table: table.is_fenced, **members)
    assert f"were converted after the catalog's time: {TABLE}\n" in shown
    await_whole(cluster)
    assert view_of(cluster).tables[TABLE].key_schema.secret == SECRET
    assert contents(cluster, TABLE) == AFTER
    assert call(cluster, "GetItem", TableName=TABLE, Key={"pk": {"S": "new"}})["Item"]
    put(cluster, TABLE, later=3)


def test_that_needs_the_word_of_the_disks(cluster, monkeypatch):
    monkeypatch.setattr(catalog_repair, "finished_conversions", lambda *_: ())
    convert_and_recover(cluster, lambda table: table.is_fenced)
    assert contents(cluster, TABLE) != AFTER


@pytest.mark.parametrize("members", [{}, STREAM], ids=["old partitions gone", "kept for a stream"])
def test_an_older_catalog_names_the_table_whose_secret_is_lost(cluster, members):
    shown = convert_and_recover(cluster, lambda table: bool(table.converts_to), **members)
    assert f"may have had their keys converted after the catalog's time: {TABLE}\n" in shown
    await_whole(cluster)
    assert "ALL its items are lost" in shown
    put(cluster, TABLE, later=3)
    assert contents(cluster, TABLE) == {"later": 3}
