"""The cluster's own table: its records, its series, and that clients cannot see it."""

import time

import pytest

from catalog.tables.system_tables import HISTORY_TABLE
from runtime.history import metrics, table
from runtime.history.metrics import Point, TooManySeries
from runtime.history.table import HistoryUnavailable, Record
from services.metrics.series import COUNT, Series, minute_of
from services.metrics.summaries import Summary
from tests.conformance.tables import create_request
from tests.local.database import HERE, Refused, on_loop, started

ORDERS = Series("Shop", "Orders", (("Country", "日本"),))


@on_loop
async def test_records_are_read_by_range_in_pages_and_never_go_back(monkeypatch):
    monkeypatch.setattr(table, "PAGE_BYTES", 300)
    async with started() as db:
        records = db.router(HERE).services.history.table
        assert await records.read("t") == []
        await records.write([Record("t", f"k{n:02}", b"\0" * 50, 0, 5) for n in range(30)])
        await records.write(
            [Record("t2", "k", b"", 0), Record("t", "k20", b"", time.time() - 1, 5)]
        )
        await records.write([Record("t", "k03", b"late", 0, 4), Record("t", "k04", b"new", 0, 6)])
        await records.delete("t", ["k05", "absent"])
        found = await records.read("t", "k03", "k07")
        assert [(each.key, each.data[:3]) for each in found] == [
            ("k03", b"\0\0\0"),
            ("k04", b"new"),
            ("k06", b"\0\0\0"),
        ]
        keys = [f"k{n:02}" for n in range(30) if n not in (5, 20)]
        assert [each.key for each in await records.read("t")] == keys
        newest = await records.read("t", newest_first=True, limit=12)
        assert [each.key for each in newest] == keys[::-1][:12]


@on_loop
async def test_clients_neither_see_nor_reach_the_table():
    async with started() as db:
        await db.create()
        await db.router(HERE).services.history.table.write([Record("t", "k", b"secret", 0)])
        assert await db.call("ListTables", Limit=1) == {"TableNames": ["items"]}
        named = {"TableName": HISTORY_TABLE}
        for operation, members in [
            ("Scan", named),
            ("DescribeTable", named),
            ("DeleteTable", named),
            ("CreateBackup", named | {"BackupName": "copy"}),
            ("CreateTable", create_request(HISTORY_TABLE, "S")),
            ("ExecuteStatement", {"Statement": f'SELECT * FROM "{HISTORY_TABLE}"'}),
        ]:
            with pytest.raises(Refused, match=r"ResourceNotFound|belongs to the service"):
                await db.call(operation, **members)


@on_loop
async def test_a_table_that_a_client_made_under_that_name_is_left_alone():
    async with started() as db:
        await db.call("CreateTable", **create_request(HISTORY_TABLE, "S"))
        with pytest.raises(HistoryUnavailable, match="a client's table"):
            await db.router(HERE).services.history.table.write([Record("t", "k", b"", 0)])
        assert (await db.call("Scan", TableName=HISTORY_TABLE))["Count"] == 0


@on_loop
async def test_values_that_are_put_add_up_and_their_series_are_bounded(monkeypatch):
    monkeypatch.setattr(metrics, "PUT_SERIES_MAX", 1)
    async with started() as db:
        stored = db.router(HERE).services.history.metrics
        at_s = minute_of(time.time()) - 7200
        for values in ([1, 2], [4]):
            await stored.put([Point(ORDERS, COUNT, at_s, Summary.of(values))])
        ((time_s, summary),) = (await stored.read(ORDERS, at_s, at_s + 1))[COUNT].items()
        assert (time_s, summary.count, summary.sum, summary.maximum) == (at_s, 3, 7, 4)
        assert summary.percentile(50) == pytest.approx(2, rel=0.02)
        assert await stored.read(ORDERS, at_s - 60, at_s) == {}
        with pytest.raises(TooManySeries):
            await stored.put([Point(Series("Shop", "Other"), COUNT, at_s, Summary.of([1]))])
        assert [each.series for each in await stored.listed("Shop")] == [ORDERS]
