"""A cluster whose environment names proxies, as on many machines in offices: it does not use them."""

import socket
import subprocess
import sys

from tests.cluster.harness import ROOT, running_cluster
from tests.cluster.workload import WireClient
from tests.support.waiting import wait_until


def test_a_cluster_uses_no_proxy(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.setblocking(False)
        for name in ("http_proxy", "https_proxy", "all_proxy", "grpc_proxy"):
            address = f"http://127.0.0.1:{proxy.getsockname()[1]}"
            monkeypatch.setenv(name, address)
            monkeypatch.setenv(name.upper(), address)
        with running_cluster(tmp_path / "data") as cluster:
            client = WireClient(cluster.http)
            client.call(
                "CreateTable",
                TableName="users",
                KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
                AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
                BillingMode="PAY_PER_REQUEST",
            )

            def is_active():
                table = client.call("DescribeTable", TableName="users")["Table"]
                return table["TableStatus"] == "ACTIVE"

            wait_until(is_active, 30, "the table is active")
            asked = subprocess.run(
                [sys.executable, "-m", "admin", "status", "--data-dir", str(cluster.data_dir)],
                cwd=ROOT, capture_output=True, text=True, timeout=30, check=True,
            )  # fmt: skip
            assert "healthy" in asked.stdout
        connections = 0
        while True:
            try:
                proxy.accept()[0].close()
            except BlockingIOError:
                break
            connections += 1
        assert connections == 0
