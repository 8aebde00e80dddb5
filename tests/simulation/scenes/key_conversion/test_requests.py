"""What clients and operators see of a table, and can do to it, while its keys are converted."""

from dataclasses import replace
from unittest import mock

from admin.control.key_conversion import jobs
from admin.control.key_conversion.commit import commit_writes
from admin.control.monitoring.limits import usages
from admin.control.status.long_work import long_work
from catalog.job_kinds import BULK_PUT, Step
from runtime.cluster.catalog import insert, remove
from tests.simulation.scenes.key_conversion.stage import OTHER, with_plain_keys
from tests.simulation.scenes.strong_tables.conversions import TABLE, key_of
from tests.simulation.strong.installation import A
from tests.support.clients.environment import error_code

NEW_INDEX = {
    "AttributeDefinitions": [{"AttributeName": "x", "AttributeType": "S"}],
    "GlobalSecondaryIndexUpdates": [
        {
            "Create": {
                "IndexName": "added",
                "KeySchema": [{"AttributeName": "x", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "ALL"},
            }
        }
    ],
}


def test_the_copy_is_hidden_and_the_table_stays_active():
    with with_plain_keys() as work:
        regions, before = work.regions, usages(work.cluster.view)
        with work.before_the_fence():
            assert regions.must(A, "ListTables")["TableNames"] == [OTHER, TABLE]
            page = regions.must(A, "ListTables", Limit=1, ExclusiveStartTableName=OTHER)
            assert page == {"TableNames": [TABLE]}
            assert regions.describe(TABLE, A)["TableStatus"] == "ACTIVE"
            for operation, members in (
                ("DescribeTable", {}),
                ("GetItem", {"Key": key_of("item0")}),
            ):
                _, body = regions.call(A, operation, TableName=work.copy_name, **members)
                assert error_code(body) == "ValidationException"
            assert usages(work.cluster.view) == before


def test_the_status_says_how_far_the_copy_is():
    with with_plain_keys() as work, work.before_the_fence():
        view = work.cluster.view
        contents = {row.group: (1, 100) for row in view.partitions(work.old_id)}
        contents |= {row.group: (1, 25) for row in view.partitions(work.table.converts_to)}
        (shown,) = long_work(view, {}, contents, {}, work.job().created_ms + 10_000)
        assert (shown.kind, shown.table_name) == ("convert_keys", TABLE)
        assert (shown.done, shown.total, shown.seconds_left) == (50, 200, 30)


def test_settings_can_be_changed_meanwhile_but_no_index():
    with with_plain_keys() as work:
        regions = work.regions
        with work.before_the_fence():
            dropped = {"GlobalSecondaryIndexUpdates": [{"Delete": {"IndexName": "global"}}]}
            for change in (NEW_INDEX, dropped):
                _, body = regions.call(A, "UpdateTable", TableName=TABLE, **change)
                assert error_code(body) == "ResourceInUseException"
                assert "indexes of table things cannot be changed while its keys" in str(body)
            regions.must(A, "UpdateTable", TableName=TABLE, DeletionProtectionEnabled=True)
            live = {"Enabled": True, "AttributeName": "until"}
            regions.must(A, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=live)
            work.enable_stream()
        work.await_end()
        table = regions.describe(TABLE, A)
        assert table["DeletionProtectionEnabled"]
        assert table["StreamSpecification"]["StreamEnabled"]
        regions.must(
            A,
            "PutItem",
            TableName=TABLE,
            Item=key_of("old") | {"until": {"N": str(work.table.created_ms // 1000)}},
        )
        regions.wait(lambda: "old" in work.scan(), "not-expired")
        regions.must(A, "UpdateTable", TableName=TABLE, **NEW_INDEX)


def test_an_item_that_an_index_leaves_out_is_copied():
    with with_plain_keys() as work:
        regions = work.regions
        odd = work.items["item0"] = work.items["item0"] | {"x": {"N": "1"}}
        fitting = work.items["item1"] = work.items["item1"] | {"x": {"S": "1"}}
        for item in (odd, fitting):
            regions.must(A, "PutItem", TableName=TABLE, Item=item)
        regions.must(A, "UpdateTable", TableName=TABLE, **NEW_INDEX)
        regions.until(lambda: all(each.status == "ACTIVE" for each in work.table.global_indexes))
        work.convert()
        work.await_end()
        work.check()
        assert work.scan(IndexName="added") == {"item1": fitting}


def test_a_table_that_is_deleted_meanwhile_takes_its_copy_along():
    with with_plain_keys() as work, work.before_the_fence():
        work.regions.must(A, "DeleteTable", TableName=TABLE)
        work.await_undone()
        assert TABLE not in work.cluster.view.tables


def test_the_fence_waits_for_a_bulk_put():
    with with_plain_keys() as work:
        # No admin has a handler for this kind, so the job stays.
        running = replace(BULK_PUT.new((work.old_id,), TABLE, work.old_id, 0), kind="held")

        async def begin(_catalog):
            return [insert(running)]

        async def end(_catalog):
            return [remove(running)]

        work.change_catalog(begin)
        work.convert()
        work.regions.until(lambda: work.reason() == "a bulk put is writing to it")
        assert work.step() == Step.COPY
        work.change_catalog(end)
        work.await_end()


def test_transactional_reads_go_on_across_the_commit_point():
    with with_plain_keys() as work:
        regions, answers = work.regions, []
        gets = [{"Get": {"TableName": each, "Key": key_of("shared")}} for each in (TABLE, OTHER)]

        def send():
            work.cluster.routers[-1].call("TransactGetItems", {"TransactItems": gets}, answered)

        def answered(status, body):
            answers.append(error_code(body) if status != 200 else len(body["Responses"]))
            if not work.table.key_schema.secret:
                regions.world.after(0.01, send)

        with work.before_the_fence():
            send()
        work.await_end()
        assert answers[-1] == 2
        assert set(answers) <= {2, "ServiceUnavailable"}


def test_a_commit_point_that_keeps_failing_does_not_keep_the_fence():
    async def conflicting(catalog, table, *rest, **more):
        return [*await commit_writes(catalog, table, *rest, **more), insert(in_the_way)]

    with with_plain_keys() as work:
        regions, in_the_way = work.regions, work.cluster.view.tables[OTHER]
        with mock.patch.object(jobs, "commit_writes", conflicting):
            work.convert()
            regions.until(lambda: work.table.is_fenced)
            regions.until(lambda: not work.table.is_fenced)
            assert not work.table.key_schema.secret
        work.await_end()
