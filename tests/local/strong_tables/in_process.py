"""Three regions on a test's own loop, for tests that look at catalogs. Use them under `database.on_loop`."""

import asyncio

from tests.local.database import Refused, started
from tests.support.strong_tables import (
    ACTIVE_S,
    HERE,
    REGIONS_FLAG,
    is_strong,
    replica_regions,
    strong_request,
)


def three_regions(*flags, **platform):
    """As `database.started`. `db.stretch.admin` and `db.stretch.storage` are the stretch cluster's."""
    return started(REGIONS_FLAG, *flags, **platform)


async def _is_accepted(db, region, request):
    """An UpdateTable is not, while other regions still hold an earlier strong table of its name."""
    try:
        return await db.call("UpdateTable", region, **request)
    except Refused as refusal:
        if "ResourceInUseException" not in str(refusal):
            raise
    return None


async def make_strong(db, name="items", *, witness=False, source=HERE):
    """Make an active table strong, and wait until each replica says so."""
    request = strong_request(name, witness=witness, source=source)
    async with asyncio.timeout(ACTIVE_S):
        while not await _is_accepted(db, source, request):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        for region in replica_regions(request, source):
            while not is_strong((await db.call("DescribeTable", region, TableName=name))["Table"]):  # noqa: ASYNC110
                await asyncio.sleep(0.005)
