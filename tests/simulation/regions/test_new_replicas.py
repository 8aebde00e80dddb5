"""A new replica serves no client until it has the table's items, and never waits for a copy that nobody makes."""

from contextlib import nullcontext
from unittest import mock

import pytest

from admin.control.jobs import NotYet
from admin.control.regions import watcher
from admin.control.regions.known import remove_region
from admin.control.tables.region_jobs import RegionJobs
from router.regions import service
from tests.simulation.clusters.copies import contents, images_of, put
from tests.simulation.parts import finish
from tests.simulation.regions.new_replicas import (
    ADD,
    LONG_S,
    PLACE,
    REGIONS,
    bring_back,
    play,
    simulate,
)
from tests.simulation.regions.restores import TABLE, Scene


def test_an_update_in_a_new_replica_cannot_replace_an_item_that_is_still_to_come():
    def scene(regions):
        regions.add_held()
        early = regions.error_in_b("UpdateItem", ADD)
        regions.network.held = ""
        regions.await_active(regions.a)
        assert regions.error_in_b("UpdateItem", ADD) == ""
        assert regions.status_in_b() == "ACTIVE"
        regions.wait(3.0)
        assert contents(regions.a, TABLE) == contents(regions.b, TABLE) == {"stock": 101}
        assert early == "ResourceNotFoundException"

    play(scene)


def test_a_new_replica_answers_as_a_table_that_is_being_created():
    table = {"TableName": TABLE}
    recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
    leaving = {"RegionName": REGIONS["b"], "DisassociationMode": "WAIT_FOR_REPLICATION"}
    refused = {
        "ResourceNotFoundException": [
            ("GetItem", PLACE),
            ("Scan", table),
            ("BatchGetItem", {"RequestItems": {TABLE: {"Keys": [PLACE["Key"]]}}}),
            ("TransactWriteItems", {"TransactItems": [{"Update": ADD}]}),
            ("ExecuteStatement", {"Statement": f'SELECT * FROM "{TABLE}"'}),
        ],
        "TableNotFoundException": [
            ("CreateBackup", table | {"BackupName": "partial"}),
            ("UpdateContinuousBackups", table | recovery),
        ],
        "ResourceInUseException": [
            ("UpdateTable", table | {"ReplicaUpdates": [{"Delete": {"RegionName": REGIONS["a"]}}]}),
            ("UpdateTable", table | {"ReplicaUpdates": [{"Disassociate": leaving}]}),
        ],
    }

    def scene(regions):
        regions.add_held()
        assert regions.status_in_b() == "CREATING"
        for error, requests in refused.items():
            for request in requests:
                assert regions.error_in_b(*request) == error, request

    play(scene)


@pytest.mark.parametrize("is_reported", [True, False])
def test_a_replica_that_restarts_serves_when_the_copy_ends_also_without_a_report(is_reported):
    def scene(regions):
        regions.add_held()
        for process in regions.b.processes:
            process.end(machine=True)
        for process in regions.b.processes:
            process.restart()
        regions.wait()
        assert regions.status_in_b() == "CREATING"
        regions.network.held = ""
        assert contents(regions.b, TABLE) == {"stock": 100}

    with nullcontext() if is_reported else mock.patch.object(RegionJobs, "_report_copies"):
        play(scene)


def test_a_replica_that_an_older_release_creates_serves_at_once(monkeypatch):
    share_table = service.share_table

    def as_of_an_older_release(request, services):
        request.ClearField("is_copied")
        return share_table(request, services)

    def scene(regions):
        regions.add_held()
        assert regions.status_in_b() == "ACTIVE"

    monkeypatch.setattr(service, "share_table", as_of_an_older_release)
    play(scene)


def test_a_third_region_ends_the_copy_of_one_that_is_away():
    def scene(regions):
        regions.add_c()
        regions.add_held()
        regions.lose_a()
        regions.network.held = ""
        assert contents(regions.b, TABLE) == {"stock": 100}

    play(scene, "abc")


def test_a_replica_serves_what_it_has_when_the_only_other_region_is_given_up():
    def scene(regions):
        regions.add_held()
        regions.lose_a()
        admin = regions.b.admins[0]
        now_ms = admin.product.catalog.view.tables[TABLE].created_ms + int(2 * LONG_S * 1000)
        names = REGIONS["b"], REGIONS["a"]
        finish(
            admin, remove_region(admin.product.catalog, *names, lambda: now_ms, is_gone=True), 30
        )
        assert contents(regions.b, TABLE) == {}

    play(scene)


def test_a_replica_serves_what_it_has_when_the_only_other_region_is_founded_anew():
    def scene(regions):
        regions.add_held()
        regions.lose_a()
        regions.network.held = ""
        bring_back(regions.a)
        put(regions.b, TABLE, later=1)
        regions.wait()
        assert contents(regions.a, TABLE) == {"later": 1}

    play(scene)


def test_two_regions_add_the_same_replica_at_once():
    def scene(regions):
        regions.add_c()
        regions.await_active(regions.c)
        regions.network.held = "ac"
        request = {"TableName": TABLE, "ReplicaUpdates": [{"Create": {"RegionName": REGIONS["b"]}}]}
        statuses = []
        for cluster in (regions.a, regions.c):
            cluster.routers[0].call("UpdateTable", request, lambda code, _: statuses.append(code))
        regions.check_waits_then_serves(regions.b)
        assert statuses == [200, 200]

    play(scene, "abc")


@pytest.mark.parametrize("report", ["was taken", "comes before the next heartbeat"])
def test_a_replica_that_is_restored_without_its_copy_waits_for_another(report):
    def scene(regions):
        network = regions.network
        regions.add_held()
        images = images_of(regions.b)
        network.held = ""
        network.held_calls = [] if report == "was taken" else [("a", "b", "ShareTable")]
        regions.wait()
        assert (regions.status_in_b() == "ACTIVE") == (report == "was taken")
        network.held, network.held_calls = "a", [("a", "b", "Beat")]
        bring_back(regions.b, images)
        regions.wait()
        network.held_calls = ()
        regions.check_waits_then_serves(regions.b)

    play(scene)


def test_an_old_copy_is_not_reported_between_a_sweep_and_the_order_for_a_new_one():
    def scene(regions):
        network = regions.network
        regions.add_held()
        images = images_of(regions.b)
        network.held, network.held_calls = "", [("a", "b", "ShareTable")]
        regions.wait()
        network.held, network.held_calls = "a", ()
        with mock.patch.object(watcher, "change_and_configure", side_effect=NotYet) as order:
            bring_back(regions.b, images)
            regions.wait()
        assert order.called
        regions.check_waits_then_serves(regions.b)

    play(scene)


@pytest.mark.parametrize("restored", ["a", "ac"])
def test_a_replica_waits_for_regions_that_are_restored_to_before_its_creation(restored):
    def scene(regions):
        regions.add_c()
        clusters = [getattr(regions, letter) for letter in restored]
        images = [images_of(cluster) for cluster in clusters]
        regions.add_held()
        for cluster, disks in zip(clusters, images, strict=True):
            bring_back(cluster, disks)
        regions.wait()
        regions.check_waits_then_serves(regions.b)

    play(scene, "abc")


def test_a_replica_that_was_being_filled_vouches_only_for_a_copy_that_began_afterwards():
    def scene(regions):
        regions.add_c()
        regions.add_held()
        # Region a does not notice that c is empty, so only b fills it.
        regions.network.held_calls = [("a", "c", "Beat"), ("a", "c", "Apply")]
        bring_back(regions.c)
        regions.wait()
        regions.network.held = ""
        assert contents(regions.b, TABLE) == {"stock": 100}
        assert contents(regions.c, TABLE) == {"stock": 100}

    play(scene, "abc")


def test_a_restored_region_does_not_wait_for_a_replica_that_only_its_own_copy_can_bring_about():
    def scene(regions):
        regions.add_c()
        images = images_of(regions.a)
        regions.add_held()
        regions.network.held_calls = [("a", "c", "ShareTable")]
        bring_back(regions.c)
        bring_back(regions.a, images)
        regions.wait()
        assert "it is removing deleted items" not in str(Scene.notes(regions.a))
        regions.check_waits_then_serves(regions.b)

    play(scene, "abc")


def test_seeded_restores_open_no_replica_early_and_leave_none_closed():
    stats = simulate(192).stats
    assert stats["restores"]
    assert stats["reads"]
