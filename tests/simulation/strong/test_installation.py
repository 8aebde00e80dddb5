"""The harness of three regions does to the clusters what it says."""

from tests.simulation.clusters.clients import definition, item_of, key_of
from tests.simulation.clusters.walks import TABLE
from tests.simulation.strong.installation import REGIONS, A, B, C, three_regions


def test_a_killed_region_comes_back_with_its_items():
    with three_regions() as regions:
        regions.create(A, definition(TABLE, 1, has_indexes=False))
        regions.must(A, "PutItem", TableName=TABLE, Item=item_of("a", 1))
        regions.kill(A)
        assert {p.name for p in regions.network.processes.values() if not p.is_running} == {
            "a.s0",
            "a.r0",
            "a.m0",
            "x.s0",
            "x.m0",
        }
        regions.run(2.0)
        regions.restart(A)
        got = regions.must(A, "GetItem", TableName=TABLE, Key=key_of("a"), ConsistentRead=True)
        assert got["Item"] == item_of("a", 1)


def test_the_stretch_cluster_is_led_from_the_majority_while_a_region_is_cut_off():
    with three_regions() as regions:
        regions.await_start()
        admins = dict(zip(REGIONS, regions.stretch.admins, strict=True))
        first = next(region for region in (A, B, C) if admins[region].product.lease.is_held)
        regions.network.cut_off(first)
        others = [admin for region, admin in admins.items() if region != first]
        regions.until(lambda: any(admin.product.lease.is_held for admin in others))
        assert not admins[first].product.lease.is_held
        regions.network.mend()
        regions.wait(regions.stretch.difference, "not-whole")
