"""What operators see of a lost region, and `quorate regions replace`."""

from unittest import mock

import pytest

from admin.control.moves.drain_orders import OrderRefused
from admin.control.splits.orders import UnknownPartition, order_splits
from admin.control.strong_tables import replacing
from admin.control.strong_tables.replacing import replace_region
from catalog.backups.rows import BackupRow
from cli.operating.status import render_status
from proto import admin_pb2
from runtime.objects.memory import MemoryStore
from tests.simulation.clusters.clients import definition, item_of, key_of
from tests.simulation.clusters.walks import TABLE
from tests.simulation.strong.installation import A, B, C, three_regions

D = "eu-north-1"
TO_D = {A: 0.09, B: 0.03, C: 0.12}


def with_item(regions, witness=""):
    regions.create(A, definition(TABLE, 1, has_indexes=False))
    regions.must(A, "PutItem", TableName=TABLE, Item=item_of("a", 1))
    regions.make_strong(TABLE, A, witness)


def item_in(regions, region, key="a"):
    return regions.must(region, "GetItem", TableName=TABLE, Key=key_of(key), ConsistentRead=True)[
        "Item"
    ]


def status_of(regions, admin):
    request = admin_pb2.ClusterStatusRequest()
    return render_status(regions.in_admin(admin, admin.product.api.ClusterStatus(request, None)))


def gauge(admin, name):
    return admin.product._platform.registry.get_sample_value(f"quorate_admin_{name}")


def replace(regions, old, new):
    """Send the command to the stretch cluster's admin in B, which these scenes never lose."""
    admin = regions.stretch.admins[1]
    product = admin.product
    return regions.in_admin(admin, replace_region(product.catalog, product._nodes, old, new))


def lose(regions, region):
    regions.kill(region)
    for node in [each for each in regions.stretch.nodes if each.az == region]:
        regions.stretch.remove_node(node)


def await_moves(regions, zones):
    def difference():
        found = sorted(node.az for node in regions.stretch.view.current_nodes())
        return "" if found == sorted(zones) else f"nodes in {found}"

    regions.wait(difference, "not-moved", 300.0)


def test_status_and_metrics_show_a_region_that_is_cut_off():
    with three_regions() as regions:
        with_item(regions, witness=C)
        admin = regions.clusters[A].admins[0]
        shown = status_of(regions, admin)
        assert f"stretch cluster of {C}, {B}, {A}, which answers" in shown
        assert f"{C} (witness), {B}, {A}" in shown
        assert "WITH LEADER" not in shown
        assert gauge(admin, "stretch_unreachable") == gauge(admin, "stretch_troubles") == 0
        product = admin.product
        with pytest.raises(UnknownPartition, match="stretch cluster"):
            regions.in_admin(
                admin, order_splits(product.catalog, product._nodes, TABLE, 0, by_load=False)
            )

        regions.network.cut_off(A)
        regions.until(lambda: gauge(admin, "stretch_unreachable") == 1, 30.0)
        assert "the stretch cluster does not answer" in status_of(regions, admin)
        assert f"no storage node answers in {A}" in status_of(regions, regions.stretch.admins[1])
        regions.network.mend()
        regions.until(lambda: gauge(admin, "stretch_unreachable") == 0, 30.0)


def test_a_new_region_gets_the_lost_ones_replica_and_its_vote():
    with three_regions() as regions:
        with_item(regions)
        lose(regions, C)
        regions.must(B, "PutItem", TableName=TABLE, Item=item_of("b", 2))
        with pytest.raises(OrderRefused, match=f"no storage node answers in {D}"):
            replace(regions, C, D)
        with pytest.raises(OrderRefused, match="already"):
            replace(regions, C, A)
        regions.add_region(D, "d.", TO_D)
        assert replace(regions, C, D) == ([TABLE], ["x.s2"])
        assert replace(regions, C, D)[0] == []
        await_moves(regions, (A, B, D))
        regions.until(lambda: regions.clusters[D].view.tables[TABLE].status == "ACTIVE")
        assert {each["RegionName"] for each in regions.describe(TABLE, D)["Replicas"]} == {A, B}

        # The new vote counts: the table survives the loss of another region.
        regions.kill(A)
        assert (item_in(regions, D), item_in(regions, D, "b")) == (item_of("a", 1), item_of("b", 2))
        regions.must(D, "PutItem", TableName=TABLE, Item=item_of("a", 3))
        assert item_in(regions, B) == item_of("a", 3)


def test_an_interrupted_replacement_is_not_finished_with_a_region_that_stays():
    with three_regions() as regions:
        with_item(regions, witness=C)
        lose(regions, C)
        regions.add_region(D, "d.", TO_D)
        with (
            mock.patch.object(replacing, "_plan_table", side_effect=OrderRefused("interrupted")),
            pytest.raises(OrderRefused, match="interrupted"),
        ):
            replace(regions, C, D)
        with pytest.raises(OrderRefused, match=f"{A} is a member"):
            replace(regions, C, A)
        assert replace(regions, C, D)[0] == [TABLE]
        regions.run(10.0)
        assert item_in(regions, A) == item_of("a", 1)


def test_a_table_whose_converting_region_is_lost_behind_the_fence_becomes_regional_in_the_new_region():
    with three_regions() as regions:
        with_item(regions)
        regions.make_regional(TABLE, A, wait=False)
        regions.until(lambda: regions.stretch.view.tables[TABLE].is_fenced)
        regions.add_region(D, "d.", TO_D, waits=False)
        lose(regions, A)
        regions.run(10.0)
        replace(regions, A, D)
        tables = regions.clusters[D].admins[0].product.catalog.view.tables
        regions.until(lambda: TABLE in tables and tables[TABLE].strong is None, 300.0)
        assert item_in(regions, D) == item_of("a", 1)
        regions.wait(lambda: TABLE * (TABLE in regions.stretch.view.tables), "not-removed")


@pytest.mark.parametrize("misses_the_end", [False, True])
def test_a_conversion_that_waits_for_a_lost_region_is_undone(misses_the_end):
    with three_regions() as regions:
        regions.create(A, definition(TABLE, 1, has_indexes=False))
        regions.must(A, "PutItem", TableName=TABLE, Item=item_of("a", 1))
        regions.make_strong(TABLE, A, wait=False)
        lose(regions, C)
        regions.until(lambda: TABLE in regions.stretch.view.tables)
        away = regions.clusters[A].admins if misses_the_end else []
        for admin in away:
            admin.end(machine=False)
        regions.add_region(D, "d.", TO_D)
        replace(regions, C, D)
        for admin in away:
            regions.until(lambda: TABLE not in regions.stretch.view.tables)
            admin.restart()
        regions.wait(lambda: regions.why_not_alone(TABLE, A), "not-undone", 300.0)
        assert item_in(regions, A) == item_of("a", 1)
        regions.wait(lambda: TABLE * (TABLE in regions.stretch.view.tables), "not-removed", 300.0)
        assert regions.describe(TABLE, B) is None


def test_a_replaced_region_leaves_no_staging_table():
    with three_regions() as regions:
        regions.world.archive_store = MemoryStore()
        with_item(regions)
        backup = regions.must(C, "CreateBackup", TableName=TABLE, BackupName="one")["BackupDetails"]
        view = regions.stretch.admins[1].product.catalog.view
        regions.until(lambda: [r.status for r in view.rows(BackupRow).values()] == ["AVAILABLE"])

        def has_staging_table():
            return any(name.startswith("restore.") for name in view.tables)

        request = {"TargetTableName": "copy", "BackupArn": backup["BackupArn"]}
        regions.clusters[C].routers[0].call("RestoreTableFromBackup", request, lambda *_: None)
        regions.until(has_staging_table)
        lose(regions, C)
        regions.add_region(D, "d.", TO_D)
        replace(regions, C, D)
        regions.until(lambda: not has_staging_table(), 30.0)
