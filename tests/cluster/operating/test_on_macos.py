"""A cluster whose processes have only the names that Python has on macOS."""

import time

from tests.cluster.harness import running_cluster
from tests.support.other_systems import environment_of


def test_a_cluster_serves_restarts_and_flushes_the_drives_cache(tmp_path, monkeypatch):
    record, data = tmp_path / "calls", tmp_path / "data"
    for name, value in environment_of("macos", record).items():
        monkeypatch.setenv(name, value)
    key = {"pk": {"S": "a"}}

    def log_syncs():
        return sum(line.endswith(".raftlog") for line in record.read_text().splitlines())

    with running_cluster(data) as cluster:
        client = cluster.client()
        client.create_table(
            TableName="things",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        client.get_waiter("table_exists").wait(
            TableName="things", WaiterConfig={"Delay": 0.1, "MaxAttempts": 600}
        )
        before = log_syncs()
        for number in range(20):
            client.put_item(TableName="things", Item={**key, "n": {"N": str(number)}})
        assert log_syncs() - before >= 2 * 20, "each write is on two disks"
        client.close()
        for node in cluster.processes("storagenode"):
            cluster.kill(node["name"])
    with running_cluster(data) as cluster:
        client = cluster.client()
        found = client.get_item(TableName="things", Key=key, ConsistentRead=True)
        assert found["Item"]["n"] == {"N": "19"}
        client.close()
        assert "Traceback" not in cluster.log_path.read_text(errors="replace")
    calls = record.read_text().splitlines()
    assert not [call for call in calls if call.startswith("fsync ")]
    assert {call for call in calls if call.startswith("clock ")} == {
        f"clock {time.CLOCK_MONOTONIC_RAW}"
    }
    for synced in ("storage-az1-0/log", "storage-az1-0/node.json.new", "storage-az1-0"):
        assert f"F_FULLFSYNC {data / synced}" in calls
