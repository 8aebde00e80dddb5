"""A real storage node that was away catches up from the held logs of the others."""

import asyncio
import signal

import pytest

from tests.cluster.storage_nodes import storage_nodes
from tests.support.waiting import until

ITEMS, TEXT = 200, "y" * 100_000


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_returning_node_needs_a_copy_only_if_the_held_log_is_damaged(tmp_path, is_damaged):
    def held_files():
        return list(tmp_path.glob("*/log/*.held"))

    async def run():
        async with storage_nodes(tmp_path) as nodes:
            leader = await nodes.leader()
            away, follower = (name for name in nodes.names if name != leader)
            assert await nodes.put("before")
            nodes.kill(away)
            for first in range(0, ITEMS, 10):
                puts = (nodes.put(f"big-{n}", TEXT) for n in range(first, first + 10))
                assert all(await asyncio.gather(*puts))

            async def is_held():
                sizes = [await nodes.metric(name, "held_log_bytes") for name in (leader, follower)]
                return min(sizes) > ITEMS * len(TEXT) / 2 and len(held_files()) >= 2

            await until(is_held, what="both hold the log")
            nodes.kill(leader, follower, signal_number=signal.SIGTERM)
            for file in held_files() if is_damaged else ():
                file.write_bytes(file.read_bytes().replace(b"yyyy", b"yyzy"))
            nodes.start(follower, away)

            async def has_caught_up():
                replica = await nodes.replica(away)
                return replica and replica.item_count == ITEMS + 1

            await until(has_caught_up, what=f"{away} catches up")
            assert bool(await nodes.metric(away, "snapshot_received_bytes_total")) == is_damaged
            assert bool(await nodes.metric(follower, "held_log_given_up_bytes_total")) == is_damaged
            nodes.start(leader)

            async def is_released():
                return not held_files()

            await until(is_released, what="the files are gone")

    asyncio.run(run())
