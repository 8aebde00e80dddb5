"""The base of workloads that have a table of their own, and use it through one router."""

from contextlib import suppress

from runtime.cluster.catalog import CatalogUnavailable, WriteConflict
from tests.simulation.clusters.copies import call
from tests.simulation.history.tables import TableHistory
from tests.simulation.parts import Part, repeat, spawn, wait


class TableWorkload(Part):
    """A subclass names its `table`."""

    def __init__(self, cluster):
        self.cluster, self.world, self.rng = cluster, cluster.world, cluster.world.rng
        self._unanswered = 0

    def _call(self, operation, **members):
        return call(self.cluster, operation, 120.0, **{"TableName": self.table, **members})

    def _send(self, operation, then=lambda *_: None, **members):
        def answered(status, body):
            self._unanswered -= 1
            then(status, body)

        self._unanswered += 1
        self.cluster.routers[0].call(operation, {"TableName": self.table, **members}, answered)

    def _checked_items(self):
        """Wait for the answers to all writes, and return the items once they are judged by those."""
        world, history = self.world, TableHistory(self.world, self.table)
        wait(world, lambda: self._unanswered, "no-answer")
        items = history.scan(self._call, ConsistentRead=True)
        history.check_items(items)
        return list(items.values())

    def _every(self, rate, action):
        repeat(self.world, self, rate, action)

    def _at_admin(self, step, process=None):
        process = process or self.rng.choice(self.cluster.admins)

        async def run():
            with suppress(CatalogUnavailable, WriteConflict):
                await step(process.product.catalog)

        if process.is_running and self._knows_table(process.product.catalog.view):
            spawn(process, run)

    def _knows_table(self, view):
        return self.table in view.tables
