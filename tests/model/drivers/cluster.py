"""What a run does with a cluster through its APIs, wherever the cluster runs."""

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPException
from typing import Any

import grpc

from proto.admin_pb2 import ClusterStatusRequest, SplitPartitionsRequest
from proto.admin_pb2_grpc import AdminServiceStub
from proto.control_pb2 import TransferLeadershipRequest
from proto.control_pb2_grpc import StorageControlStub
from tests.model.checking.session import INDEX_WAIT_MS, Answer, Cluster, Malfunction
from tests.model.drivers.clients import GrpcClient, HttpClient
from tests.model.drivers.dax import DaxClient
from tests.model.notations.requests import Members, table_definition
from tests.model.reference.steps import DAX, GRPC, HTTP, SPLIT, Disturbance
from tests.model.reference.tables import Table
from tests.support import serving
from tests.support.dax import CLUSTER, first_of_free_ports
from tests.support.waiting import wait_until

WAIT_S = 60


class RunningCluster(Cluster):
    """The `Cluster` of a session. It runs until the stack that it was made with is closed.

    Attributes:
        units_min: The least throughput of a provisioned table.
        flags: What a subclass starts it with.
    """

    units_min = 1

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._dax_port = first_of_free_ports(1)
        self._disturbances: dict[Future[bool], Disturbance] = {}
        self.flags = (
            "--throughput=enforce",
            f"--index-wait-ms={INDEX_WAIT_MS}",
            "--no-fsync",
            f"--dax-ports={self._dax_port}",
        )
        stack.callback(serving.take_alarms)  # those of a failed run must not fail the next

    def connect(self, http_address: str, grpc_address: str, admin_address: str) -> None:
        """Connect to the started cluster at these addresses, and create its DAX cluster."""
        self._admin = AdminServiceStub(
            self._stack.enter_context(grpc.insecure_channel(admin_address))
        )
        self._background = self._stack.enter_context(ThreadPoolExecutor(1))
        self._clients = {
            HTTP: HttpClient(http_address),
            GRPC: GrpcClient(grpc_address),
            DAX: DaxClient(self._dax_port),
        }
        for client in self._clients.values():
            self._stack.callback(client.close)
        # No write invalidates the query cache, so its answers could not be checked.
        group, no_query_cache = (
            {"ParameterGroupName": "model"},
            {"ParameterName": "query-ttl-millis", "ParameterValue": "0"},
        )
        self._call("DAX.CreateParameterGroup", group)
        self._call("DAX.UpdateParameterGroup", group | {"ParameterNameValues": [no_query_cache]})
        self._call("DAX.CreateCluster", group | CLUSTER | {"ClusterName": "model"})

    def send(self, transport: str, operation: str, members: Members) -> Answer:
        try:
            answer = self._clients[transport].send(operation, members)
        except (OSError, HTTPException) as error:
            raise Malfunction("no answer", repr(error)) from error
        _check_alarms()
        return answer

    def _call(self, operation: str, members: Members) -> Members:
        return self.send(HTTP, operation, members).of_success()

    def _status(self) -> Any:
        return self._admin.ClusterStatus(ClusterStatusRequest(), WAIT_S)

    def create(self, tables: tuple[Table, ...]) -> None:
        def is_active(table: Table) -> bool:
            return (
                self._call("DescribeTable", {"TableName": table.name})["Table"]["TableStatus"]
                == "ACTIVE"
            )

        for table in tables:
            self._call("CreateTable", table_definition(table, self.units_min))
        _await("tables are active", lambda: all(map(is_active, tables)))

    def disturb(self, disturbance: Disturbance) -> bool:
        done = self._background.submit(
            self._split if disturbance.kind == SPLIT else self._move_leaders, disturbance
        )
        self._disturbances[done] = disturbance
        return not disturbance.is_concurrent and done.result()

    def _split(self, disturbance: Disturbance) -> bool:
        fullest = max(_partitions(self._status(), disturbance), key=lambda each: each.item_count)
        request = SplitPartitionsRequest(target=str(fullest.group))
        (split,) = self._admin.SplitPartitions(request, WAIT_S).partitions
        _await("a split ends", lambda: not self._status().jobs)
        return any(each.group == split.child for each in _partitions(self._status(), disturbance))

    def _move_leaders(self, disturbance: Disturbance) -> bool:
        status, moved = self._status(), 0
        addresses = {node.node_id: node.grpc_address for node in status.nodes}
        for partition in _partitions(status, disturbance):
            if leader := addresses.get(partition.leader_node_id):
                request = TransferLeadershipRequest(group=partition.group)
                with grpc.insecure_channel(leader) as channel:
                    moved += (
                        StorageControlStub(channel).TransferLeadership(request, WAIT_S).transferred
                    )
        return moved > 0

    def settle(self) -> list[Disturbance]:
        return [each for done, each in self._disturbances.items() if done.result()]

    def check_health(self) -> None:
        def roles() -> set[str]:
            return {replica.role for each in self._status().partitions for replica in each.replicas}

        _await("all replicas serve", lambda: roles() - {"follower"} == {"leader"})
        _check_alarms()


def _check_alarms() -> None:
    if alarms := serving.take_alarms():
        raise Malfunction("health of replicas", alarms[0])


def _partitions(status: Any, disturbance: Disturbance) -> list[Any]:
    owner = disturbance.table.name, disturbance.index.name if disturbance.index.is_global else ""
    return [each for each in status.partitions if (each.table_name, each.index_name) == owner]


def _await(what: str, condition: Callable[[], bool]) -> None:
    try:
        wait_until(condition, WAIT_S, what)
    except AssertionError as error:
        raise Malfunction("progress", str(error)) from None
