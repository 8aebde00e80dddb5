"""`--seed`: reads the seed, and sends it to the first region of an instance.

The requests pass neither faults nor the request log.
"""

import argparse
import asyncio
import logging
import os
from collections.abc import Sequence
from itertools import groupby, islice
from typing import Any, Final

from msgspec import Raw, json

from cli.seeding.seed import Seed
from cli.templates.contents import Step
from cli.templates.errors import SeedError
from datamodel.errors import ProvisionedThroughputExceededError, ThrottlingError
from quorate._local.instance import Instance
from router.context import RequestContext
from runtime.process.waiting import until

log = logging.getLogger(__name__)

SEED_BYTES_MAX: Final = 64 << 20
"""Maximum size of all seed files together, uncompressed: a seed stays in memory, and each reset writes it."""
BATCH_ITEMS: Final = 25
ATTEMPTS_MAX: Final = 10
"""Maximum attempts for a request that is throttled or unavailable, after which the seeding fails."""
REFILL_S: Final = 86_400
"""Time credited to refill throughput: enough for one write unit to pay for a batch of the largest items."""

_THROTTLED: Final = (ProvisionedThroughputExceededError.code, ThrottlingError.code)


def seed_of(flags: argparse.Namespace) -> Seed:
    """Read the files that the flags name, and log their warnings. Raises `SeedError`."""
    # A start without a seed is faster without these.
    from cli.seeding.reading import read_seed
    from cli.templates.inputs import Inputs, parameters_of

    parameters = parameters_of(flags.seed_parameter, lambda text: log.warning("seed: %s", text))
    inputs = Inputs(flags.regions[0], flags.account_id, parameters, "--seed-parameter", os.environ)
    seed = read_seed(flags.seed, inputs, SEED_BYTES_MAX)
    for warning in seed.warnings:
        log.warning("seed: %s", warning)
    return seed


class Loader:
    """Fills an instance that is started and has no tables."""

    def __init__(self, instance: Instance) -> None:
        self._instance = instance
        self._region = next(iter(instance.regions.values()))

    async def load(self, seed: Seed) -> None:
        """Return when tables and indexes hold the seed. Raises `SeedError` with the router's first refusal."""
        for at, step in enumerate(seed.tables):
            try:
                await self._require("CreateTable", step.body, step.place)
            except SeedError as error:
                if (instead := seed.with_managed_key(step, str(error))) is None:
                    raise
                seed.tables[at], warning = instead  # a reset neither asks nor warns again
                log.warning("seed: %s", warning)
                await self._require("CreateTable", seed.tables[at].body, step.place)
        await until(lambda: not self._region.router.catalog.view.jobs)
        for step in seed.expiries:
            await self._require("UpdateTimeToLive", step.body, step.place)
        for table, items in groupby(seed.items, lambda step: step.table):
            rest = iter(items)
            while batch := list(islice(rest, BATCH_ITEMS)):
                await self._write(table, batch)
        await self._refill()

    async def _write(self, table: str, batch: Sequence[Step]) -> None:
        writes = [
            {"DeleteRequest" if step.is_delete else "PutRequest": _member(step)} for step in batch
        ]
        body = json.encode({"RequestItems": {table: writes}})
        status, answer = await self._send("BatchWriteItem", body)
        if status == 200:
            if not answer["UnprocessedItems"]:
                return
            await self._refill()
        # Single writes show which item is wrong, and let the later of two items with one key win.
        for step in batch:
            body = json.encode({"TableName": table, **_member(step)})
            await self._require("DeleteItem" if step.is_delete else "PutItem", body, step.place)

    async def _require(self, operation: str, body: bytes, place: object) -> None:
        for attempt in range(1, ATTEMPTS_MAX + 1):
            status, answer = await self._send(operation, body)
            if status == 200:
                return
            code = answer.get("__type", "").rpartition("#")[2]
            if attempt == ATTEMPTS_MAX or (status < 500 and code not in _THROTTLED):
                message = answer.get("message") or answer.get("Message") or code or status
                raise SeedError(place, f"{operation}: {message}")
            await self._refill()

    async def _send(self, operation: str, body: bytes) -> tuple[int, Any]:
        replies: asyncio.Queue[tuple[int, bytes]] = asyncio.Queue(1)
        context = RequestContext(b"SEED".ljust(52, b"0"))
        context.principal = self._region.router.services.access.identities.root
        self._region.dispatch(operation, body, context, lambda *reply: replies.put_nowait(reply))
        status, answer = await replies.get()
        return status, json.decode(answer or b"{}")

    async def _refill(self) -> None:
        """Let indexes catch up, and give back the throughput used so far. The clock does not move."""
        await self._instance.deliver()
        await self._region.router.skip(REFILL_S)
        await self._region.storage.time_travel.skip(REFILL_S)


def _member(step: Step) -> dict[str, Raw]:
    return {"Key" if step.is_delete else "Item": Raw(step.body)}
