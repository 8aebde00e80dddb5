"""The console's calls on a real cluster with mutual TLS, while a node hangs and while the admin is away."""

import subprocess
import sys

from tests.cluster.harness import ROOT, LocalCluster, split_partitions
from tests.local.console.calls import call, create_table, eventually


def test_with_mutual_tls_and_faults(tmp_path):
    certs = str(tmp_path / "certs")
    subprocess.run([sys.executable, "-m", "admin", "certs", "create", certs], cwd=ROOT, check=True)
    cluster = LocalCluster(tmp_path / "data", "--cluster-tls", certs, "--no-restart")
    cluster.start(timeout_s=240)
    try:

        def ask(name, **request):
            return call(cluster.http, name, request, key=None)

        def titles():
            return [finding["title"] for finding in ask("Overview").get("findings", ())]

        eventually(lambda: ask("Overview").get("is_healthy"))
        assert [node["az"] for node in ask("Overview")["nodes"]] == ["az1", "az2", "az3"]
        create_table(cluster.client(), "orders", Tags=[{"Key": "quorate:partitions", "Value": "1"}])
        for number in range(20):
            cluster.client().put_item(TableName="orders", Item={"pk": {"S": str(number)}})
        assert split_partitions(cluster, "orders") == 1
        heat = eventually(lambda: (it := ask("HeatMap", table="orders"))["changes"] and it)
        assert heat["changes"][0]["kind"] == "split"
        eventually(
            lambda: heat["changes"][0]["position"] in ask("HeatMap", table="orders")["bounds"]
        )
        assert eventually(lambda: ask("AuditTrail", contains="CreateTable")["events"])

        node = cluster.processes("storagenode")[2]["name"]
        cluster.pause(node)
        eventually(lambda: f"{node} in az3 does not answer" in titles())
        assert ask("HeatMap", table="orders")["partition_count"] == 2
        cluster.resume(node)
        eventually(lambda: ask("Overview").get("is_healthy"))

        eventually(lambda: len(ask("Jobs")["ended"]) == 2)
        cluster.kill("admin-0")
        assert "admin-0 at 127.0.0.1" in ask("Overview")["message"]
        cluster.restart("admin-0")
        eventually(lambda: ask("Overview").get("is_healthy"))
    finally:
        cluster.stop()
