"""Lost answers, long lists, and requests that ask for too much."""

import asyncio
import time

from router.services.cloudwatch import dashboards, metrics, service
from runtime.history import queries
from runtime.history.table import HistoryUnavailable
from tests.local.cloudwatch.calls import Context, ask, ok, query
from tests.local.database import HERE, on_loop, started

START = int(time.time()) // 3600 * 3600 - 3 * 86_400
SPAN = {"StartTime": START, "EndTime": START + 3 * 86_400}


def put(*names, times=(0,)):
    data = [{"MetricName": n, "Value": 1, "Timestamp": START + t} for n in names for t in times]
    return {"Namespace": "N", "MetricData": data}


async def values(db, *asked):
    answer = await ok(db, "GetMetricData", MetricDataQueries=asked, **SPAN)
    return [each["Values"] for each in answer["MetricDataResults"]]


@on_loop
async def test_an_sdks_retry_after_a_half_done_write_counts_once(monkeypatch):
    async with started() as db:
        table = db.router(HERE).services.history.table
        write = table.write

        async def write_half(records):
            await write(records[: len(records) // 2])
            raise HistoryUnavailable("the leader is gone")

        async def sums_after_retry(first, second):
            request = put(first, second)
            with monkeypatch.context() as patched:
                patched.setattr(table, "write", write_half)
                error, _ = await ask(db, "PutMetricData", request, Context(invocation=b"1"))
                assert error.startswith("ServiceUnavailable")
            for invocation in (b"1", b"2"):  # the retry, and another request that looks the same
                context = Context(invocation=invocation)
                assert await ask(db, "PutMetricData", request, context) == ("", {})
            return await values(db, query(first), query(second, "m2"))

        assert await sums_after_retry("a", "b") == [[2], [2]]
        monkeypatch.setattr(metrics, "_name_of", lambda _: "")  # planted: retries are not known
        assert await sums_after_retry("c", "d") == [[3], [2]]
        monkeypatch.setattr(metrics, "_name_of", lambda _: "x")  # planted: all are retries
        assert await sums_after_retry("e", "f") == [[1], [1]]


@on_loop
async def test_long_lists_come_in_pages_and_large_work_is_bounded(monkeypatch):
    async def pages(operation, listed, name, **request):
        found = [await ok(db, operation, **request)]
        while "NextToken" in found[-1]:
            found.append(await ok(db, operation, **request, NextToken=found[-1]["NextToken"]))
        return [" ".join(each[name] for each in page[listed]) for page in found]

    monkeypatch.setattr(metrics, "LISTED_MAX", 2)
    monkeypatch.setattr(dashboards, "LISTED_MAX", 2)
    async with started() as db:
        await ok(db, "PutMetricData", **put(*"abcd", times=range(0, 3 * 86_400, 6 * 3600)))
        assert await pages("ListMetrics", "Metrics", "MetricName", Namespace="N") == ["a b", "c d"]
        assert await pages("ListMetrics", "Metrics", "", Namespace="N", RecentlyActive="PT3H") == [
            ""
        ]
        for name in ("c", "d", "d-", "d_", "dz", "e"):
            await ok(db, "PutDashboard", DashboardName=name, DashboardBody='{"widgets": []}')
        listed = ("ListDashboards", "DashboardEntries", "DashboardName")
        assert await pages(*listed, DashboardNamePrefix="d") == ["d d-", "d_ dz"]
        monkeypatch.setattr(dashboards, "LISTED_BYTES_MAX", 1)
        assert await pages(*listed, DashboardNamePrefix="d") == ["d d-", "d_ dz", ""]

        # These periods reach across the parts in which a series is read.
        assert await values(db, query("a", period=36 * 3600)) == [[6, 6]]

        filled = [query("a", ReturnData=False), {"Id": "e", "Expression": "FILL(m1, 0) + 1"}]
        request = {"MetricDataQueries": filled, **SPAN}
        for limit, verb in (("READ_POINTS_MAX", "read"), ("COMPUTED_POINTS_MAX", "compute")):
            with monkeypatch.context() as patched:
                patched.setattr(queries, limit, 50)
                error, answer = await ask(db, "GetMetricData", request)
            assert error == "ValidationException"
            assert answer["message"].startswith(f"The request would {verb} more than 50 ")

        monkeypatch.setattr(service, "LARGE_WAITING_MAX", 2)
        answers = await asyncio.gather(*(ask(db, "ListMetrics", {}) for _ in range(8)))
        assert [error for error, _ in answers] == [""] * 6 + ["ThrottlingException"] * 2


@on_loop
async def test_without_history_writes_are_refused_for_good_and_reads_find_nothing():
    async with started("--history-days=0") as db:
        board = {"DashboardName": "d", "DashboardBody": '{"widgets": []}'}
        for operation, request in (("PutMetricData", put("a")), ("PutDashboard", board)):
            error, answer = await ask(db, operation, request)
            assert error == "InvalidParameterCombinationException"
            assert "--history-days 0" in answer["message"]
        assert await values(db, query("a")) == [[]]
