"""`quorate recover` with real processes: two of three disks are deleted, and the catalog's majority with them."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import boto3

from cli.main import main as command
from quorate.client import Client
from runtime.process.key_files import read_access_key
from tests.cluster.harness import LocalCluster, data_directory, node_id, running_cluster
from tests.support.waiting import wait_until

LOST = ("storage-az2-0", "storage-az3-0")
EACH_LOST = ("--lost", LOST[0], "--lost", LOST[1])
ITEMS = [{"pk": {"S": f"k{n:02}"}, "genre": {"S": f"g{n % 7}"}} for n in range(40)]


def quorate(*arguments: object) -> tuple[int, str]:
    argv = [sys.executable, "-m", "admin", *map(str, arguments)]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=180, check=False)
    return done.returncode, done.stdout + done.stderr


def fill(cluster: LocalCluster, client: Any) -> None:
    """Create a table with an index; return when every disk has all its items."""
    index = {
        "IndexName": "by-genre",
        "KeySchema": [{"AttributeName": "genre", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    client.create_table(
        TableName="songs",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": n, "AttributeType": "S"} for n in ("pk", "genre")],
        GlobalSecondaryIndexes=[index],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
    )
    client.get_waiter("table_exists").wait(
        TableName="songs", WaiterConfig={"Delay": 0.2, "MaxAttempts": 300}
    )
    for item in ITEMS:
        client.put_item(TableName="songs", Item=item)

    def is_level() -> bool:
        partitions = cluster.status()["tables"][0]["partitions"]
        return all(
            p["shared_group"] and all(r["lag"] == 0 for r in p["replicas"]) for p in partitions
        )

    wait_until(is_level, 60, "all replicas in step, in shared groups", 0.5)


def assert_serves(cluster: LocalCluster, client: Any, lost: set[str]) -> None:
    assert quorate("wait", "--data-dir", cluster.data_dir, "--timeout", 150)[0] == 0
    wait_until(lambda: not cluster.status()["jobs"], 60, "no jobs", 1.0)
    status = cluster.status()
    partitions = status["catalog"] + status["tables"][0]["partitions"]
    assert not lost & {replica["node_id"] for each in partitions for replica in each["replicas"]}
    new = {"pk": {"S": "new"}, "genre": {"S": "g0"}}
    client.put_item(TableName="songs", Item=new)
    for more in ({"ConsistentRead": True}, {"IndexName": "by-genre"}):
        items = client.scan(TableName="songs", **more)["Items"]
        assert sorted(items, key=lambda item: item["pk"]["S"]) == [*ITEMS, new]


def test_a_running_cluster_with_tls_and_signatures(tmp_path: Path):
    certs = tmp_path / "certs"
    assert command(["certs", "create", str(certs)]) == 0
    flags = (f"--cluster-tls={certs}", "--auth=enforce", "--no-restart")
    with running_cluster(tmp_path / "data", *flags) as cluster:
        key = read_access_key(cluster.data_dir / "root.key")
        session = boto3.Session(key.key_id, key.secret, region_name="us-east-1")
        client = session.client("dynamodb", endpoint_url=cluster.http)
        fill(cluster, client)
        watcher = Client(cluster.grpc, session.get_credentials())
        with watcher.watch("songs") as watch:
            token = watch.resume_token
        lost = {node_id(cluster, name) for name in LOST}
        for name in LOST:
            cluster.kill(name)
        shutil.rmtree(data_directory(cluster, LOST[0]))
        cluster.restart(LOST[0])
        seeds = ",".join(each["address"] for each in cluster.processes("storagenode"))
        deployed = ("--", "--catalog", seeds, "--cluster-tls", certs)

        for named in ((), EACH_LOST[:2]):
            code, text = quorate("recover", "--yes", *named, *deployed)
            assert code == 1
            assert f"{node_id(cluster, LOST[1])} would be given up for good; nothing was" in text
            assert f"give {' '.join(EACH_LOST)}\n" in text
        assert "quorate recover" in quorate("status", "--data-dir", cluster.data_dir)[1]

        code, text = quorate("recover", "--yes", *EACH_LOST, *deployed)
        assert code == 0, text
        assert f"given up for good: {', '.join(sorted(lost))}" in text

        cluster.restart(LOST[1])  # its disk was not deleted
        wait_until(lambda: node_id(cluster, LOST[1]) not in {"", *lost}, 60, "a new disk")
        aside = data_directory(cluster, LOST[1]).with_name(f"{LOST[1]}.damaged-1")
        assert "has given this disk up" in (aside / "reason").read_text()
        assert_serves(cluster, client, lost)
        with watcher, watcher.watch("songs", resume_token=token) as watch:
            first = next(each for changes in watch for each in changes.records)
        assert first["dynamodb"]["Keys"] == {"pk": "new"}
    assert "Traceback" not in cluster.log_path.read_text(errors="replace")


def test_a_stopped_local_cluster(tmp_path: Path):
    data = tmp_path / "data"
    with running_cluster(data) as cluster:
        fill(cluster, cluster.client())
        lost = {node_id(cluster, name) for name in LOST}
    for name in LOST:
        shutil.rmtree(data / name)

    code, text = quorate("recover", "--data-dir", data)
    assert code == 3, text
    assert f"again with --yes {' '.join(EACH_LOST)}\n" in text
    assert "group 0 (catalog)" in text
    assert "group 1 of songs: 40 items on storage-az1-0" in text
    assert "Nothing was changed" in text

    code, text = quorate("recover", "--data-dir", data, "--yes", *EACH_LOST)
    assert (code, "Recovered." in text) == (0, True), text
    with running_cluster(data) as cluster:
        assert_serves(cluster, cluster.client(), lost)
        code, text = quorate("recover", "--data-dir", data, "--yes")
        assert (code, "there is nothing to recover" in text) == (0, True), text
