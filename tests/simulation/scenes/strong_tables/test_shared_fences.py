"""Tables that share transactions are converted together, though their copies take very different times."""

import asyncio
from contextlib import contextmanager
from unittest import mock

from admin.control.conversions import handover
from admin.control.conversions.sides import Side
from admin.control.jobs import NotYet
from catalog.global_tables.waiting import waiting_reason
from tests.simulation.clusters.clients import definition, key_of
from tests.simulation.scenes.strong_tables.conversions import NEAR
from tests.simulation.strong.installation import A, Layout, three_regions

LARGE, SMALL = TABLES = ("large", "small")
COPY_S = 6.0
"""How much longer the large table's copy takes. A request does not wait that long."""
PAUSE_S = 1.5


class Client:
    """Adds to an item of each table and reads them all, in transactions. It never repeats a request."""

    def __init__(self, regions):
        self._world, self._router = regions.world, regions.clusters[A].routers[0]
        self.longest_wait_s, self.count = 0.0, 0
        self._add()
        self._read_idle_items()

    def _call(self, operation, kind, members, then):
        began = self._world.now

        def answered(status, body):
            assert status == 200, body
            self.longest_wait_s = max(self.longest_wait_s, self._world.now - began)
            self._world.after(0.1, then, body)

        actions = [{kind: {"TableName": name, **members}} for name in TABLES]
        self._router.call(operation, {"TransactItems": actions}, answered)

    def _add(self, _=None):
        """Count up, on the condition that no earlier step was lost or done twice."""
        put = {
            "Item": key_of("x") | {"v": {"N": str(self.count + 1)}},
            "ConditionExpression": "v = :v" if self.count else "NOT v > :v",
            "ExpressionAttributeValues": {":v": {"N": str(self.count)}},
        }
        self.count += 1
        self._call("TransactWriteItems", "Put", put, self._add)

    def _read_idle_items(self, _=None):
        self._call("TransactGetItems", "Get", {"Key": key_of("a")}, self._read_idle_items)


@contextmanager
def tables(copy_s):
    """Yield an installation with both tables. Each scan of the large one takes this long."""
    scan = Side.scan

    async def slowly(side, start):
        await asyncio.sleep(copy_s if side._table.name == LARGE else 0)
        return await scan(side, start)

    with mock.patch.object(Side, "scan", slowly), three_regions(0, Layout(NEAR)) as regions:
        regions.network.has_hiccups = False
        for name in TABLES:
            regions.create(A, definition(name, 1, has_indexes=False))
        yield regions


def waits_for_the_large_table(regions):
    jobs = regions.clusters[A].view.jobs.values()
    return any(job.table_name == SMALL and LARGE in waiting_reason(job) for job in jobs)


def is_strong(regions, name):
    return regions.clusters[A].view.tables[name].is_remote


def test_transactions_pause_briefly_and_never_fail_in_either_direction():
    with tables(COPY_S) as regions:
        client = Client(regions)
        for name in TABLES:
            regions.make_strong(name, A, wait=False)
        regions.until(lambda: waits_for_the_large_table(regions))
        regions.wait(lambda: "".join(map(regions.why_not_strong, TABLES)), "not-strong")
        for name in reversed(TABLES):
            regions.make_regional(name, A, wait=False)
        regions.until(lambda: not any(is_strong(regions, name) for name in TABLES))
        count = client.count
        regions.until(lambda: client.count > count + 1)
        assert client.longest_wait_s < PAUSE_S


def test_no_table_commits_if_another_fails_behind_the_fence():
    failures = [NotYet("the counts differ")]

    async def compare_counts(attempt, _copier):
        if attempt.job.table_name == LARGE and failures:
            await asyncio.sleep(0.3)
            raise failures.pop()

    with (
        mock.patch.object(handover.Handover, "_compare_counts", compare_counts),
        mock.patch.object(handover, "COPIES_MAX", 1),
        tables(0) as regions,
    ):
        client = Client(regions)
        for name in TABLES:
            regions.make_strong(name, A, wait=False)
        regions.wait(lambda: "".join(map(regions.why_not_strong, TABLES)), "not-strong")
        assert not failures
        assert client.longest_wait_s < PAUSE_S


def test_a_table_that_keeps_failing_pauses_alone_until_it_succeeds():
    paused = []

    async def compare_counts(attempt, _copier):
        paused.append(attempt.job.table_name)
        if paused[-1] == LARGE and paused.count(LARGE) <= handover.FAILURES_MAX + 2:
            raise NotYet("the counts differ")

    with (
        mock.patch.object(handover.Handover, "_compare_counts", compare_counts),
        mock.patch.object(handover, "FENCE_AGAIN_S", (0.0,)),
        tables(0) as regions,
    ):
        for name in TABLES:
            regions.make_strong(name, A, wait=False)
        regions.wait(lambda: "".join(map(regions.why_not_strong, TABLES)), "not-strong")
        assert paused.count(SMALL) == handover.FAILURES_MAX + 1
        assert set(paused[-2:]) == set(TABLES)


def test_a_table_goes_on_alone_when_the_other_is_called_off_and_only_then_is_a_mix_invalid():
    gets = [{"Get": {"TableName": name, "Key": key_of("x")}} for name in TABLES]
    with tables(COPY_S) as regions:
        for name in TABLES:
            regions.make_strong(name, A, wait=False)
        regions.until(lambda: waits_for_the_large_table(regions))
        regions.make_regional(LARGE, A)
        regions.wait(lambda: regions.why_not_strong(SMALL), "not-strong")
        _, body = regions.call(A, "TransactGetItems", TransactItems=gets)
        assert "cannot mix" in body["message"]
        regions.make_strong(LARGE, A, wait=False)
        assert regions.call(A, "TransactGetItems", TransactItems=gets)[0] == 503
