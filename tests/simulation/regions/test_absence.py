"""A sick region spoils no healthy one: what a partition lacks proves nothing, and what it refuses is shown."""

import pytest

from admin.control.regions.known import RegionRefused, accept_loss
from catalog.rows import CATALOG_GROUP
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call, contents, create, images_of
from tests.simulation.groups.recovery.operator import lose_and_recover
from tests.simulation.parts import finish
from tests.simulation.regions import restores
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import HOURS_S, LONG_S, TABLE, Scene, play

DELETED = [f"deleted{number}" for number in range(6)]


def reasons(scene: Scene, cluster: Cluster) -> dict[str, tuple[str, str]]:
    regions = scene.command(cluster, "Regions").regions
    return {v.region: (v.state, v.reason) for each in regions for v in each.verdicts}


def repair(cluster: Cluster, **options) -> list[str]:
    """Run `quorate regions repair` to its end, and return the last states."""
    admin = cluster.admins[0]

    async def run():
        return [each async for each in admin.product.replicas.repair(TABLE, **options)][-1]

    return [each.state for each in finish(admin, run())]


def shift(cluster: Cluster, seconds: float) -> None:
    for process in cluster.processes:
        process.wall_offset_s += seconds


def fail_the_other_replica(scene: Scene) -> None:
    """Found `b` anew, and create the table there before `a` can."""
    scene.cut("a", "b")
    scene.bring_back(None)
    scene.create(scene.b, TABLE)
    scene.mend()
    scene.await_verdict(scene.a, "b", "failed")


def test_what_is_deleted_beside_a_failed_replica_stays_deleted_after_a_restore():
    def script(scene: Scene) -> None:
        scene.write(scene.a, **dict.fromkeys(DELETED, 1))
        fail_the_other_replica(scene)
        scene.wait(LONG_S)
        images = images_of(scene.a)
        scene.delete(scene.a, *DELETED)
        scene.wait(LONG_S)
        call(scene.b, "DeleteTable", TableName=TABLE)
        scene.until(lambda: not scene.has_table(scene.b), "table-stays")
        scene.order(scene.a, "Create", "b")
        scene.await_verdict(scene.a, "ab")
        scene.bring_back(images, scene.a)
        scene.wait(5.0)
        scene.await_verdict(scene.b, "ab")
        assert contents(scene.a, TABLE) == contents(scene.b, TABLE) == scene.items

    play(script, 0, letters="ab")


def test_the_partitions_lose_a_failed_peer_from_their_rules():
    def peers_on_disks(scene: Scene) -> set[tuple[str, ...]]:
        replicas = (r for node in scene.a.nodes for r in node.product.node.replicas.values())
        return {tuple(r.feed.rules.replication.peers) for r in replicas if r.feed.is_global}

    def script(scene: Scene) -> None:
        fail_the_other_replica(scene)
        scene.until(lambda: peers_on_disks(scene) == {()}, "no-new-rules")

    play(script, 0, letters="ab")


@pytest.mark.parametrize("remedy", ["replace", "admit"])
def test_two_old_copies_bring_no_deleted_item_to_a_region_that_was_never_restored(remedy):
    def script(scene: Scene) -> None:
        scene.write(scene.a, **dict.fromkeys(DELETED, 1))
        scene.agree(among="ab")
        images = [images_of(scene.a), images_of(scene.b)]
        scene.delete(scene.a, *DELETED)
        scene.forget_deletions(among="ab")
        scene.order(scene.a, "Create", "c")
        scene.await_verdict(scene.c, "abc")
        scene.cut("ab", "c")
        scene.bring_back(images[0], scene.a)
        scene.bring_back(images[1], scene.b)
        scene.wait(5.0)
        scene.await_verdict(scene.a, "ab")
        scene.mend()

        def are_refused() -> bool:
            found = reasons(scene, scene.c)
            assert "up to date" not in (found[REGIONS["a"]][0], found[REGIONS["b"]][0])
            refusal = (
                "unproven",
                f"its old items are refused by {REGIONS['c']}, where they may have been deleted",
            )
            return found[REGIONS["a"]] == found[REGIONS["b"]] == refusal

        scene.until(are_refused, "not-refused", lambda: reasons(scene, scene.c))
        assert "up to date" not in repair(scene.c)
        notes = "\n".join(scene.command(scene.c, "Regions").notes)
        assert f"reads of {TABLE} in {REGIONS['a']} return items that other regions lack" in notes
        assert contents(scene.c, TABLE) == scene.items
        assert set(DELETED) <= set(contents(scene.a, TABLE))

        if remedy == "admit":
            assert repair(scene.a, admits_old_items=True) == ["up to date"] * 3
            scene.items |= dict.fromkeys(DELETED, 1)
        else:
            for cluster in (scene.a, scene.b):
                call(cluster, "DeleteTable", TableName=TABLE)
            scene.wait(LONG_S)
            for cluster in (scene.a, scene.b):
                if scene.has_table(cluster):
                    scene.command(cluster, "AbandonChanges", table_name=TABLE)
            scene.until(lambda: not scene.replicas(scene.c), "replicas-stay")
            scene.until(lambda: not scene.has_table(scene.a), "table-stays")
            scene.order(scene.c, "Create", "a")
            scene.await_verdict(scene.c, "ac")
        scene.agree(among="ac")

    play(script, 0, members="ab")


def test_a_replica_is_behind_while_a_stamp_from_the_future_holds_its_changes_back():
    def script(scene: Scene) -> None:
        scene.await_verdict(scene.a, "ab")
        shift(scene.a, HOURS_S)
        scene.wait(2.0)
        scene.write(scene.a, early=1)
        scene.wait(2.0)
        shift(scene.a, -HOURS_S)
        scene.write(scene.a, later=1)
        scene.wait(LONG_S)
        assert "later" not in contents(scene.b, TABLE)
        for cluster in (scene.a, scene.b):
            regions = scene.command(cluster, "Regions").regions
            (verdict,) = next(each.verdicts for each in regions if each.name == REGIONS["b"])
            assert (verdict.state, verdict.behind_ms > LONG_S * 1000) == ("behind", True)

    play(script, 0, letters="ab")


def test_what_a_restored_region_writes_under_a_slow_clock_arrives():
    def script(scene: Scene) -> None:
        scene.await_verdict(scene.a, "ab")
        images = images_of(scene.b)
        scene.pass_time(2 * HOURS_S)
        scene.wait(LONG_S)
        scene.stop(scene.b)
        shift(scene.b, -HOURS_S)
        scene.bring_back(images)
        scene.wait(5.0)
        scene.await_verdict(scene.a, "ab")
        scene.network.lost_calls.add(("a", "Pull"))
        scene.write(scene.b, slow=1)
        scene.wait(2.0)
        assert contents(scene.a, TABLE) == scene.items

    play(script, 0, letters="ab")


def test_a_range_that_begins_empty_refuses_clients_until_it_is_filled(monkeypatch):
    def site(region, prefix, endpoints, nodes, routers):
        return Site(region, prefix, endpoints, nodes + (prefix == "a."), routers)

    def script(scene: Scene) -> None:
        scene.await_verdict(scene.a, "ab")
        scene.write(scene.a, **{f"item{number}": 1 for number in range(12)})
        scene.agree()
        held = {each: each.product.node.replicas for each in scene.a.nodes}
        keeper = min((e for e in held if CATALOG_GROUP in held[e]), key=lambda e: len(held[e]))
        scene.network.lost_calls.add(("a", "Pull"))
        assert lose_and_recover(scene.a, [each for each in held if each is not keeper]).holes
        scene.await_verdict(scene.a, "a", "filling")

        keys = {name: {"TableName": TABLE, "Key": {"pk": {"S": name}}} for name in scene.items}
        lost = next(name for name in keys if scene.error_of(scene.a, "GetItem", **keys[name]))
        key = keys[lost]
        add = {"UpdateExpression": "ADD v :n", "ExpressionAttributeValues": {":n": {"N": "18"}}}
        errors = {
            scene.error_of(scene.a, "GetItem", **key),
            scene.error_of(scene.a, "Scan", TableName=TABLE),
            scene.error_of(scene.a, "UpdateItem", **key, **add),
            scene.error_of(scene.a, "TransactWriteItems", TransactItems=[{"Update": key | add}]),
        }
        # The router tries until its deadline. A write that is under way then has an unknown outcome.
        assert errors <= {"ServiceUnavailable", "InternalServerError"}
        admin = scene.a.admins[0]

        async def accept():
            state = await admin.product.replicas.own_state(TABLE)
            with pytest.raises(RegionRefused, match="can still be filled"):
                await accept_loss(admin.product.catalog, TABLE, lambda: 0, state)

        finish(admin, accept())
        assert contents(scene.b, TABLE) == scene.items

        scene.mend()
        call(scene.a, "UpdateItem", **key, **add)
        scene.items[lost] = 19
        scene.agree()
        scene.await_verdict(scene.a, "ab")

    tags = [{"Key": "quorate:partitions", "Value": "4"}]
    monkeypatch.setattr(restores, "Site", site)
    monkeypatch.setattr(Scene, "create", lambda _, cluster, name: create(cluster, name, Tags=tags))
    play(script, 0, letters="ab")
