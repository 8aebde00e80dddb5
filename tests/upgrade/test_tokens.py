"""Today's admin spreads the tokens of transactions over storage nodes and routers of the release before."""

import pytest

from datamodel.catalog.tables.system_tables import TOKENS_TABLE
from tests.cluster.harness import wait_until
from tests.upgrade.load import create_table, numbers
from tests.upgrade.releases import PREVIOUS, check_out
from tests.upgrade.rolling import STEP_S, UpgradedCluster


def nodes_with_tokens(status):
    of_tables = [partition for table in status["tables"] for partition in table["partitions"]]
    return {
        replica["node_name"]
        for partition in (*of_tables, *status["other_partitions"])
        if partition["table_name"] == TOKENS_TABLE
        for replica in partition["replicas"]
    }


def pay(client, token, key=0):
    update = {
        "TableName": "totals",
        "Key": numbers(pk=key, sk=0),
        "UpdateExpression": "ADD n :one",
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    }
    client.transact_write_items(TransactItems=[{"Update": update}], ClientRequestToken=str(token))


@pytest.mark.timeout(600)
def test_older_processes_remember_the_tokens_that_a_new_admin_spreads(tmp_path):
    check_out(PREVIOUS, source := tmp_path / "source")
    flags = "--no-restart", "--storage-nodes", "6"
    cluster = UpgradedCluster(tmp_path / "data", *flags, source=source)
    cluster.start(STEP_S)
    try:
        client, tokens = cluster.client(), list(range(20))
        create_table(client, "totals")
        for token in tokens:
            pay(client, token)
        assert len(nodes_with_tokens(cluster.status())) == 3
        cluster.replace(cluster.processes("storagenode")[0]["name"])
        for admin in cluster.processes("admin"):
            cluster.replace(admin["name"])

        def is_spread():
            tokens.append(len(tokens))
            pay(client, tokens[-1])
            status = cluster.status()
            return len(nodes_with_tokens(status)) == 6 and not status["jobs"]

        wait_until(is_spread, STEP_S, "both copysets have tokens", 2.0)
        for token in tokens:
            pay(client, token)
            with pytest.raises(client.exceptions.IdempotentParameterMismatchException):
                pay(client, token, key=token + 1)
        items = client.scan(TableName="totals", ConsistentRead=True)["Items"]
        assert items == [numbers(pk=0, sk=0, n=len(tokens))]
        assert "Traceback" not in cluster.log_path.read_text()
    finally:
        cluster.stop()
