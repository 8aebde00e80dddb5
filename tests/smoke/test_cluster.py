"""A real cluster under boto3 loses a storage node, then all its processes, and no item."""

from tests.cluster.harness import running_cluster
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until


def test_what_was_acknowledged_survives_kills_and_restarts(tmp_path):
    with running_cluster(tmp_path / "data", "--no-restart") as cluster:
        client = cluster.client()
        client.create_table(**create_request("things", "S"))
        client.get_waiter("table_exists").wait(
            TableName="things", WaiterConfig={"Delay": 0.1, "MaxAttempts": 600}
        )
        items = [{"pk": {"S": f"{n:02}"}, "n": {"N": str(n)}} for n in range(60)]

        def put(some):
            for item in some:
                client.put_item(TableName="things", Item=item)

        put(items[:20])
        names = [process["name"] for process in cluster.processes()]
        first = cluster.processes("storagenode")[0]["name"]
        cluster.kill(first)
        put(items[20:40])
        for name in names:
            if name != first:
                cluster.kill(name)
        assert not cluster.is_ready()
        for name in names:
            cluster.restart(name)
        wait_until(cluster.is_ready, 60, "the cluster is ready again")
        put(items[40:])
        found = client.scan(TableName="things", ConsistentRead=True)["Items"]
        assert sorted(found, key=lambda item: item["pk"]["S"]) == items
