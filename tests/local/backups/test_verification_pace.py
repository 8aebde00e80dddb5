"""A node of the advised 500 GB, to scale: a day is `DAY_S`, and the floor shrinks with the day and the data."""

import json

import pytest

from admin.control.cluster_backups import verification_pace, verification_schedule
from admin.control.cluster_backups.backup_schedule import scheduled_backups
from proto import admin_pb2
from tests.local.backups.test_schedule import FAILING, admin_of, metric, passes_until
from tests.local.database import on_loop, started

DAY_S, ITEMS, ITEM_BYTES = 6, 10, 100_000
FLOOR = int((4 << 20) * 86_400 / 500e9 * ITEMS * ITEM_BYTES / DAY_S)


@pytest.mark.parametrize("is_fixed", [False, True])
@on_loop
async def test_a_node_of_the_advised_size_pages_nobody(monkeypatch, is_fixed):
    monkeypatch.setattr(verification_pace, "RATE_BYTES_MIN", FLOOR)
    monkeypatch.setattr(verification_schedule, "POLL_S", 0.1)
    flags = [f"--backup-interval={DAY_S}", f"--backup-verify-interval={DAY_S}"]
    flags += ["--archive-interval=0.1", *[f"--backup-verify-rate={FLOOR}"] * is_fixed]
    async with started(*flags) as db:
        await db.create()
        for number in range(ITEMS):
            await db.put(f"k{number}", v={"S": "x" * ITEM_BYTES})
        admin = admin_of(db)

        def has_paged_or_kept_up():
            backups = scheduled_backups(admin.catalog.view)
            return metric(db, FAILING) or sum(each.is_verified for each in backups) >= 5

        await passes_until(db, has_paged_or_kept_up)
        assert metric(db, FAILING) == is_fixed
        answer = await admin.api.Diagnose(admin_pb2.DiagnoseRequest(), None)
        assert bool(json.loads(answer.examination)["catalog"]["slow_verification"]) == is_fixed


@pytest.mark.parametrize(
    ("work", "rate"),
    [
        ([], 4 << 20),
        ([(400 << 20, 0)], 4 << 20),
        ([(500 << 20, 0)], 5 << 20),
        ([(500 << 20, 50)], 10 << 20),
        ([(500 << 20, 0), (500 << 20, 50)], 20 << 20),
        ([(500 << 20, 1000)], 50 << 20),
        ([(500 << 20, -1000)], 5 << 20),
    ],
)
def test_the_pace_follows_the_bytes_that_are_due_and_the_time_that_is_left(work, rate):
    assert verification_pace.pace(work, 100) == rate
