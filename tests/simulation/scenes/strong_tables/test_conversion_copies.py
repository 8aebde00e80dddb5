"""What the copy of a conversion must cope with, and what a table has after it."""

from unittest import mock

from admin.control.conversions import handover
from admin.control.conversions.copier import Copier
from admin.control.conversions.progress import stored_progress
from admin.control.conversions.sides import Side
from admin.control.strong_tables.conversion import retiring
from catalog.job_kinds import Step
from storagenode.workers.conversions import reports
from tests.simulation.scenes.strong_tables.conversions import (
    TABLE,
    catalog_writes_of_conversions,
    converting,
    key_of,
)
from tests.simulation.strong.installation import A, B


def leaders(cluster, *, of_index=False):
    """Return the leading replicas of the table's partitions in a cluster, or of its index's."""
    rows = cluster.view.table_groups(cluster.view.tables[TABLE].table_id)
    groups = {row.group for row in rows if bool(row.index) == of_index}
    replicas = (replica for node in cluster.nodes for replica in node.replicas.values())
    return [each for each in replicas if each.group_id in groups and each.status.is_leading]


def fence_held_back():
    """Let no fence begin, however close the copy is."""
    return mock.patch.object(handover, "why_fence_must_wait", return_value="the scene goes on")


def test_both_sides_split_during_the_copy_and_the_table_comes_back_to_its_old_partitions():
    with converting(40) as work:
        regions, regional = work.regions, work.regions.clusters[A]
        work.split(regional)
        work.begin()
        for convert, why_not in (
            (regions.make_strong, lambda: regions.why_not_strong(TABLE)),
            (regions.make_regional, lambda: regions.why_not_regional(TABLE, A)),
        ):
            before = {each.group_id for each in leaders(regional)}
            with fence_held_back():
                convert(TABLE, A, wait=False)
                regions.until(lambda: work.job() and stored_progress(work.job()).positions)
                for cluster in (regional, regions.stretch, regional):
                    work.split(cluster)
            regions.wait(why_not, "not-converted")
            assert before < {each.group_id for each in leaders(regional)}
        work.end()


def test_a_new_admin_goes_on_and_compares_all_items_only_if_the_feed_was_cut():
    with mock.patch.object(reports, "BACKLOG_MAX", 4), converting(60) as work:
        regions, admin, scanned = work.regions, work.regions.clusters[A].admins[0], []
        scan = Side.scan

        async def noting(side, start):
            scanned.append(start)
            return await scan(side, start)

        def restart_admin(meanwhile):
            regions.until(lambda: work.job() and stored_progress(work.job()).scan_from)
            admin.end(machine=False)
            meanwhile()
            scanned.clear()
            admin.restart()
            regions.until(lambda: scanned)

        def delete_half():
            for name in list(work.items)[::2]:
                regions.must(A, "DeleteItem", TableName=TABLE, Key=key_of(name))
                del work.items[name]
            regions.run(1.0)

        with mock.patch.object(Side, "scan", noting):
            regions.make_strong(TABLE, A, wait=False)
            restart_admin(lambda: None)
            assert scanned[0] > b""
            restart_admin(delete_half)
            assert scanned[0] == b""
        regions.until(lambda: work.step() == Step.COMMIT)
        assert "mismatch" not in work.job().args
        regions.wait(lambda: regions.why_not_strong(TABLE), "not-strong")
        work.check()


def test_a_target_that_lacks_items_is_not_committed_but_compared_anew():
    with converting() as work:
        regions, write, lost = work.regions, Side.write, []

        async def losing_one(side, actions, *rest, **options):
            if not lost and actions:
                lost.append(actions.pop())
            await write(side, actions, *rest, **options)

        with mock.patch.object(Side, "write", losing_one):
            regions.make_strong(TABLE, A, wait=False)
            regions.until(lambda: work.step() == Step.COMMIT)
        assert (
            work.job().args["mismatch"]
            == f"its copy in the stretch cluster had 11 items, and {A} had 12"
        )
        regions.wait(lambda: regions.why_not_strong(TABLE), "not-strong")
        work.check()


def test_at_the_commit_point_indexes_are_whole_and_the_clocks_of_the_target_are_past_the_source():
    with converting(40) as work:
        regions, regional, rounds = work.regions, work.regions.clusters[A], []
        for node in regional.nodes:
            node.wall_offset_s += 20
        copy_round = Copier.copy_round

        async def counting(copier):
            rounds.append(work.step())
            await copy_round(copier)

        work.begin()
        with mock.patch.object(Copier, "copy_round", counting):
            regions.make_strong(TABLE, A, wait=False)
            regions.until(lambda: work.step() == Step.COMMIT)
        source, target = leaders(regional), leaders(regions.stretch)
        assert all(each.indexed == each.feed_position for each in target)
        entries = sum(each.item_count for each in leaders(regions.stretch, of_index=True))
        assert (
            entries == sum(each.item_count for each in source) - 2
        )  # the counters are in no index
        assert min(each.timestamp for each in target) > regions.world.now * 1e6 + 1_700_000_015e6
        # The items were copied before the pause, three in a round.
        assert rounds.count(Step.COPY) > 13
        regions.wait(lambda: regions.why_not_strong(TABLE), "not-strong")
        work.end()
        assert work.longest_wait_s < 2.0


def test_items_expire_after_both_conversions_and_what_is_left_behind_is_closed():
    with (
        mock.patch.object(retiring, "GRACE_S", 1.0),
        mock.patch.object(retiring, "INTERVAL_S", 0.5),
        converting() as work,
    ):
        regions, regional, places = work.regions, work.regions.clusters[A], set()
        expiry = {"Enabled": True, "AttributeName": "until"}
        regions.must(A, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=expiry)
        regions.until(lambda: not regional.view.jobs)

        def expires_after(convert):
            until = {"N": str(int(regional.nodes[0].wall_s() + 8))}
            regions.must(A, "PutItem", TableName=TABLE, Item=key_of("brief") | {"until": until})
            convert(TABLE, A)
            assert "brief" in work.scan(ConsistentRead=True)
            regions.wait(lambda: "brief" if "brief" in work.scan() else "", "not-expired", 12.0)

        async def noting(place, write):
            places.add(place[0].partition(":")[0])
            await write()

        with catalog_writes_of_conversions(noting):
            expires_after(regions.make_strong)
            regions.until(
                lambda: not regional.view.groups() and len(regional.nodes[0].replicas) == 1
            )
        assert "retire" in places
        expires_after(regions.make_regional)
        work.check()
        assert regions.describe(TABLE, B) is None


def test_a_copy_gives_way_while_it_scans_and_not_once_it_only_follows_clients():
    with converting(40) as work:
        regions, write, rounds = work.regions, Side.write, []

        async def noting(side, *rest, catches_up=False):
            rounds.append(catches_up)
            await write(side, *rest, catches_up=catches_up)

        work.begin()
        with mock.patch.object(Side, "write", noting):
            regions.make_strong(TABLE, A, wait=False)
            regions.until(lambda: work.step() == Step.COMMIT)
        assert (rounds[0], rounds[-1]) == (False, True)
