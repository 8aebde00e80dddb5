"""What an admin tells operators about replicas, while links fail and repairs wait."""

from admin.admin_api import STATUS_PROOFS_S
from admin.control.regions.gauges import INTERVAL_S
from proto import admin_pb2
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.copies import call, images_of
from tests.simulation.parts import finish
from tests.simulation.regions.play import REGIONS
from tests.simulation.regions.restores import TABLE, Scene, play

B = REGIONS["b"]


def gauges(scene: Scene, letter: str) -> dict[str, float]:
    """The next metrics of `a`'s admin about a replica, by the end of their names or by their label `state`."""
    scene.wait(2 * INTERVAL_S)
    prefix = "quorate_admin_replica_"
    return {
        sample.labels.get("state", sample.name.removeprefix(prefix)): sample.value
        for metric in scene.a.admins[0].product._platform.registry.collect()
        for sample in metric.samples
        if sample.name.startswith(prefix) and sample.labels.get("region") == REGIONS[letter]
    }


def region_b(scene: Scene) -> admin_pb2.RegionState:
    return next(each for each in scene.command(scene.a, "Regions").regions if each.name == B)


def test_a_silent_region_holds_up_no_status(monkeypatch):
    monkeypatch.setattr(
        "admin.control.regions.survey.CALLS_MAX", 1
    )  # so that tables wait for their turn

    def script(scene: Scene) -> None:
        scene.share("albums", "b")
        scene.await_verdict(scene.a, "ab")
        scene.network.lost_calls.add(("a", "Prove"))
        began = scene.world.now
        assert scene.command(scene.a, "ClusterStatus").is_healthy
        assert scene.world.now - began < 1
        status = scene.command(scene.a, "ClusterStatus", asks_regions=True)
        assert scene.world.now - began < STATUS_PROOFS_S + 2
        assert status.is_healthy
        assert [each.state for each in status.verdicts] == ["unproven"] * 4
        assert all(each.reason.startswith(f"{B} does not answer") for each in status.verdicts)

    play(script, 0, letters="ab")


def test_the_metrics_follow_deletions_disagreements_and_a_dropped_replica():
    def script(scene: Scene) -> None:
        scene.delete(scene.a, "remembered")
        before = gauges(scene, "b")
        assert before["up to date"] == before["repair_ratio"] == 1
        assert (
            before["deletion_bytes"]
            > before["deletion_ratio"]
            > before["disagreement_seconds"]
            == 0
        )

        scene.network.lost_calls |= {("a", "Exchange"), ("b", "Exchange")}
        expiry = {"Enabled": True, "AttributeName": "expires"}
        call(scene.b, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=expiry)
        scene.wait(INTERVAL_S)
        after = gauges(scene, "b")
        assert (after["unproven"], after["up to date"]) == (1, 0)
        assert after["disagreement_seconds"] > INTERVAL_S
        assert after["proof_age_seconds"] > before["proof_age_seconds"] + INTERVAL_S

        scene.mend()
        scene.await_verdict(scene.a, "ab")
        scene.order(scene.a, "Delete", "b")
        assert not gauges(scene, "a")

    play(script, 0, letters="ab")


def test_a_requested_repair_ends_only_with_new_proofs():
    def script(scene: Scene) -> None:
        scene.await_verdict(scene.a, "ab")
        scene.network.lost_calls.add(("b", "Pull"))
        admin, seen = scene.a.admins[0], []

        async def repair() -> None:
            async for verdicts in admin.product.replicas.repair(TABLE):
                seen.append([each.state for each in verdicts])
                if len(seen) == 5:
                    scene.mend()

        finish(admin, repair())
        assert seen[4] == ["repairing", "up to date"]
        assert seen[-1] == ["up to date"] * 2

    play(script, 0, letters="ab")


def test_a_restored_region_is_shown_as_such_until_it_is_proven():
    def script(scene: Scene) -> None:
        scene.await_verdict(scene.a, "ab")
        images = images_of(scene.b)
        scene.write(scene.a, later=1)
        scene.agree()
        scene.wait(3.0)
        scene.network.lost_calls.add(("b", "Pull"))
        scene.bring_back(images)

        def is_repairing() -> bool:
            found = region_b(scene)
            assert not found.verdicts[0].is_proven
            return (found.restore_stage, found.verdicts[0].state) == ("copying", "repairing")

        def notes() -> list[str]:
            return list(scene.command(scene.a, "ClusterStatus", asks_regions=True).region_notes)

        async def compare(region: Cluster) -> admin_pb2.RegionComparison:
            request = admin_pb2.CompareRegionsRequest(table_name=TABLE)
            return await anext(region.admins[0].product.api.CompareRegions(request, None))

        scene.until(is_repairing, "unnoticed")
        found = region_b(scene)
        assert (found.copying_partitions, found.replicas[0].copied) == (1, 0)
        assert notes()[0].endswith("its reads may be old")
        (difference,) = finish(scene.a.admins[0], compare(scene.a)).differences
        assert (difference.kind, difference.is_real) == ("missing", False)
        # Only `a` has the item, so only `a` can name it.
        (surplus,) = finish(scene.b.admins[0], compare(scene.b)).differences
        assert surplus.kind == "surplus"
        assert difference.key == surplus.key == '{"pk": {"S": "later"}}'

        scene.mend()
        scene.await_verdict(scene.a, "ab")
        found = region_b(scene)
        assert (found.restore_stage, found.copying_partitions, found.replicas[0].copied) == (
            "",
            0,
            1,
        )
        assert not notes()

    play(script, 0, letters="ab")
