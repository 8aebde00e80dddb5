"""A replica leaves a global table whose other region runs the previous release, by the example of the manual."""

import re
from contextlib import ExitStack

import boto3
import pytest

from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster, wait_until
from tests.cluster.regions import HERE, ONE_NODE, THERE, quorate
from tests.upgrade.releases import PREVIOUS, check_out

TABLE = {"TableName": "songs"}
ITEM = {"artist": {"S": "Nina Simone"}}


def run_example(client):
    page = (ROOT / "docs/run/global-tables.md").read_text()
    code = re.search(r"<!-- example: disassociate -->\n```python\n(.*?)```", page, re.S)[1]
    exec(code, {"there": client})


def shown(client):
    table = client.describe_table(**TABLE)["Table"]
    return table["TableStatus"], [each["ReplicaStatus"] for each in table.get("Replicas", ())]


@pytest.mark.parametrize("added", [HERE, THERE], ids=["by the new release", "by the old one"])
def test_both_tables_stay(tmp_path, added):
    check_out(PREVIOUS, tmp_path / "old")
    clusters = {
        name: LocalCluster(tmp_path / name, "--region", name, *ONE_NODE, source=source)
        for name, source in ((HERE, tmp_path / "old"), (THERE, ROOT))
    }
    with ExitStack() as running:
        for cluster in clusters.values():
            running.callback(cluster.stop)
            cluster.start()
        for name, other in ((HERE, THERE), (THERE, HERE)):
            where = "--data-dir", str(clusters[name].data_dir)
            ran = quorate("regions", "add", other, clusters[other].grpc, *where)
            assert ran.returncode == 0, ran.stderr
        old, new = (
            boto3.client("dynamodb", endpoint_url=each.http, **CREDENTIALS | {"region_name": name})
            for name, each in clusters.items()
        )
        first = new if added == HERE else old
        first.create_table(
            **TABLE,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "artist", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "artist", "AttributeType": "S"}],
        )
        wait_until(lambda: shown(first) == ("ACTIVE", []), 60, "the table is there")
        first.update_table(**TABLE, ReplicaUpdates=[{"Create": {"RegionName": added}}])
        wait_until(lambda: shown(first) == ("ACTIVE", ["ACTIVE"]), 60, "a replica")
        assert shown(new) == shown(old)
        new.put_item(**TABLE, Item=ITEM)

        run_example(new)
        wait_until(lambda: shown(new) == shown(old) == ("ACTIVE", []), 60, "both are regional")
        for client in (old, new):
            assert client.scan(**TABLE, ConsistentRead=True)["Items"] == [ITEM]
