"""Functions, triggers, DAX clusters and dashboards in a cluster backup, as clients find them after a restore."""

import asyncio
import json

import pytest

from admin.control.cluster_backups import services
from admin.triggers.context import TriggerError
from admin.triggers.delivery.delivery import Delivery
from admin.triggers.targets.destinations import ENABLE_PATIENCE_S, Destination
from catalog.backups.rows import BackupRow
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow
from catalog.triggers.rows import FunctionRow, MappingRow
from runtime.cluster.catalog import CatalogClient, WriteOutcomeUnknown
from tests.local.backups.everything import (
    DASHBOARD,
    KINESIS,
    OLD_KEY,
    destination_of,
    outside,
    served,
    use_everything,
)
from tests.local.backups.operators import missing
from tests.local.database import on_loop
from tests.support import dax, triggers
from tests.support.waiting import wait_until

KEY = ("--master-key", OLD_KEY)


@pytest.fixture(scope="module")
def backed_up(tmp_path_factory):
    """A store with the cluster backup `nightly` of a cluster that is gone, and the id of its mapping."""
    store, ids = tmp_path_factory.mktemp("store"), []

    @on_loop
    async def back_up(world):
        async with served(store, world, *KEY) as old:
            ids.append(await use_everything(old, world))
            await old.done("backup", "nightly")

    with outside() as world:
        back_up(world)
        yield store, world, ids[0]


@pytest.fixture
def restorable(backed_up):
    backed_up[1].called.clear()
    backed_up[1].streamed.clear()
    return backed_up


def delivers(client, world, key):
    triggers.put(client("dynamodb"), [key])
    wait_until(lambda: key in world.called and world.streamed, 60, "the deliveries", 0.02)


@on_loop
async def test_a_drill_calls_nobody_until_its_triggers_are_enabled(restorable):
    store, world, mapping = restorable

    def use(client):
        assert triggers.invoke(client("lambda"), name="greets") == (False, "hello")
        (cache,) = client("dax").describe_clusters()["Clusters"]
        assert cache["ParameterGroup"]["ParameterGroupName"] == cache["ClusterName"] == "cache"
        assert (
            client("cloudwatch").get_dashboard(DashboardName="shop")["DashboardBody"] == DASHBOARD
        )
        stream = client("dynamodb").describe_table(TableName="orders")["Table"]["LatestStreamArn"]
        shown = client("lambda").get_event_source_mapping(UUID=mapping)
        assert (shown["State"], shown["EventSourceArn"], shown["BatchSize"]) == (
            "Disabled",
            stream,
            7,
        )
        assert destination_of(client) == "DISABLED"
        assert (world.called, world.streamed) == ([], [])
        client("lambda").update_event_source_mapping(UUID=mapping, Enabled=True)
        client("dynamodb").enable_kinesis_streaming_destination(
            TableName="orders", StreamArn=KINESIS
        )
        wait_until(lambda: destination_of(client) == "ACTIVE", 60, "the destination", 0.02)
        delivers(client, world, "later")
        assert world.called == ["drill", "later"]  # it starts at TRIM_HORIZON

    async with served(store, world, *KEY) as new:
        ran = await new.quorate("restore", "nightly")
        assert ran.code == 0, ran
        assert (
            f"DISABLED, so that nothing is called or sent: orders to {KINESIS}, orders to listens"
            in ran.out
        )
        await new.put("orders", "drill")
        await new.admin.triggers.settle()
        await asyncio.to_thread(use, new.client)
        again = await new.done("restore", "nightly")
        assert (again["tables"], len(new.admin.catalog.view.rows(MappingRow))) == (0, 1)

        # One table comes without its triggers, which are known from the backup or from this cluster.
        await new.call("CreateBackup", TableName="orders", BackupName="own")
        await new.until(
            lambda view: {row.status for row in view.rows(BackupRow).values()} == {"AVAILABLE"}
        )
        for source in (["nightly"], ["own", "--with-settings"]):
            ran = await new.quorate("restore", *source, "--table=orders", "--to=one", "--dry-run")
            assert (
                f"triggers of its source, which send its changes to: {KINESIS}, listens." in ran.out
            ), ran


@on_loop
async def test_triggers_come_back_enabled_on_request_and_namesakes_are_named(restorable):
    store, world, _ = restorable

    def make_namesakes(client):
        triggers.url_function(client("lambda"), world.url, "greets")
        dax.create_cluster(client("dax"), "other")
        client("cloudwatch").put_composite_alarm(AlarmName="never", AlarmRule="TRUE")
        client("cloudwatch").put_dashboard(DashboardName="shop", DashboardBody='{"widgets":[ ]}')
        key = client("kms").create_key()["KeyMetadata"]["Arn"]
        client("kms").create_alias(AliasName="alias/shop", TargetKeyId=key)

    def use(client):
        delivers(client, world, "later")
        clusters = client("dax").describe_clusters()["Clusters"]
        assert len({each["ClusterDiscoveryEndpoint"]["Port"] for each in clusters}) == 2

    async with served(store, world, *KEY) as new:
        await asyncio.to_thread(make_namesakes, new.client)
        await new.done("restore", "nightly", "--skip-existing", "--dry-run")
        ran = await new.quorate("restore", "nightly", "--enable-triggers", "--json")
        assert (ran.code, json.loads(ran.out)["status"]) == (1, "COMPLETED")
        assert missing(json.loads(ran.out)) == [
            ("KMS alias", "alias/shop"),
            ("alarm", "never"),
            ("dashboard", "shop"),
            ("function", "greets"),
        ]
        await asyncio.to_thread(use, new.client)
        assert world.called == ["later"]


@on_loop
async def test_triggers_that_start_slowly_get_the_first_write_after_the_restore(
    restorable, monkeypatch
):
    store, world, _ = restorable
    choose_origin, chosen = Delivery.choose_origin, []

    async def slowly(delivery):
        await asyncio.sleep(2.0)  # longer than the command takes to see that its job has ended
        chosen.append(await choose_origin(delivery))
        return chosen[-1]

    monkeypatch.setattr(Delivery, "choose_origin", slowly)
    async with served(store, world, *KEY) as new:
        await new.done("restore", "nightly", "--enable-triggers")
        assert len(chosen) >= 2
        await asyncio.to_thread(delivers, new.client, world, "at once")


def test_a_restore_outwaits_the_attempts_to_enable_a_destination():
    assert services.TRIGGERS_START_S > ENABLE_PATIENCE_S


@on_loop
async def test_a_restore_names_the_triggers_that_do_not_start(restorable, monkeypatch):
    async def refuse(destination):
        await destination._fail("no such stream")

    async def fail(_):
        raise TriggerError("no positions")

    monkeypatch.setattr(Destination, "enable", refuse)
    monkeypatch.setattr(Delivery, "choose_origin", fail)
    monkeypatch.setattr(services, "TRIGGERS_START_S", 4.0)
    async with served(*restorable[:2], *KEY) as new:
        for _ in range(2):  # the second run adds nothing
            ran = await new.quorate("restore", "nightly", "--enable-triggers")
            assert ran.code == 1
            assert f"orders to {KINESIS} has not started (no such stream)" in ran.out
            assert "orders to listens has not started (no positions)" in ran.out
        assert await new.keys("orders") == ["first"]
        assert f"stay DISABLED: orders to {KINESIS}." in " ".join(ran.out.split())
        monkeypatch.undo()
        enable = new.client("dynamodb").enable_kinesis_streaming_destination
        await asyncio.to_thread(enable, TableName="orders", StreamArn=KINESIS)
        await new.done("restore", "nightly", "--enable-triggers")
        await asyncio.to_thread(delivers, new.client, restorable[1], "mended")


@pytest.mark.parametrize("is_written", [True, False])
@on_loop
async def test_commands_find_out_whether_their_job_has_begun(restorable, monkeypatch, is_written):
    write, lost = CatalogClient.write, []

    async def lose_the_answer(catalog, rows, *rest):
        kind = type(rows[0].row)
        is_lost = kind in (RestoreOrderRow, ClusterBackupRow) and kind not in lost
        if is_lost:
            lost.append(kind)
        if is_written or not is_lost:
            await write(catalog, rows, *rest)
        if is_lost:
            raise WriteOutcomeUnknown("no answer")

    monkeypatch.setattr(CatalogClient, "write", lose_the_answer)
    async with served(*restorable[:2], *KEY) as new:
        for command in (("restore", "nightly"), ("backup", "unanswered")):
            ran = await new.quorate(*command)
            assert (ran.code == 0) == is_written, ran
            assert ("may still begin" in ran.err) != is_written, ran
        assert lost == [RestoreOrderRow, ClusterBackupRow]


@on_loop
async def test_code_that_is_lost_is_named_by_backup_verification_and_restore(tmp_path):
    with outside() as world:
        async with served(tmp_path, world, *KEY) as old:
            await asyncio.to_thread(triggers.zip_function, old.client("lambda"), "", "greets")
            await old.done("backup", "whole")
            code = old.admin.catalog.view.rows(FunctionRow)["greets"].code
            await old.admin.api.cluster_backups.context.triggers.delete_zip(code.zip_id)
            ran = await old.quorate("backup", "without")
            assert ran.code == 1
            assert "LEFT OUT: function greets: its code is damaged" in ran.out
            (saved,) = tmp_path.glob("*/*/clusters/*/code/[!.]*")
            saved.unlink()
            ran = await old.quorate("backups", "verify", "whole")
            assert (ran.code, f"{code.zip_id} is missing" in ran.out) == (1, True)
        async with served(tmp_path, world, *KEY) as new:
            assert "--accept-loss restores the rest" in await new.refused("restore", "whole")
            accepted = await new.done("restore", "whole", "--accept-loss")
            assert [each["name"] for each in accepted["omissions"]] == ["greets"]
            ran = await new.quorate("restore", "without", "--json")
            assert (ran.code, missing(json.loads(ran.out))) == (1, [("function", "greets")])
            assert not new.admin.catalog.view.rows(FunctionRow)
