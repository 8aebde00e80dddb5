"""Passes over all partitions rest while nothing happens, and wake for whatever they decide by."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest

from admin.control.node_reports import ReportChange
from admin.control.nodes import StorageNodes
from admin.control.quiet import SAME_RUNS, SKIP_S_MAX, Quiet, RunSkipper
from catalog.rows import ADMIN_LEASE, DRAINED_NODES, NodeRow, SettingRow
from catalog.stored_rows import row_key
from proto import control_pb2
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.catalog_view import CatalogView
from tests.unit.admin.test_reconcilers import Watched

NODE = NodeRow("n1.disk", "n1", "az1", "n1:1", "n1:2")


class Rig:
    """A catalog, one node with one replica, and two passes that have come to rest."""

    def __init__(self):
        self.time, self.calls = 0.0, 0
        self.is_down = self.is_old = False
        self.replica = control_pb2.ReplicaStatus(partition={"group": 7}, role="leader")
        self.view, self.listeners = CatalogView(), []
        self.subscribe = self.listeners.append
        nodes = StorageNodes()
        nodes._stub = lambda node: SimpleNamespace(NodeStatus=self._status)
        quiet = Quiet(self, nodes, lambda: self.time)
        self.inner = {
            kind: Watched(interval_s=1.0) for kind in (ReportChange.FIGURES, ReportChange.LAYOUT)
        }
        self.skippers = {kind: RunSkipper(quiet, kind) for kind in self.inner}
        self.write(NODE)
        asyncio.run(nodes.catch_up(NODE))
        assert self.made(10) == [SAME_RUNS, SAME_RUNS]

    async def _status(self, request, **_):
        self.calls += 1
        if self.is_down:
            nothing = grpc.aio.Metadata()
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, nothing, nothing)
        answer = control_pb2.NodeStatusResponse(node_id=NODE.node_id, replicas=[self.replica])
        if not self.is_old:
            answer.upto.life, answer.upto.number = b"life", self.calls
            answer.is_partial = request.since.life == b"life"
        return answer

    def write(self, row):
        change = self.view.apply(row_key(row), row)
        for listener in self.listeners:
            listener([change])

    def made(self, seconds):
        """How many passes each has made, of one that is due every second."""

        async def go_on():
            for _ in range(seconds):
                self.time += 1.0
                for kind, skipper in self.skippers.items():
                    if not await skipper.may_skip(interval_s=1.0, pause_s=0.0):
                        await skipper.run(self.inner[kind].reconcile)

        for each in self.inner.values():
            each.asked.clear()
        asyncio.run(go_on())
        return [each.asked.count("pass") for each in self.inner.values()]


def test_at_rest_passes_share_one_question_and_are_made_now_and_then():
    rig = Rig()
    rig.write(SettingRow(ADMIN_LEASE, {"holder": "a"}))
    rig.replica.applied_index += 1
    rig.replica.read_units_s = 0.01
    rig.calls = 0
    assert rig.made(int(SKIP_S_MAX)) == [1, 1]
    assert rig.calls <= SKIP_S_MAX


def test_a_load_wakes_only_the_passes_that_mind_figures():
    rig = Rig()
    rig.replica.write_units_s = 5.0
    assert rig.made(10) == [SAME_RUNS, 0]


@pytest.mark.parametrize(
    "change",
    [
        lambda rig: setattr(rig.replica, "role", "follower"),
        lambda rig: rig.write(SettingRow(DRAINED_NODES, {"n1": "drain"})),
        lambda rig: [each.forget() for each in rig.skippers.values()],
    ],
    ids=["role", "catalog", "lease"],
)
def test_other_changes_wake_all_passes(change):
    rig = Rig()
    change(rig)
    assert rig.made(10) == [SAME_RUNS, SAME_RUNS]


@pytest.mark.parametrize("what", ["is_down", "is_old"])
def test_a_node_that_cannot_tell_what_has_changed_wakes_all_passes(what):
    rig = Rig()
    setattr(rig, what, True)
    assert rig.made(1) == [1, 1]


def test_no_pass_rests_beside_a_job():
    rig = Rig()
    rig.view.jobs["some"] = object()
    assert rig.made(10) == [10, 10]


def test_a_pass_that_failed_is_made_again():
    rig = Rig()
    rig.time += SKIP_S_MAX
    rig.inner[ReportChange.LAYOUT].outcomes.append(CatalogUnavailable("away"))
    with pytest.raises(CatalogUnavailable):
        rig.made(1)
    assert rig.made(10) == [0, SAME_RUNS]
