"""Listing, creating, changing and deleting tables."""

import re
from contextlib import closing

from playwright.sync_api import expect

from tests.browser.browsing import Console
from tests.browser.tables.using import (
    MARKUP,
    SCRIPTS,
    change,
    create_table,
    dialog_of,
    field,
    fill,
    key,
    press,
    rows,
    stored,
    submit,
    tab,
)
from tests.conformance.tables import create_request
from tests.local.process import running_local
from tests.support import vectors
from tests.support.dax import BareClient, create_cluster
from tests.support.enforcing import Server
from tests.support.ports import free_ports
from tests.support.strong_tables import HERE, REGIONS, REGIONS_FLAG, make_strong


def test_a_table_is_created_changed_and_deleted(console, dynamodb):
    def described():
        return dynamodb.describe_table(TableName="made")["Table"]

    page = console.open("tables")
    dialog = dialog_of(page, "Create table")
    fill(dialog, {"Table name": "made", "Partition key": "pk", "Sort key": MARKUP})
    press(dialog, "Add local index")
    index = dialog.get_by_role("group", name="Index 1")
    fill(index, {"Index name": "local", "Sort key": "pk"})
    field(index, "Type of the sort key").select_option("N")
    press(dialog, "Create")
    expect(dialog.get_by_role("alert")).to_contain_text('"pk" is of type S in another key')
    field(index, "Sort key").fill("rank")
    dialog.get_by_text("Show the code").click()
    expect(dialog.locator("pre")).to_contain_text('"AttributeName": "rank", "AttributeType": "N"')
    console.check_accessibility()
    press(dialog, "Create")
    expect(page.get_by_role("heading", name="made")).to_be_visible()
    expect(page.get_by_text(MARKUP)).to_be_visible()

    change(page, "Turn on time to live", {"Attribute": "until"}, "Turn on")
    ttl = dynamodb.describe_time_to_live(TableName="made")["TimeToLiveDescription"]
    assert ttl["AttributeName"] == "until"
    change(page, "Change key", {"KMS key": "alias/aws/dynamodb"})
    expect(page.get_by_text(described()["SSEDescription"]["KMSMasterKeyArn"])).to_be_visible()
    change(page, "Add tag", {"Key": "team", "Value": SCRIPTS[2]})
    expect(rows(page, "Tags")).to_contain_text(SCRIPTS[2])
    tags = dynamodb.list_tags_of_resource(ResourceArn=described()["TableArn"])["Tags"]
    assert tags == [{"Key": "team", "Value": SCRIPTS[2]}]
    console.check_accessibility()
    console.check_telephone()

    tab(page, "Indexes")
    change(page, "Create global index", {"Index name": "global", "Partition key": "g"}, "Create")
    expect(rows(page, "Indexes").filter(has_text="global")).to_contain_text("Active")
    tab(page, "Settings")
    field(dialog_of(page, "Change capacity"), "Mode").select_option("PROVISIONED")
    field(dialog, "Read units a second").fill("7")
    submit(dialog, "Save")
    expect(page.get_by_text("Auto scaling")).to_be_visible()
    for each in (described(), described()["GlobalSecondaryIndexes"][0]):
        assert each["ProvisionedThroughput"]["ReadCapacityUnits"] == 7

    change(page, "Protect from deletion", {})
    console.allow_refusals()
    press(page, "Delete table")
    expect(dialog.get_by_role("button", name="Delete")).to_be_disabled()
    field(dialog, "Type made to confirm").fill("made")
    press(dialog, "Delete")
    expect(dialog.get_by_role("alert")).to_contain_text("protected against deletion")
    page.keyboard.press("Escape")
    change(page, "Allow deletion", {})
    change(page, "Delete table", {"Type made to confirm": "made"}, "Delete")
    assert "made" not in dynamodb.list_tables()["TableNames"]


def test_stream_and_backups(console, dynamodb):
    create_table(dynamodb, "followed", key("a"))
    page = console.open("tables/followed?tab=stream")
    change(page, "Turn on the stream", {}, "Turn on")
    expect(page.get_by_text("No records yet")).to_be_visible()
    items = [key("a") | {"colour": {"S": "red"}}, key(MARKUP)]
    for item in items:
        dynamodb.put_item(TableName="followed", Item=item)
    expect(rows(page, "Records").filter(has_text="Modify")).to_contain_text("colour")
    expect(rows(page, "Records").filter(has_text="Insert")).to_contain_text(MARKUP)
    console.check_accessibility()

    tab(page, "Backups")
    change(page, "Turn on recovery", {"Days to keep": "7"})
    recovery = dynamodb.describe_continuous_backups(TableName="followed")
    assert "'RecoveryPeriodInDays': 7" in str(recovery)
    change(page, "Create backup", {"Backup name": "before"}, "Create")
    expect(rows(page, "Backups")).to_contain_text("before")
    console.check_telephone()
    change(page, "Restore before", {"New table": "from-backup"}, "Restore")
    expect(page.get_by_text("Active", exact=True)).to_be_visible()
    console.open("tables/followed?tab=backups")
    change(page, "Restore to a point in time", {"New table": "from-moment"}, "Restore")
    expect(page.get_by_text("Active", exact=True)).to_be_visible()
    assert stored(dynamodb, "from-backup") == stored(dynamodb, "from-moment") == items[::-1]

    console.open("tables?tab=backups")
    change(page, "Delete backup before", {"Type before to confirm": "before"}, "Delete")
    assert dynamodb.list_backups(TableName="followed")["BackupSummaries"] == []


def test_a_table_does_not_show_the_backups_of_a_deleted_one_with_its_name(console, dynamodb):
    create_table(dynamodb, "reborn")
    dynamodb.create_backup(TableName="reborn", BackupName="of-the-first")
    dynamodb.delete_table(TableName="reborn")
    create_table(dynamodb, "reborn")
    page = console.open("tables/reborn?tab=backups")
    expect(page.get_by_text("There are no backups.")).to_be_visible()
    expect(page.get_by_text("1 backup of a deleted table with this name")).to_be_visible()
    change(page, "Create backup", {"Backup name": "of-the-second"}, "Create")
    expect(rows(page, "Backups")).to_contain_text("of-the-second")
    page.get_by_role("link", name="All backups").click()
    expect(rows(page, "Backups").filter(has_text="reborn")).to_have_count(2)
    console.check_telephone()


def test_hot_keys_and_metrics_show_known_traffic(console, dynamodb):
    create_table(dynamodb, "watched")
    page = console.open("tables/watched?tab=keys")
    change(page, "Turn on Contributor Insights", {}, "Turn on")
    expect(page.get_by_text("Enabled", exact=True)).to_be_visible()
    for name in [MARKUP] * 5 + ["cold"]:
        dynamodb.put_item(TableName="watched", Item=key(name))
    top = rows(page, "Most accessed partition keys")
    expect(top).to_have_text([f"{MARKUP}15", "cold3"])
    console.check_accessibility()
    console.check_telephone()
    console.allow_refusals()  # a report may refresh just after its rule has gone
    change(page, "Turn off Contributor Insights", {}, "Turn off")
    status = dynamodb.describe_contributor_insights(TableName="watched")
    assert status["ContributorInsightsStatus"].startswith("DISABL")

    tab(page, "Metrics")
    for chart in (r"Write units a second\. Consumed: .*highest 0\.\d", r"Write latency.*PutItem"):
        expect(page.get_by_role("img", name=re.compile(chart))).to_be_visible()
    # A week of these metrics does not fit into one page of GetMetricData.
    with page.expect_request(lambda request: '"NextToken"' in (request.post_data or "")):
        field(page, "Time").select_option(label="Last week")
    console.check_telephone()


def test_500_tables_and_a_replica(context):
    with running_local("--regions", "us-east-1,eu-west-1") as local, context.new_page() as page:
        here, there = (Server(*ports) for ports in local.regions)
        with closing(here.client("dynamodb")) as dynamodb:
            for number in range(500):
                dynamodb.create_table(
                    TableName=f"table-{number:03}",
                    AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
                    KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
                    BillingMode="PAY_PER_REQUEST",
                )
        calls = []
        page.on(
            "request", lambda it: calls.append(it.headers.get("x-amz-target", "").split(".")[-1])
        )
        console = Console(page, here.http)
        console.open("tables", key=None)
        expect(page.get_by_text("500 tables")).to_be_visible()
        expect(rows(page, "Tables").filter(has_text="Active")).to_have_count(20)
        assert calls.count("DescribeTable") == 20
        assert calls.count("ListTables") <= 6
        console.check_accessibility()
        console.check_telephone()
        field(page, "Find a table").fill("-49")
        expect(rows(page, "Tables").filter(has_text="Active")).to_have_count(10)
        assert calls.count("DescribeTable") == 30

        page.get_by_role("link", name="table-499").click()
        tab(page, "Replicas")
        change(page, "Add replica", {"Region": "eu-west-1"}, "Add")
        expect(rows(page, "Replicas").filter(has_text="eu-west-1")).to_contain_text("Active")
        proven = rows(page, "Proofs").filter(has_text="up to date").filter(has_text=" old")
        expect(proven).to_have_count(2, timeout=30_000)
        console.check_accessibility()
        with closing(there.client("dynamodb", region_name="eu-west-1")) as dynamodb:
            assert dynamodb.list_tables()["TableNames"] == ["table-499"]
        assert not console.errors


def test_a_strong_table_is_made_regional(context):
    with running_local(REGIONS_FLAG) as local, context.new_page() as page:
        clients = {
            name: Server(*ports).client("dynamodb", region_name=name)
            for name, ports in zip(REGIONS, local.regions, strict=True)
        }
        clients[HERE].create_table(**create_request("orders", "S"))
        make_strong(clients, "orders", witness=True)
        console = Console(page, local.http)
        console.open("", key=None)
        expect(page.get_by_text("leave out 1 strong table")).to_be_visible()
        console.open("tables/orders?tab=keys", key=None)
        expect(page.get_by_text("A strong table has no heat map")).to_be_visible()
        tab(page, "Replicas")
        expect(rows(page, "Replicas")).to_contain_text(["Replica", "Witness"])
        dialog = dialog_of(page, "Make regional")
        dialog.get_by_role("textbox").fill("orders")
        submit(dialog, "Make regional")
        expect(page.get_by_text(f"The table is only in {HERE}.")).to_be_visible()
        expect(page.get_by_role("button", name="Add replica")).to_be_visible()
        assert not console.errors
        for client in clients.values():
            client.close()


def test_a_vector_index_is_created_searched_and_deleted(console, dynamodb):
    dynamodb.create_table(**vectors.table())
    for name, vector, kind in (
        (SCRIPTS[2], [1, 0], "k"),
        ("far", [0, 1], "k"),
        ("other", [1, 0], "x"),
    ):
        dynamodb.put_item(TableName="items", Item=vectors.item(name, vector, kind=kind))
    page = console.open("tables/items")
    tab(page, "Indexes")
    dialog = dialog_of(page, "Create vector index")
    press(dialog, "Add search attribute")
    for label, text in {
        "Index name": "near",
        "Vector attribute": "v",
        "Dimensions": "2",
        "Search attribute": "kind",
    }.items():
        field(dialog, label).fill(text)
    submit(dialog, "Create")
    expect(rows(page, "Vector search")).to_contain_text("Active")
    change(page, "Search near", {"Vector": "[2, 0]", "kind": "k"}, "Search")
    expect(rows(page, "Nearest items")).to_have_text(
        [re.compile("^0.000"), re.compile("^1.000.*far")]
    )
    console.check_accessibility()
    console.check_telephone()
    change(page, "Delete index near", {"Type near to confirm": "near"}, "Delete")
    expect(page.get_by_text("The table has no vector index.")).to_be_visible()


def test_hits_and_misses_of_dax_are_charted(context):
    (port,) = free_ports(1)
    with running_local(f"--dax-ports={port}") as local, context.new_page() as page:
        server = Server(local.http, local.grpc)
        with (
            closing(server.client("dynamodb")) as dynamodb,
            closing(server.client("dax")) as control,
        ):
            dynamodb.create_table(**vectors.table())
            create_cluster(control)
        with closing(BareClient(port)) as dax:
            assert dax.get("a") is dax.get("a") is None
        Console(page, server.http).open("tables/items?tab=metrics", None)
        expect(page.get_by_role("img", name=re.compile(r"DAX cache.*Hits.*Misses"))).to_be_visible()
