"""A node that is told to stop ends in order, whatever it was doing."""

import asyncio
import secrets
import time
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry

from raft.files import FileLogStorage
from runtime.process.platform import Platform
from storagenode.assembly.disk import Disk
from storagenode.assembly.options import Options
from storagenode.composition import StorageNode
from storagenode.data_directory import DataDirectory
from storagenode.engines.leveldb.engine import LevelEngine


class Ended(BaseException):
    """The process would be gone."""


def node_in(path: Path, ends: list[int]) -> tuple[StorageNode, DataDirectory]:
    """As `main` makes it, but that it notes how it would end."""
    loop = asyncio.get_running_loop()
    directory = DataDirectory(path)

    def end(status: object) -> None:
        ends.append(status)
        raise Ended

    options = Options(
        name="n", az="a", link_listen="127.0.0.1:0", grpc_listen="127.0.0.1:0",
        metrics_listen="127.0.0.1:0", initial_cluster=[],
    )  # fmt: skip
    disk = Disk(
        directory=directory,
        open_engine=lambda _: LevelEngine(directory.engine),
        open_log=lambda size: FileLogStorage(directory.log, loop.call_soon_threadsafe, size),
        exit=end,
        replace=end,
    )
    platform = Platform(
        now=loop.time,
        wall_clock=time.time,
        random_bytes=secrets.token_bytes,
        registry=CollectorRegistry(),
    )
    return StorageNode(options, platform, disk), directory


@pytest.mark.parametrize("what", ["asks others", "looks at the engine"])
def test_work_that_a_stop_meets_is_no_failure(tmp_path: Path, what: str):
    """A stopped node ended with status 70 once: what was begun while it stopped found the engine closed."""
    ends: list[int] = []

    async def run() -> None:
        node, directory = node_in(tmp_path / "d", ends)
        await node.start()
        await asyncio.sleep(0)  # everything has begun
        engine, durable = node.core.engine, node.node.durable

        def look() -> None:
            time.sleep(0.2)
            engine.get(b"x")

        async def ask() -> None:
            try:
                await asyncio.sleep(60)
            except asyncio.CancelledError:
                raise ValueError("refused: shutting down") from None

        async def begin_late() -> None:
            node.core.spawn(asyncio.to_thread(look))
            await durable()

        if what == "asks others":
            node.core.spawn(ask())
            await asyncio.sleep(0)
        else:
            node.node.durable = begin_late
        await node.stop()
        await asyncio.sleep(0.3)
        directory.close()

    asyncio.run(run())
    assert ends == []
