"""The process of a storage node has every feature, and serves the metrics of each."""

import asyncio
from pathlib import Path

from storagenode.assembly.cycle_collector import CycleCollector
from storagenode.assembly.features import Feature
from tests.unit.storagenode.test_stopping import node_in


def test_every_feature_is_listed_and_shows_its_metrics(tmp_path: Path):
    async def run():
        node, directory = node_in(tmp_path / "d", [])
        await node.start()
        try:
            return node._features, {metric.name for metric in node.core.platform.registry.collect()}
        finally:
            await node.stop()
            directory.close()

    features, shown = asyncio.run(run())
    assert {type(feature) for feature in features} == set(Feature.__subclasses__())
    names = ("snapshots_sent", "scrubs", "index_backlog", "items_expired", "transactions_recovered")
    assert {f"quorate_storagenode_{name}" for name in names} <= shown


def test_cycles_are_collected_once_for_each_quarter_of_the_replicas_that_closes():
    timers, collections = [], []
    cycles = CycleCollector(
        range(12), lambda _, run: timers.append(run), lambda: collections.append(1)
    )
    for done in range(2):
        for due in (0, 0, 1, 1):
            cycles.note_closed(None)
            assert (len(timers), len(collections)) == (due, done)
        timers.pop()()
