"""The six workloads of `quorate bench` against `quorate local`, and the CPU of a real cluster."""

import boto3
import pytest

from cli.benchmarking import cluster_cpu
from cli.benchmarking.table import BenchTable
from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.conformance.tables import create_request
from tests.local.process import running_local


@pytest.fixture(scope="module")
def local():
    with running_local() as server:
        client = boto3.client("dynamodb", endpoint_url=server.http, **CREDENTIALS)
        client.create_table(**create_request("quorate-bench-of-another", "S"))
        yield server.http, client
        client.close()


@pytest.mark.parametrize(
    "arguments",
    [
        *"abcdef",
        "d --processes 2",
        "b --reads eventual --distribution uniform",
        "e --item-bytes 100000",
    ],
)
def test_every_request_succeeds_and_each_insert_adds_an_item(local, bench, monkeypatch, arguments):
    url, client = local
    delete, counts = BenchTable.delete, []

    def count_and_delete(table: BenchTable) -> None:
        pages = client.get_paginator("scan").paginate(
            TableName=table.name, Select="COUNT", ConsistentRead=True
        )
        counts.append(sum(page["Count"] for page in pages))
        delete(table)

    monkeypatch.setattr(BenchTable, "delete", count_and_delete)
    code, result, _ = bench("--to", url, "--duration", "0.4", *arguments.split())
    operations = result["operations"]
    assert sum(each["due"] for each in operations.values()) == 80
    assert all(each["succeeded"] == each["due"] > 0 for each in operations.values()), result[
        "causes"
    ]
    assert counts == [30 + operations.get("insert", {"due": 0})["due"]]
    assert code == {"held": 0, "endpoint": 1, "generator": 4}[result["verdict"]]
    assert (result["sizing"]["source"], result["sizing"]["machines"]) == ("published", 3)
    assert client.list_tables()["TableNames"] == ["quorate-bench-of-another"]


def test_a_clusters_own_cpu_is_used_if_all_its_processes_can_be_read(bench, tmp_path, monkeypatch):
    monkeypatch.setattr(cluster_cpu, "CPU_S_MIN", 0.01)
    with running_cluster(tmp_path / "data", "--auth", "enforce") as cluster:

        def sizing(*flags: str) -> dict:
            return bench("a", "--duration", "0.5", *flags)[1]["sizing"]

        found = sizing("--data-dir", str(cluster.data_dir), "--size-for-gb", "20000")
        assert (found["source"], found["each_zone"]["machines"]) == ("measured", 8)
        assert "of 3 storage nodes" in found["basis"]

        monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(cluster.data_dir / "root.key"))
        routers = ",".join(each["metrics"].split("/")[2] for each in cluster.processes("router"))
        certificates = str(cluster.data_dir / "cluster-certs")
        remote = ("--to", cluster.http, "--cpu-from", routers, "--cluster-tls", certificates)
        assert (
            sizing(*remote, "--admin", cluster.processes("admin")[0]["grpc"])["source"]
            == "measured"
        )
        assert "0 were read" in sizing(*remote)["basis"]
