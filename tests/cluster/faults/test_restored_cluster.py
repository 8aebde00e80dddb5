"""Real routers and admins meet copies that were put back, and a cluster whose master key they lack."""

import shutil

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc

from runtime.process.channels import open_blocking_channel
from storagenode.new_identity.main import renew
from tests.cluster.fault_table import TABLE, create_table
from tests.cluster.harness import LocalCluster, data_directory, http_get, is_alive
from tests.support.waiting import wait_until

ITEM = {"pk": {"S": "one"}}


def log_count(cluster: LocalCluster, text: str) -> int:
    return cluster.log_path.read_text(errors="replace").count(text)


def readiness(cluster: LocalCluster, role: str) -> tuple[int, bool]:
    """Return the status of a process's `/readyz`, and whether its gRPC health says that it serves."""
    (process,) = cluster.processes(role)
    status, _ = http_get(process["metrics"].replace("/metrics", "/readyz"))
    with open_blocking_channel(cluster.grpc if role == "router" else process["grpc"]) as channel:
        try:
            answer = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), 10)
        except grpc.RpcError:
            return 0, False
    return status, answer.status == answer.SERVING


def wait_for_readiness(cluster: LocalCluster, *, is_ready: bool) -> None:
    expected = {(200 if is_ready else 503, is_ready)}
    wait_until(
        lambda: {readiness(cluster, role) for role in ("router", "admin")} == expected,
        90,
        f"readiness {expected}",
        0.2,
    )


@pytest.mark.parametrize("token", ["", "drill"], ids=["same identity", "new identity"])
def test_copies_are_put_back_beside_a_running_router_and_admin(own_cluster, tmp_path, token):
    cluster, client = own_cluster, own_cluster.client()
    nodes = {
        each["name"]: data_directory(cluster, each["name"])
        for each in cluster.processes("storagenode")
    }
    pids = [each["pid"] for each in cluster.processes() if each["name"] not in nodes]
    create_table(cluster)
    client.put_item(TableName=TABLE, Item=ITEM)
    for name in nodes:
        cluster.pause(name)
    for name, directory in nodes.items():
        cluster.kill(name)
        shutil.copytree(directory, tmp_path / name)
    for name in nodes:
        cluster.restart(name)
    for name in nodes:
        cluster.wait_process_ready(name, 90)
    create_table(cluster, name="later")
    client.put_item(TableName="later", Item=ITEM)
    assert log_count(cluster, "starting again") == 0

    for name, directory in nodes.items():
        cluster.kill(name)
        shutil.rmtree(directory)
        (tmp_path / name).rename(directory)
    if token:
        renew(list(nodes.values()), token)
    first, *others = nodes
    cluster.restart(first)
    wait_for_readiness(cluster, is_ready=False)
    for name in others:
        cluster.restart(name)
    wait_for_readiness(cluster, is_ready=True)

    with pytest.raises(client.exceptions.ResourceNotFoundException):
        client.put_item(TableName="later", Item=ITEM)
    create_table(cluster, name="fresh")
    assert client.scan(TableName="fresh", ConsistentRead=True)["Items"] == []
    assert client.scan(TableName=TABLE, ConsistentRead=True)["Items"] == [ITEM]
    assert log_count(cluster, "starting again") == 2
    assert all(map(is_alive, pids)), "they start again in place, without a supervisor"


def test_processes_with_another_master_key_are_not_ready_and_say_why(own_cluster, tmp_path):
    cluster, key = own_cluster, tmp_path / "other.key"
    key.touch(0o600)
    key.write_text("0123456789abcdefghijklmnopqrstuvwxyzABCD\n")
    for process in (*cluster.processes("admin"), *cluster.processes("router")):
        cluster.terminate(process["name"])
        cluster.restart(process["name"], "--master-key-file", str(key))
    wait_until(lambda: log_count(cluster, "cannot open the keyring") == 2, 90, "the reason")
    wait_for_readiness(cluster, is_ready=False)
    assert "quorate_admin_acts 0.0" in http_get(cluster.processes("admin")[0]["metrics"])[1]
