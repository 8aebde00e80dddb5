"""Tables get a secret once an upgrade has ended, and the previous release then refuses what it would misread."""

import time
from contextlib import ExitStack

import pytest
from botocore.exceptions import ClientError

from admin.control.tables.upgrades import INTERVAL_S, RUNS_IN_A_ROW
from storagenode.main import EXIT_CONFIGURATION
from tests.cluster.harness import scrub
from tests.cluster.table_secrets import is_upgrading, stored_schema
from tests.upgrade.load import _index, create_table, numbers
from tests.upgrade.regions import A, Region, until
from tests.upgrade.releases import PREVIOUS, check_out
from tests.upgrade.rolling import ORDER

ITEMS = [numbers(pk=n, sk=n, stage=n % 3) for n in range(20)]


def fill(cluster, table):
    """Make a table with an index, and return its secret."""
    create_table(
        cluster.db, table, "stage", GlobalSecondaryIndexes=[_index("global", "stage", "sk")]
    )
    for item in ITEMS:
        cluster.db.put_item(TableName=table, Item=item)
    assert_whole(cluster, table)
    return stored_schema(cluster, table).secret


def assert_whole(cluster, table):
    for item in ITEMS:
        key = {name: item[name] for name in ("pk", "sk")}
        assert cluster.db.get_item(TableName=table, Key=key, ConsistentRead=True)["Item"] == item
    members = {
        "KeyConditionExpression": "stage = :stage",
        "ExpressionAttributeValues": {":stage": {"N": "0"}},
    }
    until(
        lambda: (
            cluster.db.query(TableName=table, IndexName="global", **members)["Items"] == ITEMS[::3]
        ),
        "the index",
    )


def go_back(cluster, *roles):
    for role in roles:
        for process in cluster.processes(role):
            cluster.go_back(process["name"])


@pytest.mark.timeout(900)
def test_the_way_back_is_closed_while_a_table_has_a_secret(tmp_path):
    check_out(PREVIOUS, source := tmp_path / "old")
    cluster = Region(tmp_path, A, source, "--routers", "2")
    with ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.start()
        [node] = (each["name"] for each in cluster.processes("storagenode"))
        first, second = (each["name"] for each in cluster.processes("router"))
        cluster.upgrade("storagenode", "admin")
        cluster.replace(first)
        # Long enough for the admin to end the upgrade, if it overlooked the second router.
        deadline = time.monotonic() + 2 * RUNS_IN_A_ROW * INTERVAL_S
        until(lambda: not is_upgrading(cluster) or time.monotonic() > deadline, "the admin's looks")
        assert is_upgrading(cluster)
        assert not fill(cluster, "during")

        cluster.replace(second)
        until(lambda: not is_upgrading(cluster), "the end of the upgrade")
        assert fill(cluster, "after")

        go_back(cluster, "router", "admin")
        assert_whole(cluster, "during")
        with pytest.raises(ClientError):
            cluster.db.put_item(TableName="after", Item=numbers(pk=99, sk=99))
        cluster.terminate(node)
        cluster.gone_back |= {node}
        cluster.restart(node)
        assert cluster.exit_status(node) == EXIT_CONFIGURATION
        assert "replica state of version 3" in cluster.log()

        cluster.gone_back -= {node}
        cluster.restart(node)
        cluster.wait_process_ready(node)
        cluster.upgrade(*ORDER[1:])
        assert_whole(cluster, "after")
        status, text = scrub(cluster, "--indexes")
        assert (status, "2 of them equal to their tables" in text) == (0, True), text

        cluster.db.delete_table(TableName="after")
        until(lambda: cluster.db.list_tables()["TableNames"] == ["during"], "the deletion")
        go_back(cluster, *reversed(ORDER))
        assert_whole(cluster, "during")
        assert not fill(cluster, "back")
