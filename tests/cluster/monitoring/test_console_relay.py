"""The console's calls on a real cluster with mutual TLS, while a node hangs and while the admin is away."""

import subprocess
import sys

from tests.cluster.harness import ROOT, LocalCluster, split_partitions
from tests.local.console.calls import call, create_table
from tests.support.waiting import wait_until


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

        wait_until(lambda: ask("Overview").get("is_healthy"), every_s=0.3)
        assert [node["az"] for node in ask("Overview")["nodes"]] == ["az1", "az2", "az3"]
        create_table(cluster.client(), "orders", Tags=[{"Key": "quorate:partitions", "Value": "1"}])
        for number in range(20):
            cluster.client().put_item(TableName="orders", Item={"pk": {"S": str(number)}})
        assert split_partitions(cluster, "orders") == 1
        heat = wait_until(
            lambda: (it := ask("HeatMap", table="orders"))["changes"] and it, every_s=0.3
        )
        assert heat["changes"][0]["kind"] == "split"
        wait_until(
            lambda: heat["changes"][0]["position"] in ask("HeatMap", table="orders")["bounds"],
            every_s=0.3,
        )
        assert wait_until(lambda: ask("AuditTrail", contains="CreateTable")["events"], every_s=0.3)

        node = cluster.processes("storagenode")[2]["name"]
        cluster.pause(node)
        wait_until(lambda: f"{node} in az3 does not answer" in titles(), every_s=0.3)
        assert ask("HeatMap", table="orders")["partition_count"] == 2
        cluster.resume(node)
        wait_until(lambda: ask("Overview").get("is_healthy"), every_s=0.3)

        wait_until(lambda: len(ask("Jobs")["ended"]) == 2, every_s=0.3)
        cluster.kill("admin-0")
        assert "admin-0 at 127.0.0.1" in ask("Overview")["message"]
        cluster.restart("admin-0")
        wait_until(lambda: ask("Overview").get("is_healthy"), every_s=0.3)
    finally:
        cluster.stop()
