"""The base of simulations that work on one table through one router."""

from contextlib import suppress

from runtime.cluster.catalog import CatalogUnavailable, WriteConflict


class TableRun:
    """One seed. A subclass sets `table`, `world`, `rng`, `cluster` and `fate`."""

    def _call(self, operation, **members):
        for _ in range(100):
            answers = []
            self._send(
                operation, lambda *answer, answers=answers: answers.extend(answer), **members
            )
            self.world.run(self.world.now + 20, answers.__len__)
            if answers[0] == 200:
                return answers[1]
            self.world.run(self.world.now + 0.3)
        return self.world.violate("not-served", answers)

    def _send(self, operation, then=lambda *_: None, **members):
        self.cluster.routers[0].call(operation, {"TableName": self.table, **members}, then)

    def _every(self, rate, action):
        def again():
            if self.fate.is_on:
                action()
                self._every(rate, action)

        self.world.after(self.rng.expovariate(rate), again)

    def _at_admin(self, step, process=None):
        process = process or self.rng.choice(self.cluster.admins)

        async def run():
            with suppress(CatalogUnavailable, WriteConflict):
                await step(process.product.catalog)

        if process.is_running and self.table in process.product.catalog.view.tables:
            process.post(lambda: self.world.bury(process.loop.create_task(run())))
