"""What an owner writes into a trigger's state while the catalog's answers are lost."""

import asyncio
from itertools import count
from unittest.mock import AsyncMock, Mock

from admin.triggers import owner
from admin.triggers.waiting import LONG_WAIT_S
from catalog.triggers.rows import TriggerState
from runtime.cluster.catalog import CatalogUnavailable
from tests.local.database import on_loop


class Catalog:
    """A catalog with one trigger's state. It stores each write, but the answer to the first is lost."""

    def __init__(self, state):
        self.state, self.writes = state, 0
        self.catch_up = AsyncMock()

    async def fetch(self, _row_type, _name):
        return self.state

    async def write(self, rows):
        (self.state,) = rows
        self.writes += 1
        if self.writes == 1:
            raise CatalogUnavailable("no answer")


@on_loop
async def test_an_unanswered_claim_after_a_long_wait_keeps_the_triggers_origin(monkeypatch):
    monkeypatch.setattr(owner, "update", lambda row: row)
    monkeypatch.setattr(owner.Owner, "_follow", AsyncMock(return_value=False))
    catalog = Catalog(TriggerState("id", origin="first", generation=3, failures=7))
    # Each reading of this clock is so much later that every wait counts as long.
    clock = Mock(now=count(0, 2 * LONG_WAIT_S).__next__)
    context = Mock(catalog=catalog, platform=clock, view=Mock(rows=lambda _: {}))
    running = owner.Owner(context, Mock(), "id", "worker", lambda: True, lambda: True).run()
    await asyncio.wait_for(running, 30)
    state = catalog.state
    assert (state.owner, state.origin, state.generation, state.failures) == (
        "worker",
        "first",
        3,
        7,
    )
