"""`quorate drain`, `undrain`, `decommission` and `balancing` against an admin that answers what a test wants."""

import io
from concurrent import futures
from unittest import mock

import grpc
import pytest

from cli import main as cli
from cli.connecting.connection import AdminTarget
from cli.operating import drain as drain_command
from proto import admin_pb2, admin_pb2_grpc


class Admin(admin_pb2_grpc.AdminServiceServicer):
    """Each look at the status finds one replica less, until the node is empty."""

    def __init__(self):
        self.orders = []
        self.left = 2
        self.is_let_go = False

    def DrainNode(self, request, context):  # noqa: N802  # named by the schema
        if request.node_name == "full":
            context.abort(grpc.StatusCode.FAILED_PRECONDITION, "add a storage node first")
        self.orders.append("decommission" if request.decommission else "drain")
        return admin_pb2.DrainNodeResponse()

    def UndrainNode(self, request, context):  # noqa: N802
        self.orders.append("undrain")
        return admin_pb2.UndrainNodeResponse()

    def SetBalancing(self, request, context):  # noqa: N802
        self.orders.append("pause" if request.is_paused else "resume")
        return admin_pb2.SetBalancingResponse()

    def ClusterStatus(self, request, context):  # noqa: N802
        left, self.left = self.left, self.left - 1
        if left < 0 and self.orders == ["decommission"]:
            return admin_pb2.ClusterStatusResponse(is_catalog_current=True)
        node = admin_pb2.Node(
            name="s1",
            is_current=True,
            is_reachable=True,
            order=self.orders[-1] if self.orders[-1] != "undrain" else "",
            assigned_replicas=max(left, 0),
            replicas=max(left, 0),
        )
        return admin_pb2.ClusterStatusResponse(nodes=[node], is_catalog_current=True)


@pytest.fixture
def admin(monkeypatch):
    monkeypatch.setattr(drain_command, "POLL_S", 0.01)
    server = grpc.server(futures.ThreadPoolExecutor(1))
    service = Admin()
    admin_pb2_grpc.add_AdminServiceServicer_to_server(service, server)
    service.address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    yield service
    server.stop(None).wait()


@pytest.mark.parametrize(
    ("arguments", "lines"),
    [
        (["drain", "s1"], ["s1 is being emptied; `quorate status` shows how far it is"]),
        (["undrain", "s1"], ["s1 holds replicas again"]),
        (
            ["drain", "s1", "--wait"],
            ["s1: draining: 2 replicas to go", "s1: draining: 1 replica to go", "s1: drained"],
        ),
        (
            ["decommission", "s1", "--wait"],
            [
                "s1: leaving: 2 replicas to go",
                "s1: leaving: 1 replica to go",
                "s1: drained",
                "s1: decommissioned; its process can be stopped",
            ],
        ),
    ],
)
def test_orders(admin, capsys, arguments, lines):
    assert cli.main([*arguments, "--admin", admin.address]) == 0
    assert admin.orders == arguments[:1]
    assert capsys.readouterr().out.splitlines() == lines


@pytest.mark.parametrize("order", ["pause", "resume"])
def test_balancing_is_paused_and_resumed(admin, capsys, order):
    assert cli.main(["balancing", order, "--admin", admin.address]) == 0
    assert admin.orders == [order]
    assert capsys.readouterr().out.startswith(f"balancing is {order}d")


def test_a_refusal_is_told(admin, capsys):
    assert cli.main(["drain", "full", "--admin", admin.address]) == 1
    assert capsys.readouterr().err.splitlines()[1:] == ["quorate: add a storage node first"]


def test_an_admin_that_lacks_the_catalog_does_not_show_that_a_node_has_left(
    admin, monkeypatch, capsys
):
    monkeypatch.setattr(drain_command, "fetch_status", lambda _: admin_pb2.ClusterStatusResponse())
    assert cli.main(["decommission", "s1", "--wait", "--admin", admin.address]) == 1
    out, err = capsys.readouterr()
    assert (out, "the catalog does not answer" in err) == ("", True)


def test_an_interrupted_wait_is_no_success(admin, monkeypatch):
    monkeypatch.setattr(
        "cli.operating.wholeness.fetch_status", mock.Mock(side_effect=KeyboardInterrupt)
    )
    assert cli.main(["wait", "--admin", admin.address]) == 130


def test_an_admin_that_falls_silent_is_waited_for_but_not_for_ever(monkeypatch):
    monkeypatch.setattr(drain_command, "POLL_S", 0.0)
    monkeypatch.setattr(drain_command, "FAILURES_MAX", 2)
    out, err = io.StringIO(), io.StringIO()
    assert drain_command._watch(AdminTarget("127.0.0.1:1"), "drain", "s1", out, err) == 1
    assert "127.0.0.1:1" in err.getvalue()
