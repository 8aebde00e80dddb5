"""An overloaded storage node is waited for; a stopped one is not."""

import asyncio
from math import inf

import grpc
import pytest

from admin.control.nodes import StorageNodes, fetch_statuses
from catalog.rows import NodeRow
from proto import control_pb2
from tests.unit.admin.access.world import in_virtual_time

NODE = NodeRow("a.1", "a", "az1", "a:1", grpc="a:2")


class Channel:
    """To a node that answers after `delay_s`."""

    delay_s = report_s = 0.0
    """A report of all replicas takes `report_s` longer."""

    def unary_unary(self, *_, **__):
        return self.answer

    unary_stream = stream_unary = stream_stream = unary_unary

    async def answer(self, request, **options):
        delay_s = self.delay_s + (0 if request.groups else self.report_s)
        is_late = delay_s > options["timeout"]
        await asyncio.sleep(min(delay_s, options["timeout"]))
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


async def reports_all(nodes):
    answer = (await fetch_statuses(nodes, [NODE], afresh=True))[NODE.node_id]
    return not isinstance(answer, str)


def test_short_answers_do_not_shorten_the_wait_for_a_report_of_all_replicas():
    async def life():
        channel, answered = Channel(), []
        channel.report_s = 1.5
        nodes = StorageNodes(lambda *_, **__: channel)
        for _ in range(3):
            answered.append(await reports_all(nodes))
            await asyncio.sleep(3)
            await nodes.status(NODE, [1])
        assert answered == [False, True, True]
        await nodes.close()

    in_virtual_time(life())


@pytest.mark.parametrize(
    ("replicas", "timeout_s"), [(0, 1.0), (2_000, 1.0), (10_000, 5.0), (100_000, 8.0)]
)
@pytest.mark.parametrize("is_late", [False, True])
def test_the_first_report_of_many_replicas_gets_time_for_them(replicas, timeout_s, is_late):
    async def life():
        channel = Channel()
        channel.report_s = timeout_s + (0.1 if is_late else -0.1)
        nodes = StorageNodes(lambda *_, **__: channel, replicas_per_node=lambda: replicas)
        assert await reports_all(nodes) != is_late
        await nodes.close()

    in_virtual_time(life())


def test_a_slow_node_gets_its_time_also_for_a_first_report_of_all_replicas():
    async def life():
        channel = Channel()
        nodes = StorageNodes(lambda *_, **__: channel)
        channel.delay_s = 0.9
        await nodes.status(NODE, [1])
        channel.delay_s = 2.0
        assert await reports_all(nodes)
        await nodes.close()

    in_virtual_time(life())
