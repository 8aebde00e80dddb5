"""A key conversion of a table with items: what it keeps, what its clients notice, and `allow-scans`."""

import asyncio
import io
import json
import threading
from base64 import b64decode
from contextlib import asynccontextmanager, contextmanager
from dataclasses import fields, replace

import pytest

from admin.control.conversions.handover import Handover
from admin.control.key_conversion import jobs
from admin.control.key_conversion.commit import commit_writes
from admin.control.tables.partitions import ROWS_PER_WRITE
from admin.triggers.targets import destinations
from catalog.fates import IN_CONVERSION, InConversion
from catalog.job_kinds import Step
from catalog.kms.encryption_rows import TableKeysRow
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.rows import JobRow
from catalog.triggers.rows import DestinationRow
from cli.access import encryption
from cli.base.failures import CommandFailed
from cli.main import build_parser
from datamodel.limits import GLOBAL_INDEXES_MAX
from runtime.cluster.catalog import WriteConflict
from runtime.cluster.catalog_view import CatalogView
from services.triggers.destinations import ALIVE_MAX, LISTED_MAX
from tests.local.backups.bucket_jobs import kill_jobs
from tests.local.backups.everything import (
    KINESIS,
    OLD_KEY,
    Outside,
    destination_of,
    policy,
    served,
    use_everything,
)
from tests.local.backups.operators import ACCOUNT, Ran
from tests.local.database import HERE, INDEX, Refused, on_loop
from tests.local.encryption.keyed import keyed
from tests.simulation.patching import mutated
from tests.support import triggers
from tests.support.keyed_tables import back_up, definition, settled
from tests.support.plain_keys import (
    begin_conversion,
    convert_keys,
    finishing_conversions,
    plain_keys,
)
from tests.support.servers.kafka_broker import PRODUCE, kafka_broker
from tests.support.waiting import until

ARN = f"arn:aws:dynamodb:{HERE}:{ACCOUNT}:table/orders"
POLICY = policy(Resource=ARN, Principal={"AWS": ACCOUNT})
G = {"g": {"S": "x"}}


async def allow_scans(cluster, *arguments):
    out, err = io.StringIO(), io.StringIO()
    flags = build_parser().parse_args(["encryption", "allow-scans", *arguments])
    code = await asyncio.to_thread(encryption.run_at, cluster._target, flags, out, err)
    await cluster.database.router(HERE).catalog.catch_up()
    return Ran(code, out.getvalue(), err.getvalue())


async def begin(cluster, name="orders"):
    await begin_conversion(cluster.admin.catalog, name, cluster.database.now())


async def commit(cluster, name="orders"):
    """Convert a table, and return as soon as it is ACTIVE under its new id."""
    await convert_keys(cluster.admin.catalog, name, cluster.database.now())
    await cluster.database.router(HERE).catalog.catch_up()


@contextmanager
def commits():
    """Yield a list of each commit point's table, the writes for it, and the catalog before them."""
    seen = []

    async def noting(catalog, table, copy, **members):
        writes = await commit_writes(catalog, table, copy, **members)
        seen.append((table, writes, catalog.view.copy()))
        return writes

    with mutated([(jobs, "commit_writes", noting)]):
        yield seen


class Sink(Outside):
    """A function and a Kinesis stream that can be away, and that keep what Kinesis has got."""

    is_away = False

    def __init__(self):
        super().__init__()
        self.refused, self.records = set(), []

    def answer(self, request):
        records = request.get("Records", ())
        if records and self.is_away:
            self.refused.add("Data" in records[0])
            return 500, b"{}"
        self.records += [json.loads(b64decode(each["Data"])) for each in records if "Data" in each]
        return super().answer(request)


def settings_of(client):
    """Return what clients see of `orders`, without what a conversion is documented to change."""
    db = client("dynamodb")
    table = settled(db, "orders")
    for name in ("TableId", "ItemCount", "TableSizeBytes"):
        del table[name]
    for index in table["GlobalSecondaryIndexes"]:
        del index["ItemCount"], index["IndexSizeBytes"]
    recovery = db.describe_continuous_backups(TableName="orders")["ContinuousBackupsDescription"]
    answers = {
        "table": table,
        "recovery": recovery["PointInTimeRecoveryDescription"]["RecoveryPeriodInDays"],
        "destination": destination_of(client),
        "tags": db.list_tags_of_resource(ResourceArn=ARN),
        "policy": db.get_resource_policy(ResourceArn=ARN),
        "live": db.describe_time_to_live(TableName="orders"),
        "insights": db.list_contributor_insights(),
        "rules": client("cloudwatch").describe_insight_rules(),
        "backups": db.list_backups(TableName="orders"),
        "tables": db.list_tables(),
        "scaling": client("application-autoscaling").describe_scalable_targets(
            ServiceNamespace="dynamodb"
        ),
    }
    for answer in answers.values():
        if isinstance(answer, dict):
            answer.pop("ResponseMetadata", None)
    return answers


@on_loop
async def test_a_table_keeps_all_that_it_has_and_its_triggers_lose_nothing(tmp_path):
    world = Sink()
    with triggers.http_function(world.answer) as world.url, commits() as seen:
        async with served(tmp_path, world, "--master-key", OLD_KEY) as cluster:
            with plain_keys():
                mapping = await use_everything(cluster, world)
            db, view = cluster.client("dynamodb"), cluster.admin.catalog.view
            await cluster.admin.reconcile_now()  # which settles the warm throughput of indexes
            backup = await asyncio.to_thread(back_up, db, "orders")
            before = await asyncio.to_thread(settings_of, cluster.client)
            old_stream = (await cluster.call("DescribeTable", TableName="orders"))["Table"][
                "LatestStreamArn"
            ]

            world.is_away = True
            await cluster.put("orders", "a", n={"N": "1"})
            await until(lambda: len(world.refused) == 2, 120)
            await commit(cluster)
            await cluster.put("orders", "a", "b", n={"N": "2"})
            assert await asyncio.to_thread(settings_of, cluster.client) == before
            (destination,) = view.rows(DestinationRow).values()
            assert view.table_groups(destination.former_table_id), "the old changes are kept"
            world.is_away = False
            await until(lambda: "b" in world.called and len(world.records) >= 4, 120)

            assert [each for each in world.called if each != "b"] == ["first", "a", "a"]
            changes = [each["dynamodb"]["NewImage"] for each in world.records]
            assert [each["n"]["N"] for each in changes if each["pk"]["S"] == "a"] == ["1", "2"]
            assert [each["tableName"] for each in world.records] == ["orders"] * 4
            new_stream = (await cluster.call("DescribeTable", TableName="orders"))["Table"][
                "LatestStreamArn"
            ]
            shown = await asyncio.to_thread(
                cluster.client("lambda").get_event_source_mapping, UUID=mapping
            )
            assert shown["EventSourceArn"] == new_stream == old_stream
            await cluster.until(lambda view: destination.former_table_id not in view.tables_by_id)

            keys = view.rows(TableKeysRow)[str(destination.table_id)].keys
            assert {key.table_name for key in keys} == {"orders"}
            await cluster.call("RestoreTableFromBackup", TargetTableName="back", BackupArn=backup)
            await asyncio.to_thread(settled, db, "back")
            assert await cluster.keys("back") == ["first"]
            await cluster.call(
                "DisableKinesisStreamingDestination", TableName="orders", StreamArn=KINESIS
            )
    table, writes, partial = seen[-1]
    written = {type(each.row or each.removes) for each in writes if not each.is_check} - {JobRow}
    assert written == {kind for kind, fate in IN_CONVERSION.items() if fate is InConversion.MOVED}
    check_every_beginning(partial, table, writes)
    check_fields(table, partial.tables["orders"])


@on_loop
async def test_kafka_gets_the_rest_of_its_snapshot_and_then_the_changes_of_both_tables(tmp_path):
    has_sent, may_send = threading.Event(), threading.Event()

    def hold(api, _client):
        if api == PRODUCE:
            has_sent.set()
            may_send.wait(120)

    topic = f"arn:aws:kafka:{HERE}:{ACCOUNT}:topic/orders?format=debezium&snapshot=true"
    with kafka_broker() as broker, mutated([(destinations, "KINESIS_RECORDS_MAX", 2)]):
        broker.on_request = hold
        (config := tmp_path / "kafka").write_text(f"bootstrap.servers={broker.address}")
        async with with_orders(tmp_path, 6, f"--kafka-config={config}") as cluster:
            await cluster.call(
                "EnableKinesisStreamingDestination", TableName="orders", StreamArn=topic
            )
            await until(has_sent.is_set, 120)
            await cluster.put("orders", "a", n={"N": "1"})
            await commit(cluster)
            await cluster.put("orders", "a", n={"N": "2"})
            await cluster.until(lambda view: "its streaming destination" in str(view.jobs))
            may_send.set()
            await cluster.until(lambda view: not view.jobs)
            await until(lambda: any(b'"n":2' in value for _, value in broker.committed), 120)
    sent = [json.loads(value) for _, value in broker.committed]
    assert {each["after"]["pk"] for each in sent if each["op"] == "r"} >= set("012345")
    assert [each["after"]["n"] for each in sent if each["op"] != "r"] == [1, 2]
    assert {each["source"]["table"] for each in sent} == {"orders"}


def check_every_beginning(view: CatalogView, table, writes):
    """A process that has only the first rows of the write knows both ids, and a policy for the name."""
    for write in (each for each in writes if not each.is_check):
        view.apply(write.action.key, write.row)
        assert {table.table_id, table.converts_to} <= view.tables_by_id.keys()
        named = view.tables["orders"]
        assert view.rows(ResourcePolicyRow)[policy_row_name(named.table_id)].document
    assert view.tables_by_id[table.converts_to] is named


def check_fields(old, new):
    changed = {
        each.name for each in fields(old) if getattr(old, each.name) != getattr(new, each.name)
    }
    assert changed == {
        *("table_id", "uuid", "key_schema", "status", "version", "rules_version", "archive"),
        "is_fenced",
        *(
            "converts_to",
            "converted_from",
            "keys_converted_ms",
            "former_uuid",
            "lineage",
            "may_have_old_scans",
        ),
    }


def test_the_largest_commit_point_fits_into_one_write():
    listed = LISTED_MAX + sum(ALIVE_MAX.values())
    others = 2 + 4 + 4 + 2 + 4  # policy, stream, rows and rules, archive, the caller's jobs
    assert 2 * (1 + GLOBAL_INDEXES_MAX) + listed + others <= ROWS_PER_WRITE


@asynccontextmanager
async def with_orders(folder, count=0, *flags):
    async with keyed(folder, OLD_KEY, flags=flags) as cluster:
        with plain_keys():
            await cluster.call("CreateTable", **definition("orders", **INDEX))
        await cluster.put("orders", *map(str, range(count)), **G)
        yield cluster


@on_loop
async def test_allowing_scans_needs_consent_and_a_table(tmp_path):
    async with with_orders(tmp_path, 3) as cluster:
        assert (await allow_scans(cluster, "orders", "--yes")).code == 0, "it has no mark"
        await commit(cluster)
        with pytest.raises(CommandFailed, match=r"orders would miss.*give --yes"):
            await allow_scans(cluster, "orders")
        for wrong in ("missing", "~orders~1", ""):
            ran = await allow_scans(cluster, wrong, "--yes")
            assert (ran.code, ran.err) == (1, f"quorate: table {wrong}: there is no such table\n")
        assert cluster.admin.catalog.view.tables["orders"].may_have_old_scans


@pytest.mark.parametrize(
    "more", [(), ("orders", "--yes"), ("orders", "--allow-scans"), ("--cancel",)]
)
def test_a_script_that_converts_keys_is_told_what_to_do(capsys, more):
    with pytest.raises(SystemExit, match="2"):
        build_parser().parse_args(["encryption", "convert-keys", *more])
    assert "hide the keys of all tables by themselves. Remove the call" in capsys.readouterr().err


@pytest.mark.parametrize("step", [Step.COPY, Step.FENCE])
@on_loop
async def test_a_conversion_that_no_region_needs_is_given_up_and_no_client_notices(tmp_path, step):
    async def stand(*_):
        has_stood.set()
        await asyncio.Event().wait()

    has_stood = asyncio.Event()
    place = "_catch_up" if step == Step.COPY else "_compare_counts"
    async with with_orders(tmp_path, 20) as cluster:
        view = cluster.admin.catalog.view
        before, first = view.tables["orders"], await page(cluster, "table")
        second = await page(cluster, "table", first)
        with finishing_conversions(), mutated([(Handover, place, stand)]):
            await begin(cluster)
            await until(has_stood.is_set, 120)
        assert view.tables["orders"].is_fenced == (step == Step.FENCE)
        await kill_jobs(cluster.database)  # an admin of this release takes over
        await cluster.until(lambda view: not view.jobs and "~" not in "".join(view.tables))
        after = view.tables["orders"]
        assert after == replace(before, version=after.version, rules_version=after.rules_version)
        assert await page(cluster, "table", first) == second
        await cluster.put("orders", "later")


@pytest.mark.parametrize("is_first", [True, False], ids=["before the commit", "after it"])
@pytest.mark.parametrize("operation", ["PutResourcePolicy", "UpdateContributorInsights"])
@on_loop
async def test_a_setting_that_races_with_the_commit_point_is_kept(tmp_path, operation, is_first):
    members = {
        "PutResourcePolicy": {"ResourceArn": ARN, "Policy": POLICY},
        "UpdateContributorInsights": {"TableName": "orders", "ContributorInsightsAction": "ENABLE"},
    }[operation]
    async with with_orders(tmp_path) as cluster:
        routers, conflicts = cluster.database.router(HERE).catalog, []
        write = routers.write

        async def overtaken(catalog, *rows, **more):
            writes = await commit_writes(catalog, *rows, **more)
            conflicts.append(len(writes))
            if len(conflicts) == 1:
                await cluster.call(operation, **members)
            return writes

        async def late(*arguments):
            routers.write = write
            await commit(cluster)
            try:
                await write(*arguments)
            except WriteConflict:
                conflicts.extend((1, 1))
                raise

        if is_first:
            with mutated([(jobs, "commit_writes", overtaken)]):
                await commit(cluster)
        else:
            routers.write = late
            await cluster.call(operation, **members)
        assert len(conflicts) == 2
        if operation == "PutResourcePolicy":
            assert (await cluster.call("GetResourcePolicy", ResourceArn=ARN))["Policy"]
        else:
            shown = await cluster.call("DescribeContributorInsights", TableName="orders")
            assert shown["ContributorInsightsStatus"] == "ENABLED"


READS = {
    "table": ("Scan", {"TableName": "orders"}),
    "index": ("Scan", {"TableName": "orders", "IndexName": "byg"}),
    "equal index keys": (
        "Query",
        {
            "TableName": "orders",
            "IndexName": "byg",
            "KeyConditionExpression": "g = :g",
            "ExpressionAttributeValues": {":g": G["g"]},
        },
    ),
    "select": ("ExecuteStatement", {"Statement": "SELECT * FROM orders"}),
    "select of an index": (
        "ExecuteStatement",
        {"Statement": "SELECT * FROM orders.byg WHERE g = 'x'"},
    ),
}


async def page(cluster, read, before=None):
    operation, members = READS[read]
    if before is not None and operation == "ExecuteStatement":
        members = members | {"NextToken": before["NextToken"]}
    elif before is not None:
        members = members | {"ExclusiveStartKey": before["LastEvaluatedKey"]}
    return await cluster.call(operation, Limit=7, **members)


@pytest.mark.parametrize("waited_s", [0, 3600])
@on_loop
async def test_a_read_in_the_old_order_is_refused_and_one_in_the_new_order_is_whole(
    tmp_path, waited_s
):
    async with with_orders(tmp_path, 20) as cluster:
        await cluster.admin.reconcile_now()
        begun = {read: await page(cluster, read) for read in READS}
        await commit(cluster)
        await cluster.database.advance(waited_s)
        for read in READS:
            with pytest.raises(Refused, match=r"ValidationException.*Begin again"):
                await page(cluster, read, begun[read])
            pages = [await page(cluster, read)]
            while "LastEvaluatedKey" in pages[-1]:
                pages.append(await page(cluster, read, pages[-1]))
            found = [int(item["pk"]["S"]) for each in pages for item in each["Items"]]
            assert sorted(found) == list(range(20)), read


@on_loop
async def test_segments_and_bare_keys_are_refused_until_an_operator_allows_them(tmp_path):
    async def segment(number, total=2):
        found = await cluster.call("Scan", TableName="orders", Segment=number, TotalSegments=total)
        return [int(item["pk"]["S"]) for item in found["Items"]]

    async with with_orders(tmp_path, 20) as cluster:
        token = await page(cluster, "select")
        assert await segment(0)
        with finishing_conversions():
            with mutated([(jobs, "COPYING_MAX", 0)]):
                await begin(cluster)
                assert "can still begin" in (await allow_scans(cluster, "orders", "--yes")).err
            await cluster.until(lambda view: view.tables["orders"].converted_from and not view.jobs)
        said = await cluster.said("encryption")
        assert "refuse parallel Scans, and start keys that a program has built: orders" in said
        with pytest.raises(
            Refused,
            match=r"ValidationException.*Table orders refuses parallel Scans.*allow-scans orders.*in all of them",
        ):
            await segment(1)
        assert len(await segment(0, 1)) == 20
        marked = await page(cluster, "table")
        bare = {"LastEvaluatedKey": {"pk": marked["Items"][-1]["pk"]}}
        with pytest.raises(
            Refused,
            match=r"ValidationException.*order of table orders, so this read could miss items\. Begin again.*"
            r"all its attributes\. If your client cannot, ask .*allow-scans orders",
        ):
            await page(cluster, "table", bare)

        ran = await allow_scans(cluster, "orders", "--yes")
        assert ran.code == 0
        assert sorted(await segment(0) + await segment(1)) == list(range(20))
        assert (await page(cluster, "table"))["LastEvaluatedKey"] == bare["LastEvaluatedKey"]
        assert await page(cluster, "table", bare) == await page(cluster, "table", marked)
        with pytest.raises(Refused, match="Begin again"):
            await page(cluster, "select", token)


@on_loop
async def test_a_process_that_knows_only_the_copy_fetches_the_policy_with_the_name(tmp_path):
    with commits() as seen:
        async with with_orders(tmp_path) as cluster:
            await cluster.call("PutResourcePolicy", ResourceArn=ARN, Policy=POLICY)
            await commit(cluster)
            ((table, _, before),) = seen
            behind = type(cluster.admin.catalog)(cluster.admin.catalog._client)
            behind.view = before
            assert (await behind.fetch_table("orders")).table_id == table.converts_to
            assert before.rows(ResourcePolicyRow)[policy_row_name(table.converts_to)].document
