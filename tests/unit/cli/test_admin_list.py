"""`--admin` with a list, against admins that are dead, silent, unready or of another cluster."""

import socket
from concurrent import futures
from contextlib import ExitStack

import grpc
import pytest

from cli import main as cli
from cli.connecting import admin_list
from cli.connecting.admin_list import AdminList, DifferentClusters
from cli.connecting.connection import AdminTarget, admin_stub
from proto import admin_pb2, admin_pb2_grpc


class Admin(admin_pb2_grpc.AdminServiceServicer, admin_pb2_grpc.DiscoveryServicer):
    def __init__(self, cluster_id="ours", *, is_ready=True, loses_answer=False):
        self.hello = admin_pb2.HelloResponse(cluster_id=cluster_id, is_ready=is_ready)
        self.changes, self._loses_answer = 0, loses_answer
        self._server = grpc.server(futures.ThreadPoolExecutor(1))
        admin_pb2_grpc.add_AdminServiceServicer_to_server(self, self._server)
        admin_pb2_grpc.add_DiscoveryServicer_to_server(self, self._server)
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()

    def stop(self):
        self._server.stop(None).wait()

    def Hello(self, request, context):  # noqa: N802  # named by the schema
        assert "authorization" not in dict(context.invocation_metadata())
        return self.hello

    def SetBalancing(self, request, context):  # noqa: N802
        self.changes += 1
        if self._loses_answer:
            context.abort(grpc.StatusCode.UNAVAILABLE, "the connection broke")
        return admin_pb2.SetBalancingResponse()


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def start(stack):
    def start(*args, **options):
        admin = Admin(*args, **options)
        stack.callback(admin.stop)
        return admin

    return start


@pytest.fixture
def port(stack):
    """Return the address of a port that refuses connections, or that takes them and says nothing."""

    def port(*, is_silent=False):
        held = stack.enter_context(socket.socket())
        held.bind(("127.0.0.1", 0))
        if is_silent:
            held.listen()
        return f"127.0.0.1:{held.getsockname()[1]}"

    return port


def _pause(*admins):
    listed = ",".join(getattr(each, "address", each) for each in admins)
    return cli.main(["balancing", "pause", "--admin", listed])


def _change(target):
    with admin_stub(target) as stub:
        stub.SetBalancing(admin_pb2.SetBalancingRequest(), timeout=30)


def test_dead_and_silent_admins_are_passed_over(start, port, monkeypatch):
    # With this timeout the test would not end if the silent one were awaited.
    monkeypatch.setattr(admin_list, "TIMEOUT_S", 3600)
    first, second = start(), start()
    listed = f"{port()}, {port(is_silent=True)},{first.address},{second.address},"
    monkeypatch.setenv("QUORATE_ADMIN", listed)
    assert cli.main(["balancing", "pause"]) == 0
    assert (first.changes, second.changes) == (1, 0)


def test_a_ready_admin_is_preferred_and_any_other_will_do(start, port):
    cut_off, ready = start(is_ready=False), start()
    assert _pause(cut_off, ready) == 0
    assert (cut_off.changes, ready.changes) == (0, 1)
    assert _pause(port(), cut_off) == 0
    assert cut_off.changes == 1


def test_all_admins_are_named_if_none_answers(port, monkeypatch, capsys):
    monkeypatch.setattr(admin_list, "TIMEOUT_S", 0.1)
    listed = f"{port(is_silent=True)},{port()}"
    assert cli.main(["partitions", "--admin", listed]) == 1
    assert listed in capsys.readouterr().err


def test_a_change_whose_answer_is_lost_is_not_sent_again(start):
    first, second = start(loses_answer=True), start()
    assert _pause(first, second) == 1
    assert (first.changes, second.changes) == (1, 0)


def test_admins_of_different_clusters_get_no_change(start, capsys):
    ours, theirs = start(), start("theirs")
    assert _pause(ours, theirs) == 1
    assert (ours.changes, theirs.changes) == (0, 0)
    told = capsys.readouterr().err
    assert f"{ours.address} of ours" in told
    assert f"{theirs.address} of theirs" in told


def test_a_command_goes_on_only_with_an_admin_of_the_same_cluster(start):
    first, second, late = start(), start(), start("", is_ready=False)
    target = AdminTarget(AdminList([first.address, second.address, late.address]))
    _change(target)
    first.stop()
    _change(target)
    assert str(target) == second.address
    second.stop()
    with pytest.raises(grpc.RpcError):
        _change(target)
    late.hello = admin_pb2.HelloResponse(cluster_id="theirs", is_ready=True)
    with pytest.raises(DifferentClusters):
        _change(target)
    assert (first.changes, second.changes, late.changes) == (1, 1, 0)


@pytest.mark.parametrize("listed", ["a:1,b", "a:1,b:x", ","])
def test_a_mistyped_list_is_refused(listed, capsys):
    with pytest.raises(SystemExit, match="2"):
        cli.main(["status", "--admin", listed])
    assert "--admin" in capsys.readouterr().err.splitlines()[-1]
