"""A wrong clock spoils no time before it, for each reader of the past and each kind of table."""

import json

import pytest

from catalog.backups.times import SPOILED
from tests.simulation.archives.store import SimStore
from tests.simulation.clusters import processes
from tests.simulation.clusters.clients import definition, item_of
from tests.simulation.clusters.clocks import YEAR_S
from tests.simulation.clusters.walks import TABLE as SHARED
from tests.simulation.regions.rewinds import rewind
from tests.simulation.scenes.clocks.dates import HOUR_S, SHORT_ERROR_S, Fault, past_of_shop
from tests.simulation.scenes.clocks.site import TABLE
from tests.simulation.strong.installation import A, B, three_regions

FAULTS = {
    "next year": [Fault(YEAR_S)],
    "next year, busy": [Fault(YEAR_S, writes=True, splits=True, restarts=True)],
    "last year": [Fault(-YEAR_S, splits=True)],
    "last year, busy": [Fault(-YEAR_S, writes=True, splits=True, restarts=True)],
    "ahead while running": [Fault(HOUR_S, is_cold=False, writes=True)],
    "behind while running": [Fault(-HOUR_S, is_cold=False, writes=True)],
    "ahead for long": [Fault(SHORT_ERROR_S, writes=True, run_s=SHORT_ERROR_S + 10)],
    "behind for long": [Fault(-SHORT_ERROR_S, writes=True, run_s=SHORT_ERROR_S + 10)],
    "ahead twice": [Fault(YEAR_S), Fault(YEAR_S, writes=True)],
    "behind twice": [Fault(-YEAR_S, writes=True), Fault(-HOUR_S, writes=True)],
    "ahead, then behind": [Fault(YEAR_S, writes=True), Fault(-YEAR_S, writes=True)],
    "behind, then ahead": [Fault(-YEAR_S, writes=True), Fault(YEAR_S, writes=True)],
}


@pytest.mark.parametrize("name", FAULTS)
def test_restores_and_exports_give_the_times_before_and_nothing_wrong(name):
    with past_of_shop() as past:
        for fault in FAULTS[name]:
            past.suffer(fault)
        past.check()


@pytest.mark.parametrize("error_s", [YEAR_S, -YEAR_S])
def test_history_and_rewind_reach_the_time_before_and_refuse_a_spoiled_one(error_s):
    with past_of_shop() as past:
        site, (before_s, before, _) = past.site, past.states[-1]
        past.suffer(Fault(error_s, writes=True))
        during_s = past.states[-2][0]
        for key, is_older in (min(before), True), (min(site.written - before), False):
            shown = site.quorate("history", TABLE, json.dumps({"pk": key})).shown
            assert shown["versions"][0]["item"]["pk"] == {"S": key}
            assert (shown["versions"][0]["time_us"] < before_s * 1e6) == is_older

        refused = rewind(site.cluster, site.terminal, during_s * 1000, table=TABLE)
        assert refused.code == 1
        assert SPOILED in refused.errors
        result = rewind(site.cluster, site.terminal, before_s * 1000, table=TABLE)
        assert result.code == 0, result
        assert site.keys_in(TABLE) == before


def test_the_store_alone_gives_the_time_before():
    with past_of_shop() as past:
        old, (before_s, before, _) = past.site, past.states[-1]
        assert old.quorate("backup").code == 0
        past.set_clocks(YEAR_S, is_cold=True)
        during_s, prefix = old.write(), old.nodes[0].product.core.cluster_id()
        old.destroy()

        new = old.another()
        restore = "restore", "--from", prefix, "--table", TABLE, "--to", "copy", "--time"
        assert SPOILED in new.quorate(*restore, f"{during_s:.3f}").errors
        result = new.quorate(*restore, f"{before_s:.3f}", patience_s=90)
        assert result.code == 0, result
        assert new.keys_in("copy") == before


@pytest.mark.parametrize("error_s", [YEAR_S, -YEAR_S])
@pytest.mark.parametrize("is_strong", [False, True], ids=["global", "strong"])
def test_a_table_of_several_regions_keeps_the_time_before(is_strong, error_s, monkeypatch):
    monkeypatch.setattr(processes, "DELETION_PAUSE_S", 300.0)

    def boot(error_s):
        machines = [each for cluster in regions.all_clusters() for each in cluster.processes]
        for each in machines:
            each.end(machine=True)
            each.wall_error_s = error_s
        for each in machines:
            each.restart()
        regions.run(20.0)

    def now_s():
        regions.run(2.0)
        at_s = regions.clusters[A].routers[0].wall_s()
        regions.run(6.0)  # a crash leaves the time since the last round in doubt
        return at_s

    with three_regions() as regions:
        regions.world.archive_store = SimStore(regions.world)
        regions.create(A, definition(SHARED, 1, has_indexes=False))
        if is_strong:
            regions.make_strong(SHARED, A)
        else:
            replica = {"Create": {"RegionName": B}}
            regions.must(A, "UpdateTable", TableName=SHARED, ReplicaUpdates=[replica])
            regions.until(
                lambda: (regions.describe(SHARED, B) or {}).get("TableStatus") == "ACTIVE"
            )
        on = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
        regions.must(A, "UpdateContinuousBackups", TableName=SHARED, **on)
        regions.run(5.0)
        regions.must(B, "PutItem", TableName=SHARED, Item=item_of("a", 1))
        regions.run(5.0)
        before_s = now_s()
        boot(error_s)
        regions.must(A, "PutItem", TableName=SHARED, Item=item_of("b", 2))
        during_s = now_s()
        boot(0)

        names = {"SourceTableName": SHARED, "TargetTableName": "copy"}
        refusal = regions.call(A, "RestoreTableToPointInTime", RestoreDateTime=during_s, **names)
        assert SPOILED in str(refusal)
        regions.must(A, "RestoreTableToPointInTime", RestoreDateTime=before_s, **names)
        regions.until(lambda: regions.describe("copy", A)["TableStatus"] == "ACTIVE")
        items = regions.must(A, "Scan", TableName="copy", ConsistentRead=True)["Items"]
        assert items == [item_of("a", 1)]
