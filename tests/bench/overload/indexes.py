"""Compares a table with its global indexes, which project all attributes, by what Scans of each return."""

import asyncio
import json
import time
from collections import Counter
from hashlib import blake2b

from tests.bench.overload.clients import CLIENTS, Clients, Endpoint
from tests.bench.overload.workloads import INDEXES, Request

LEVEL_S_MAX = 120
"""How long indexes may differ from their table after its last write."""
PAUSE_S = 2


async def _digests(clients: Clients, table: str, **members: object) -> Counter[bytes]:
    """Return a digest of each item that a Scan with these members finds."""
    found: Counter[bytes] = Counter()
    while True:
        request = Request("Scan", table, json.dumps({"TableName": table, **members}))
        outcome, body = await clients.attempt(request, 1)
        assert outcome == "ok", f"a Scan of {table} has failed: {outcome}"
        page = json.loads(body)
        texts = (json.dumps(item, sort_keys=True).encode() for item in page["Items"])
        found.update(blake2b(text, digest_size=16).digest() for text in texts)
        if "LastEvaluatedKey" not in page:
            return found
        members["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def differences(items: Counter[bytes], entries: Counter[bytes]) -> int:
    """Return how many entries are missing or too many. An outdated one is both."""
    return (items - entries).total() + (entries - items).total()


async def compare(endpoint: Endpoint, table: str) -> tuple[int, int]:
    """Return the number of a table's items, and the differences that its indexes still have in the end."""
    clients, until = Clients(endpoint, CLIENTS["patient"]), time.monotonic() + LEVEL_S_MAX
    try:
        while True:
            items, wrong = await _digests(clients, table, ConsistentRead=True), 0
            for index in INDEXES:
                wrong += differences(items, await _digests(clients, table, IndexName=index))
            if not wrong or time.monotonic() > until:
                return items.total(), wrong
            await asyncio.sleep(PAUSE_S)
    finally:
        await clients.leave()
