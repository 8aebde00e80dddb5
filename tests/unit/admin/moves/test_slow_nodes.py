"""An overloaded storage node is waited for; a stopped one is not."""

import asyncio
from math import inf

import grpc

from admin.control.nodes import StorageNodes, fetch_statuses
from datamodel.catalog.rows import NodeRow
from proto import control_pb2
from tests.unit.admin.access.world import in_virtual_time

NODE = NodeRow("a.1", "a", "az1", "a:1", grpc="a:2")


class Channel:
    """To a node that answers after `delay_s`."""

    delay_s = 0.0

    def unary_unary(self, *_, **__):
        return self.answer

    unary_stream = stream_unary = stream_stream = unary_unary

    async def answer(self, _request, **options):
        is_late = self.delay_s > options["timeout"]
        await asyncio.sleep(min(self.delay_s, options["timeout"]))
        if is_late:
            raise grpc.aio.AioRpcError(grpc.StatusCode.DEADLINE_EXCEEDED, None, None)
        return control_pb2.NodeStatusResponse(node_id=NODE.node_id)

    async def close(self):
        pass


def test_a_slow_node_is_waited_for_and_a_stopped_one_costs_one_long_wait():
    async def life():
        channel, now = Channel(), asyncio.get_running_loop().time
        nodes = StorageNodes(lambda *_, **__: channel)

        async def ask_ten_times(delay_s):
            """Return which calls were answered, and how long each took."""
            channel.delay_s, calls = delay_s, []
            for _ in range(10):
                began = now()
                answer = (await fetch_statuses(nodes, [NODE], [1]))[NODE.node_id]
                calls.append((not isinstance(answer, str), round(now() - began, 1)))
            return calls

        assert await ask_ten_times(0.1) == [(True, 0.1)] * 10
        assert (await ask_ten_times(2.5))[4:] == [(True, 2.5)] * 6
        assert await ask_ten_times(inf) == [(False, 8.0)] + [(False, 1.0)] * 9
        await nodes.close()

    in_virtual_time(life())
